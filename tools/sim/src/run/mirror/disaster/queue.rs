//! A share group that reads the topic of the transactions, with the product's own member.

use std::collections::BTreeSet;
use std::time::Duration;

use chronik_client::{Client, ClientResult, Lent, ShareMember};
use chronik_model::TopicName;
use chronik_model::batch::{batches, records};
use chronik_model::compression::{DecompressLimits, Decompressor};
use chronik_protocol::share::AcknowledgementBatch;

use super::stand::Stand;
use crate::checker::Rule;
use crate::run::mirror::caller::{Broken, unless};
use crate::run::mirror::desk::Site;
use crate::run::mirror::ledger::{DEALS, End, RecordId};
use crate::run::mirror::reading::id;

/// Gives the group its settings.
pub(super) const SET_UP: &str = "config set --group workers share.auto.offset.reset=earliest share.isolation.level=read_committed";
const GROUP: &str = "workers";
const ACCEPT: i8 = 1;
/// A member leaves after so many fetches.
const MOST_FETCHES: usize = 50;

/// The records that the group has got, from any cluster.
#[derive(Debug, Default)]
pub(super) struct Queue(BTreeSet<RecordId>);

impl Queue {
    /// Members accept records until the group has had all of `wanted`. It gets none that was not committed.
    pub(super) fn work_off(
        &mut self,
        stand: &Stand,
        site: Site,
        wanted: &BTreeSet<RecordId>,
    ) -> Result<(), Broken> {
        let before = self.0.len();
        stand.until("the share group", || {
            self.work(&mut stand.client(site), wanted)
                .map_err(|it| it.to_string())?;
            let missing = Vec::from_iter(wanted.difference(&self.0));
            unless(missing.is_empty(), || {
                format!("it does not get the records {missing:?}")
            })
        })?;
        stand
            .desk()
            .counters
            .add("records-shared", (self.0.len() - before) as u64);
        let aborted = self.0.iter().find(|it| {
            let ledger = &stand.desk().ledger;
            ledger.end(&ledger.sent[**it]) == Some(End::Aborted)
        });
        aborted.map_or(Ok(()), |it| {
            Err(stand.accuse(Rule::DirtyRead, format!("the share group gets record {it}")))
        })
    }

    fn work(&mut self, client: &mut Client, wanted: &BTreeSet<RecordId>) -> ClientResult<()> {
        let topic = TopicName::new(DEALS[0].0).expect("the name is valid");
        let mut member = ShareMember::new(client, GROUP, &topic)?;
        for _ in 0..MOST_FETCHES {
            if wanted.is_subset(&self.0) {
                break;
            }
            for lent in member.fetch(client, 500, Duration::from_millis(100))? {
                self.note(&lent);
                let accepted = lent.acquired.iter().map(|it| AcknowledgementBatch {
                    first_offset: it.first_offset,
                    last_offset: it.last_offset,
                    acknowledge_types: vec![ACCEPT],
                });
                member.acknowledge(client, &lent, accepted.collect())?;
            }
        }
        member.leave(client);
        Ok(())
    }

    fn note(&mut self, lent: &Lent) {
        let mut scratch = Decompressor::new();
        let is_acquired = |offset| {
            lent.acquired
                .iter()
                .any(|it| (it.first_offset..=it.last_offset).contains(&offset))
        };
        for batch in batches(&lent.batches).map_while(Result::ok) {
            let read = records(&batch, &mut scratch, DecompressLimits::default());
            let read = read.into_iter().flatten().map_while(Result::ok);
            self.0.extend(
                read.filter(|it| is_acquired(it.offset.0))
                    .filter_map(|it| id(&it)),
            );
        }
    }
}
