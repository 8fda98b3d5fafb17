//! Deletes the oldest records of partitions (KIP-107).

use std::collections::BTreeMap;

use chronik_client::{Client, ClientError, ClientResult, Isolation, KnownOffsets, now_ms};
use chronik_client_core::calls::{self, EARLIEST, LATEST, PartitionName};
use chronik_model::words::count;
use chronik_model::{ErrorCode, IntoBTree, Offset, TopicName, calendar};
use chronik_status::config::DeletedRange;
use serde::Serialize;

use super::configs::{self, ConfigResource};
use super::groups::{Readers, ResetTo, TopicSelection, Unread};
use crate::space;

/// What would be deleted. Its offsets are fixed, so records that arrive later stay.
#[derive(Debug, Serialize)]
pub struct Deletion {
    /// Also those that lose nothing.
    pub partitions: Vec<DeletedRange>,
    /// Of all partitions, counted in offsets.
    pub records: u64,
    /// Who would miss some of them.
    pub unread: Unread,
    /// Those of `partitions`, in the same order.
    #[serde(skip)]
    pub names: Vec<PartitionName>,
    /// The offsets of the groups that read them.
    #[serde(skip)]
    pub readers: Readers,
    /// Whether a partition loses all its records, and so all its segments.
    #[serde(skip)]
    pub empties_one: bool,
}

impl Deletion {
    /// Of all records before a place in each partition.
    ///
    /// # Errors
    /// Those of [`TopicSelection::resolve`] and [`chronik_client::list_offset`], and [`ClientError::Usage`] for an offset beyond an end
    /// or a time in the future.
    pub fn plan(
        client: &mut Client,
        topics: &[TopicSelection],
        before: ResetTo,
    ) -> ClientResult<Self> {
        let names = TopicSelection::resolve(client, topics)?;
        let mut known = KnownOffsets::new(names.clone(), Isolation::ReadUncommitted);
        let (mut partitions, now_ms) = (Vec::new(), now_ms());
        // A local time, a wrong year or a finer unit would delete everything.
        if matches!(before, ResetTo::Time(time_ms) if time_ms > now_ms) {
            return Err(ClientError::Usage(format!(
                "that time is in the future: it is now {}, or @{now_ms}. Nothing was changed. Delete all records with --before latest",
                calendar::format(now_ms)
            )));
        }
        let mut empties_one = false;
        for (topic, index) in &names {
            let mut offset_at = |time_ms| known.get(client, (topic, *index), time_ms);
            let (start, end) = (offset_at(EARLIEST)?, offset_at(LATEST)?);
            if matches!(before, ResetTo::Offset(offset) if offset > end) {
                return Err(ClientError::Usage(format!(
                    "{topic} [{}] ends at offset {end}. Nothing was changed. Name partitions as in {topic}:0,2, or delete all records with --before latest",
                    index.0
                )));
            }
            let new_start = before.resolve(now_ms, None, offset_at)?.max(start);
            empties_one |= start < end && new_start == end;
            partitions.push(DeletedRange {
                topic: topic.to_string(),
                partition: index.0,
                start: start.0,
                new_start: new_start.0,
            });
        }
        let readers = Readers::of(client, &partitions);
        Ok(Self {
            records: records_in(&partitions),
            unread: readers.unread(&partitions),
            partitions,
            names,
            readers,
            empties_one,
        })
    }

    /// For people: how much it is, and who would miss it.
    pub fn summary(&self) -> Vec<String> {
        let mut lines = summary(self.records, &self.unread);
        lines[0].insert(0, '\n');
        lines
    }

    /// The same for each topic alone.
    pub fn summaries(&self) -> BTreeMap<&str, Vec<String>> {
        let topics = self.partitions.chunk_by(|a, b| a.topic == b.topic);
        let topics = topics.map(|same| {
            let lines = summary(records_in(same), &self.readers.unread(same));
            (same[0].topic.as_str(), lines)
        });
        topics.into_btree()
    }

    /// Deletes, and returns a line for people if that has freed no space.
    ///
    /// # Errors
    /// As [`Self::execute`].
    pub fn execute_and_measure(&self, client: &mut Client) -> ClientResult<Option<String>> {
        let bytes = |client: &mut Client| space::bytes_of(client, self.names.iter());
        let before = (self.records > 0 && !self.empties_one).then(|| bytes(client));
        self.execute(client)?;
        let kept = before
            .flatten()
            .filter(|it| *it > 0 && bytes(client) >= Some(*it));
        Ok(kept.map(space::nothing_freed))
    }

    /// Deletes. Each partition succeeds or fails on its own.
    ///
    /// # Errors
    /// Those of [`Client::leader`] and [`Client::call`], and [`ClientError::Refused`] for the first partition that fails.
    pub fn execute(&self, client: &mut Client) -> ClientResult<()> {
        let timeout_ms = client.broker_timeout_ms();
        let starts = self.partitions.iter().map(|it| Offset(it.new_start));
        let starts: BTreeMap<_, _> = self.names.iter().zip(starts).into_btree();
        let call = |_: &Client, names: &[PartitionName]| {
            let starts = names.iter().map(|it| (it.clone(), starts[it]));
            calls::delete_records(&Vec::from_iter(starts), timeout_ms)
        };
        let deleted = client.ask_leaders(
            &self.names,
            "delete records of",
            ClientError::may_pass,
            call,
        );
        deleted.map(drop).map_err(|mut error| {
            if error.code() == Some(ErrorCode::PolicyViolation) {
                error = error.advising(". The topic is only compacted, follows a mirror, or has a table that lacks these records: see table status");
            }
            if let ClientError::Refused { next, .. } = &mut error
                && self.names.len() > 1
            {
                next.to_mut()
                    .push_str(". Other partitions may be done: see topic describe");
            }
            error
        })
    }
}

fn records_in(ranges: &[DeletedRange]) -> u64 {
    let counts = ranges.iter().map(|it| it.new_start.abs_diff(it.start));
    counts.fold(0, u64::saturating_add)
}

fn summary(records: u64, unread: &Unread) -> Vec<String> {
    let first = format!("{} to delete", count(records, "record"));
    let unread = unread.lines().into_iter().map(|it| format!("  {it}"));
    [first].into_iter().chain(unread).collect()
}

/// Foresees the broker's refusal for a topic that is only compacted, if the client may read its settings.
///
/// # Errors
/// [`ClientError::Usage`].
pub fn check_policy(client: &mut Client, topic: &TopicName) -> ClientResult<()> {
    let resource = ConfigResource::Topic(topic.clone());
    let entries = configs::entries(client, &resource, &["cleanup.policy".to_owned()]);
    let mut policies = entries.into_iter().flatten().filter_map(|it| it.value);
    if policies.any(|it| it.trim() == "compact") {
        return Err(ClientError::Usage(format!(
            "{topic} has cleanup.policy=compact, which allows no such deletion. Delete keys with: produce --tombstone"
        )));
    }
    Ok(())
}
