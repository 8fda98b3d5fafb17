//! Which transactional ids change at the source. Kafka has no request for that, so this reads the keys in `__transaction_state`.
//!
//! A coordinator answers a producer once its record is below the high watermark, and compaction keeps the last record of each id.
//! So no change that a producer knows of is missed. After an election the reading goes on at the new leader, as a consumer's does (KIP-320).

use std::collections::{BTreeMap, BTreeSet};

use chronik_client_core::calls::{self, FetchPosition, FetchedRecords};
use chronik_executor::join_all;
use chronik_messages::TRANSACTIONS_TOPIC;
use chronik_model::batch::{BatchError, batches, partition_for_group, records};
use chronik_model::compression::{DecompressLimits, Decompressor};
use chronik_model::{IntoBTree, NodeId, Offset, TopicName};

use super::Located;
use crate::groups::source::ends_at;
use crate::reads;
use crate::runtime::{Cluster, Connection, Failure, Target};

/// By leader, the first offset that was not read in each of its partitions. It has all partitions, in order.
#[derive(Debug, Clone)]
pub(super) struct Changes(BTreeMap<NodeId, Vec<FetchPosition>>);

impl Changes {
    pub(super) async fn from_now(source: &Cluster) -> Result<Self, Failure> {
        let name = TopicName::new(TRANSACTIONS_TOPIC).expect("an internal topic has a valid name");
        let lacks = || Failure::Unreachable(format!("{name} lacks a leader at the source"));
        let topic = source
            .topics(Some(std::slice::from_ref(&name)))
            .await?
            .pop();
        let topic = topic.ok_or_else(lacks)?;
        Failure::check(topic.error_code, format_args!("describe {name}"))?;
        topic.partitions.first().ok_or_else(lacks)?;
        let mut led = BTreeMap::<_, Vec<_>>::new();
        for (index, it) in (0..).zip(&topic.partitions) {
            let leader = it
                .leader
                .filter(|_| it.index.0 == index)
                .ok_or_else(lacks)?;
            led.entry(leader)
                .or_default()
                .push(((name.clone(), it.index), it.leader_epoch));
        }
        let mut all = BTreeMap::new();
        for (leader, partitions) in led {
            let ends = ends_at(source, leader, partitions.clone()).await?;
            let positions = ends
                .into_iter()
                .zip(partitions)
                .map(|((key, end), (_, epoch))| FetchPosition {
                    epoch,
                    ..FetchPosition::new(key, end, PARTITION_BYTES)
                });
            all.insert(leader, positions.collect());
        }
        Ok(Self(all))
    }

    /// Adds the ids that have changed since the last call. It may be repeated after an error.
    pub(super) async fn read(
        &mut self,
        source: &Cluster,
        ids: &mut BTreeSet<String>,
    ) -> Result<(), Failure> {
        *self = match self.clone().advanced(source, ids).await {
            Err(failure) if !failure.is_final() => {
                self.at_new_leaders(source)
                    .await?
                    .advanced(source, ids)
                    .await?
            }
            result => result?,
        };
        Ok(())
    }

    /// The same positions at the present leaders, or earlier ones where a leader lacks records that were read.
    async fn at_new_leaders(&self, source: &Cluster) -> Result<Self, Failure> {
        let before: BTreeMap<_, _> = self
            .0
            .values()
            .flatten()
            .map(|it| (&it.key, it))
            .into_btree();
        // A new leader tells its end only once its high watermark has caught up (KIP-207).
        let mut now = Self::from_now(source).await?;
        for (leader, positions) in &mut now.0 {
            let asked = (positions.iter())
                .filter_map(|it| Some((it.key.clone(), it.epoch, before.get(&it.key)?.epoch)));
            let call = calls::epoch_ends(&Vec::from_iter(asked));
            let ends = source.call(&Target::Broker(*leader), &call).await?;
            for position in positions {
                position.offset = match (before.get(&position.key), ends.get(&position.key)) {
                    (Some(old), Some(Ok((_, end)))) if end.0 >= 0 => old.offset.min(*end),
                    // The leader knows no such epoch, so its whole log is read.
                    (_, Some(Ok(_)) | None) => Offset::ZERO,
                    (_, Some(Err(code))) => {
                        let what = format_args!("read the epochs of {TRANSACTIONS_TOPIC}");
                        return Err(Failure::refused(*code, what));
                    }
                };
            }
        }
        Ok(now)
    }

    async fn advanced(
        mut self,
        source: &Cluster,
        ids: &mut BTreeSet<String>,
    ) -> Result<Self, Failure> {
        let reads = self.0.iter_mut().map(async |(leader, positions)| {
            let read = async |connection: &mut Connection| read_to_end(connection, positions).await;
            source.on_connection(&Target::Broker(*leader), read).await
        });
        for changed in join_all(reads).await {
            ids.extend(changed?);
        }
        Ok(self)
    }

    /// Finds the coordinators without a request.
    pub(super) fn locate(&self, ids: impl IntoIterator<Item = String>) -> Located {
        let leaders =
            (self.0.iter()).flat_map(|(leader, all)| all.iter().map(|it| (it.key.1, *leader)));
        let leaders: BTreeMap<_, _> = leaders.into_btree();
        assert!(
            leaders.keys().zip(0..).all(|(it, index)| it.0 == index),
            "with a partition missing, ids would hash to the wrong coordinators"
        );
        let locate = |id: String| (leaders[&partition_for_group(&id, leaders.len())], id);
        let mut located: Located = ids.into_iter().map(locate).collect();
        located.sort_by_key(|it| it.0);
        located
    }
}

/// The end of a partition is the high watermark in its first answer, so a busy source does not keep this going.
async fn read_to_end(
    connection: &mut Connection,
    positions: &mut [FetchPosition],
) -> Result<BTreeSet<String>, Failure> {
    let (mut ids, mut ends) = (BTreeSet::new(), BTreeMap::new());
    let (mut wanted, mut idle_rounds) = (positions.to_vec(), 0);
    while !wanted.is_empty() {
        let mut answers = reads::fetch(connection, &wanted).await?;
        for position in &mut *positions {
            let Some(answer) = answers.remove(&position.key) else {
                continue;
            };
            let what = format_args!("read {TRANSACTIONS_TOPIC} [{}]", position.key.1.0);
            let answer = answer.map_err(|code| Failure::refused(code, what))?;
            ends.entry(position.key.1).or_insert(answer.end);
            let next = add_keys(&answer, &mut ids);
            let next =
                next.map_err(|why| Failure::Malformed(format!("could not {what}: {why}")))?;
            position.offset = position.offset.max(next);
        }
        let left =
            (positions.iter()).filter(|it| ends.get(&it.key.1).is_none_or(|end| it.offset < *end));
        let left: Vec<_> = left.cloned().collect();
        idle_rounds = if left == wanted { idle_rounds + 1 } else { 0 };
        if idle_rounds == reads::EMPTY_TRIES {
            return Err(Failure::Lost(format!(
                "the source sends no records of {TRANSACTIONS_TOPIC}"
            )));
        }
        wanted = left;
    }
    Ok(ids)
}

/// Returns the offset behind the last whole batch, or 0 without one.
fn add_keys(fetched: &FetchedRecords, ids: &mut BTreeSet<String>) -> Result<Offset, BatchError> {
    let (mut scratch, mut next) = (Decompressor::default(), Offset::ZERO);
    for batch in batches(&fetched.records) {
        let batch = batch?;
        next = batch.header().next_offset();
        let limits = DecompressLimits::of_topic(batch.bytes().len());
        for record in records(&batch, &mut scratch, limits)? {
            // The key is its version 0 and a string. A record without a value removes an id that has expired.
            let record = record?;
            if let (Some([0, 0, _, _, id @ ..]), Some(_)) = (record.key, record.value) {
                ids.extend(
                    str::from_utf8(id)
                        .ok()
                        .filter(|it| !it.is_empty())
                        .map(str::to_owned),
                );
            }
        }
    }
    Ok(next)
}

const PARTITION_BYTES: i32 = 1 << 20;
