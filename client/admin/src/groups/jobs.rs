//! Cancels records of a share group, or has waiting ones run now. Commands, the console and REST all do it here.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use chronik_client::{Client, ClientError, ClientResult, described, list_offset};
use chronik_client_core::calls::{IfMissing, LATEST};
use chronik_model::share_change::{RecordAction, Standing};
use chronik_model::{ErrorCode, Offset, PartitionIndex, TopicName};
use chronik_protocol::own::shares::MAX_SPANS;
use serde::Serialize;

use super::TopicSelection;
use super::reads::Reads;
use super::standings::{ALL_OFFSETS, Place, isolation_of, span_at};

/// What is done to some records of a share group.
#[derive(Debug, Clone)]
pub struct JobChange {
    /// The share group.
    pub group: String,
    /// The topic.
    pub topic: TopicName,
    /// Which of its records.
    pub jobs: Jobs,
    /// What is done to them.
    pub action: JobAction,
    /// Otherwise it only says what would be.
    pub execute: bool,
}

/// What is done to records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JobAction {
    /// The group never gets them.
    Cancel,
    /// Those that wait for their time or in a back-off are due now.
    RunNow,
}

/// Some records of a topic.
#[derive(Debug, Clone)]
pub enum Jobs {
    /// If a member holds one of them, none is cancelled.
    At(PartitionIndex, RangeInclusive<i64>),
    /// Those with this key that are not finished, in one partition or in all. One that a member holds is not cancelled.
    WithKey(Vec<u8>, Option<PartitionIndex>),
}

described! {
    /// Neighbouring records with one result.
    #[derive(Debug, Serialize)]
    pub struct ChangedJobs {
        /// The topic.
        pub topic: String,
        /// The partition.
        pub partition: i32,
        /// The first offset.
        pub first: i64,
        /// The last offset.
        pub last: i64,
        /// What was done, as `cancelled` or `due now`, or why not, as `running` or `finished before`.
        pub result: &'static str,
    }
}

/// Offsets from a first one to an end, with their result.
type Outcome = (Offset, Offset, &'static str);
type Outcomes = BTreeMap<PartitionIndex, Vec<Outcome>>;

impl Jobs {
    /// From the arguments of a caller.
    ///
    /// # Errors
    /// [`ClientError::Usage`] unless they are a key, or a partition with offsets.
    pub fn of(
        key: Option<Vec<u8>>,
        partition: Option<PartitionIndex>,
        offsets: Option<RangeInclusive<i64>>,
    ) -> ClientResult<Self> {
        match (key, partition, offsets) {
            (Some(key), partition, None) => Ok(Self::WithKey(key, partition)),
            (None, Some(partition), Some(offsets)) => Ok(Self::At(partition, offsets)),
            _ => Err(ClientError::Usage(
                "give either a key, or a partition and offsets".to_owned(),
            )),
        }
    }

    /// Reads an offset, or a first and a last one as in `3-5`.
    ///
    /// # Errors
    /// What is expected instead.
    pub fn parse_offsets(text: &str) -> Result<RangeInclusive<i64>, String> {
        let (first, last) = text.split_once('-').unwrap_or((text, text));
        match (first.trim().parse(), last.trim().parse()) {
            (Ok(first), Ok(last)) if 0 <= first && first <= last && last < i64::MAX => {
                Ok(first..=last)
            }
            _ => Err("give one offset, or the first and the last as in 3-5".to_owned()),
        }
    }
}

impl ChangedJobs {
    /// The result for records that a member holds.
    pub const RUNNING: &'static str = "running";
}

impl JobChange {
    /// Returns when the change is durable. Repeating it does no harm.
    ///
    /// # Errors
    /// Those of [`Client::call`], and [`ClientError::Refused`] with the reason and what to do.
    pub fn run(&self, client: &mut Client) -> ClientResult<Vec<ChangedJobs>> {
        let (rows, failure) = self.run_partly(client)?;
        failure.map_or(Ok(rows), Err)
    }

    /// [`Self::run`] that also has the results of the other partitions, if the change fails in some.
    ///
    /// # Errors
    /// Those of [`Self::run`] that leave no results.
    pub fn run_partly(
        &self,
        client: &mut Client,
    ) -> ClientResult<(Vec<ChangedJobs>, Option<ClientError>)> {
        let partitions = match &self.jobs {
            Jobs::At(index, _) => vec![*index],
            Jobs::WithKey(_, index) => Vec::from_iter(*index),
        };
        let topic = self.topic.clone();
        let verb = match self.action {
            JobAction::Cancel => "cancel",
            JobAction::RunNow => "run",
        };
        let names = TopicSelection::resolve(client, &[TopicSelection { topic, partitions }])?;
        let (group, topic) = (self.group.as_str(), &self.topic);
        let topic_id = client.topic(topic, IfMissing::Fail)?.id;
        let places = Vec::from_iter(names.into_iter().map(|(_, index)| Place {
            group,
            topic,
            topic_id,
            index,
            verb,
        }));
        let (mut by_partition, mut failure) = (BTreeMap::new(), None);
        match &self.jobs {
            Jobs::At(_, all) => {
                let span = (Offset(*all.start()), Offset(*all.end()).next());
                for place in places {
                    by_partition.insert(place.index, self.at(client, place, span)?);
                }
            }
            Jobs::WithKey(key, _) => {
                (by_partition, failure) = self.with_key(client, &places, key)?
            }
        }
        let mut rows = Vec::<ChangedJobs>::new();
        for (index, mut outcomes) in by_partition {
            outcomes.sort_unstable();
            outcomes.dedup_by(|next, last| {
                let joins = (last.1, last.2) == (next.0, next.2);
                last.1 = if joins { next.1 } else { last.1 };
                joins
            });
            rows.extend(
                outcomes
                    .into_iter()
                    .map(|(start, end, result)| ChangedJobs {
                        topic: topic.to_string(),
                        partition: index.0,
                        first: start.0,
                        last: (end - 1).0,
                        result,
                    }),
            );
        }
        Ok((rows, failure))
    }

    fn at(
        &self,
        client: &mut Client,
        place: Place<'_>,
        (start, end): (Offset, Offset),
    ) -> ClientResult<Vec<Outcome>> {
        if !self.execute && list_offset(client, place.topic, place.index, LATEST)? < end {
            return Err(place.refusal(ErrorCode::OffsetOutOfRange));
        }
        let is_cancel = self.action == JobAction::Cancel;
        let changed = place.change(client, self.asked(RecordAction::CancelAll), &[(start, end)]);
        let (mut before, is_repeat) = match changed {
            Err(error) if is_cancel && error.code() == Some(ErrorCode::UnsupportedVersion) => {
                if !self.execute {
                    return Ok(vec![(
                        start,
                        end,
                        "would be cancelled, unless held or finished",
                    )]);
                }
                place.cancel_unseen(client, (start, end))?;
                return Ok(vec![(start, end, self.result(Standing::Finished, true))]);
            }
            changed => changed?,
        };
        if is_cancel && before.spans.iter().any(|it| it.standing == Standing::Held) {
            return Err(place.refusal(ErrorCode::InvalidRecordState));
        }
        let stored = before.spans.first().map_or(end, |it| it.start);
        let mut outcomes = Vec::from_iter((start < stored).then_some((start, stored, "deleted")));
        let result = |standing| self.result(standing, is_repeat);
        before.spans.retain(|it| {
            let is_alike =
                it.cursor_ms.is_none() || result(it.standing) == result(Standing::Waiting);
            let is_alike = is_alike && it.standing != Standing::Parked;
            outcomes.extend(is_alike.then(|| (it.start, it.end, result(it.standing))));
            !is_alike
        });
        let read = place.read(client, &before, &mut |record, standing| {
            outcomes.push((record.offset, record.offset.next(), result(standing)));
        });
        read.map_err(|error| match self.execute {
            true => error.advising(". The change is made, and only its report is missing"),
            false => error,
        })?;
        Ok(outcomes)
    }

    fn with_key(
        &self,
        client: &mut Client,
        places: &[Place<'_>],
        key: &[u8],
    ) -> ClientResult<(Outcomes, Option<ClientError>)> {
        let whole = Vec::from_iter(places.iter().map(|it| (*it, vec![ALL_OFFSETS])));
        let looks = Place::change_all(client, RecordAction::Look, &whole)?;
        let mut looks = looks.into_iter().collect::<ClientResult<Vec<_>>>()?;
        for (all, _) in &mut looks {
            all.spans.retain(|it| !it.is_finished());
        }
        let (mut changes, mut chunks) = (Vec::new(), Vec::new());
        let looked = Vec::from_iter(places.iter().zip(looks.iter().map(|it| &it.0)));
        for alike in looked.chunk_by(|a, b| a.1.is_read_committed == b.1.is_read_committed) {
            let planned = alike.iter().flat_map(|&(place, all)| {
                all.spans
                    .iter()
                    .map(move |it| ((place.topic.clone(), place.index), it.start..it.end))
            });
            let mut reads = Reads::new(isolation_of(alike[0].1), planned);
            for &(place, all) in alike {
                let mut found = Vec::new();
                place.read_from(client, &mut reads, all, &mut |record, standing| {
                    if record.key == Some(key) && standing != Standing::Finished {
                        found.push((record.offset, record.timestamp));
                    }
                })?;
                for some in found.chunks(MAX_SPANS) {
                    changes.push((
                        *place,
                        Vec::from_iter(some.iter().map(|it| (it.0, it.0.next()))),
                    ));
                    chunks.push((place.index, some.to_vec()));
                }
            }
        }
        let changed = Place::change_all(client, self.asked(RecordAction::CancelFree), &changes)?;
        let (mut outcomes, mut failures) = (Outcomes::new(), BTreeMap::new());
        for ((index, some), changed) in chunks.into_iter().zip(changed) {
            let (before, is_repeat) = match changed {
                Ok(changed) => changed,
                Err(error) => {
                    failures.entry(index).or_insert(error);
                    continue;
                }
            };
            let of_records = some.into_iter().map(|(offset, timestamp_ms)| {
                let standing = span_at(&before.spans, offset)
                    .map(|it| it.of((offset, timestamp_ms), Some(key), &before.parked));
                let result = standing.map_or("deleted", |it| self.result(it, is_repeat));
                (offset, offset.next(), result)
            });
            outcomes.entry(index).or_default().extend(of_records);
        }
        let failure = self.failure(failures, !outcomes.is_empty());
        Ok((outcomes, failure))
    }

    /// The first failure. It names all partitions that have one, since the others were changed all the same.
    fn failure(
        &self,
        mut failures: BTreeMap<PartitionIndex, ClientError>,
        has_results: bool,
    ) -> Option<ClientError> {
        let failed = Vec::from_iter(failures.keys().map(|it| it.0.to_string())).join(", ");
        let (_, error) = failures.pop_first()?;
        if !self.execute || !has_results {
            return Some(error);
        }
        let done = format!(". The change is made, except perhaps in these partitions: {failed}");
        let ClientError::Refused { next, .. } = &error else {
            return Some(ClientError::cannot("change all records", error).advising(done));
        };
        let advice = format!("{next}{done}");
        Some(error.advising(advice))
    }

    /// What the leader is asked, if that is how it cancels.
    const fn asked(&self, cancel: RecordAction) -> RecordAction {
        match (self.execute, self.action) {
            (false, _) => RecordAction::Look,
            (true, JobAction::Cancel) => cancel,
            (true, JobAction::RunNow) => RecordAction::RunNow,
        }
    }

    /// Of a record that stood so. A repeated request finds finished what its first attempt has cancelled.
    const fn result(&self, before: Standing, is_repeat: bool) -> &'static str {
        match (self.action, before) {
            (_, Standing::Held) => ChangedJobs::RUNNING,
            (JobAction::Cancel, Standing::Finished) if is_repeat => "cancelled, or finished before",
            (_, Standing::Finished) => "finished before",
            (JobAction::Cancel, _) if self.execute => "cancelled",
            (JobAction::Cancel, _) => "would be cancelled",
            (JobAction::RunNow, Standing::Waiting) if self.execute => "due now",
            (JobAction::RunNow, Standing::Waiting) => "would be due now",
            (JobAction::RunNow, Standing::Due | Standing::Parked) => "due before",
            (JobAction::RunNow, Standing::GivenUp) => "given up before",
        }
    }
}
