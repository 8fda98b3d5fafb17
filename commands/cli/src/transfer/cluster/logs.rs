//! Partitions, read as a `read_committed` consumer reads them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use chronik_client::calls::{self, ByPartition, PartitionName};
use chronik_client::{
    Aborted, Call, ClientError, ClientResult, Fetched, IfMissing, Isolation, LogMark, Reader,
    Target, Topic, check, offsets_at_once,
};
use chronik_model::{ErrorCode, IntoBTree, LeaderEpoch, Offset, PartitionIndex, TopicName};

use super::{Cluster, learn_leaders};

const READER: Reader = Reader {
    isolation: Isolation::ReadCommitted,
    // As much as a consumer asks of one partition by default.
    max_bytes: 1 << 20,
    wait: Duration::from_millis(500),
};

/// A partition by the name of its topic.
pub(crate) type Named<'a> = (&'a TopicName, i32);

/// What a Fetch has found.
#[derive(Debug)]
pub enum Read {
    /// Batches, of which the last may be cut off, and the transactions among them that were aborted.
    Batches(Bytes, Vec<Aborted>),
    /// The leader has the offsets, but no batch at or behind them.
    Nothing,
    /// The offset is not in the log.
    OutOfRange,
}

impl Cluster {
    /// See [`chronik_admin::partitions::gap_ends`].
    pub fn gap_ends(&mut self, topics: &[Topic]) -> BTreeMap<(TopicName, PartitionIndex), i64> {
        chronik_admin::partitions::gap_ends(&mut self.client, topics)
    }

    /// A mark of every partition of the topics, or why it is not known. If `is_patient`, all share one patience.
    pub fn offsets(
        &mut self,
        topics: &[Topic],
        mark: LogMark,
        is_patient: bool,
    ) -> Vec<Vec<Result<i64, String>>> {
        let unanswered = |it: &Topic| vec![Err("it has no leader".to_owned()); it.partitions.len()];
        let mut found: Vec<_> = topics.iter().map(unanswered).collect();
        let mut retry = self.retry();
        let mut current = topics.to_vec();
        loop {
            self.ask_offsets(&current, mark, &mut found);
            if found.iter().flatten().all(Result::is_ok) || !is_patient || !retry.again() {
                return found;
            }
            // Without an answer the old leaders are tried again.
            for topic in self.client.all_topics().unwrap_or_default() {
                if let Ok(at) = current.binary_search_by(|it| it.name.cmp(&topic.name)) {
                    current[at] = topic;
                }
            }
        }
    }

    /// Asks once for the offsets that are not known yet.
    fn ask_offsets(
        &mut self,
        topics: &[Topic],
        mark: LogMark,
        found: &mut [Vec<Result<i64, String>>],
    ) {
        let (mut routed, mut places) = (Vec::new(), Vec::new());
        for (topic, found) in topics.iter().zip(found) {
            for (partition, place) in topic.partitions.iter().zip(found) {
                if let Some(leader) = partition.leader.filter(|_| place.is_err()) {
                    routed.push((
                        (topic.name.clone(), partition.index),
                        Target::Broker(leader),
                    ));
                    places.push(place);
                }
            }
        }
        let (what, told) = (
            "read its offsets",
            offsets_at_once(&mut self.client, &routed, &[mark]),
        );
        for (place, told) in places.into_iter().zip(told) {
            *place = match told.map(|it| it.first().map_or(-1, |it| it.0)) {
                Ok(offset) if offset >= 0 => Ok(offset),
                Ok(_) => Err(ClientError::refused(what, 0, None).to_string()),
                Err(why) => Err(why.into_error(what).to_string()),
            };
        }
    }

    /// The offset for `timestamp` in one partition.
    pub fn offset(&mut self, named: Named<'_>, timestamp: i64) -> ClientResult<i64> {
        self.mark(named, LogMark::committed(timestamp))
    }

    /// The same for any mark.
    pub fn mark(&mut self, named: Named<'_>, mark: LogMark) -> ClientResult<i64> {
        self.marks(named, [mark]).map(|[offset]| offset)
    }

    /// The same for several, which are looked up in their order.
    pub fn marks<const N: usize>(
        &mut self,
        (topic, index): Named<'_>,
        marks: [LogMark; N],
    ) -> ClientResult<[i64; N]> {
        self.with_retries(Some(topic), |it| {
            let routed = (
                (topic.clone(), PartitionIndex(index)),
                it.leader((topic, index))?,
            );
            let told = offsets_at_once(&mut it.client, &[routed], &marks).pop();
            let told = told.expect("one partition was asked for");
            let told =
                told.map_err(|it| it.into_error(format!("read the offsets of {topic} [{index}]")))?;
            Ok(std::array::from_fn(|at| told[at].0))
        })
    }

    /// [`Self::marks`] of those partitions for which one round trip tells them.
    pub fn known_marks<const N: usize>(
        &mut self,
        partitions: &[PartitionName],
        marks: [LogMark; N],
    ) -> BTreeMap<PartitionName, [i64; N]> {
        let routed = self.route_at_once(partitions.iter());
        let told = offsets_at_once(&mut self.client, &routed, &marks);
        let known = routed
            .into_iter()
            .zip(told)
            .filter_map(|((name, _), told)| {
                Some((name, told.ok()?.first_chunk::<N>()?.map(|it| it.0)))
            });
        known.into_btree()
    }

    /// The marks of every partition of the topics, each looked up in their order. `None` unless one round trip tells them all.
    pub fn all_marks<const N: usize>(
        &mut self,
        topics: &[Topic],
        marks: [LogMark; N],
    ) -> Option<Vec<Vec<[i64; N]>>> {
        let mut routed = Vec::new();
        for topic in topics {
            for it in &topic.partitions {
                routed.push(((topic.name.clone(), it.index), Target::Broker(it.leader?)));
            }
        }
        let told = offsets_at_once(&mut self.client, &routed, &marks).into_iter();
        let mut told = told.map(|told| {
            let offsets = told.ok()?.first_chunk::<N>()?.map(|it| it.0);
            offsets.iter().all(|it| *it >= 0).then_some(offsets)
        });
        let of_topic = |it: &Topic| {
            told.by_ref()
                .take(it.partitions.len())
                .collect::<Option<Vec<_>>>()
        };
        topics.iter().map(of_topic).collect()
    }

    /// The partitions that have a leader now, each with it.
    fn route_at_once<'a>(
        &mut self,
        partitions: impl Iterator<Item = &'a PartitionName> + Clone,
    ) -> Vec<(PartitionName, Target)> {
        drop(learn_leaders(
            &mut self.client,
            partitions.clone().map(|it| &it.0),
        ));
        let leader = |it: &PartitionName| self.client.known_leader(&it.0, it.1);
        Vec::from_iter(partitions.filter_map(|it| Some((it.clone(), Target::Broker(leader(it)?)))))
    }

    /// Reads from an offset that lies below the stable end. An answer without batches is repeated, unless `may_be_empty`
    /// and the server is not Chronik.
    pub fn fetch(&mut self, named: Named<'_>, from: i64, may_be_empty: bool) -> ClientResult<Read> {
        self.read(READER, named, from, may_be_empty)
    }

    /// Reads from an offset that lies below the high watermark.
    pub fn fetch_uncommitted(&mut self, named: Named<'_>, from: i64) -> ClientResult<Read> {
        let isolation = Isolation::ReadUncommitted;
        self.read(
            Reader {
                isolation,
                ..READER
            },
            named,
            from,
            true,
        )
    }

    fn read(
        &mut self,
        reader: Reader,
        (topic, index): Named<'_>,
        from: i64,
        may_be_empty: bool,
    ) -> ClientResult<Read> {
        let what = &format!("read {topic} [{index}] from offset {from}");
        let from = (PartitionIndex(index), Offset(from));
        self.with_retries(Some(topic), |it| {
            let leader = it.leader((topic, index))?;
            match reader.read(&mut it.client, leader, topic, from)? {
                Some(Fetched::Batches { bytes, aborted, .. }) if !bytes.is_empty() => {
                    Ok(Read::Batches(bytes, aborted))
                }
                // Chronik's logs end with a batch. There the records are on their way from the bucket.
                Some(Fetched::Batches { stable_end, .. })
                    if may_be_empty && from.1 < stable_end && !it.can_restore()? =>
                {
                    Ok(Read::Nothing)
                }
                Some(Fetched::Batches { .. }) => {
                    Err(ClientError::cannot(what, "its leader sends no records"))
                }
                Some(Fetched::OutOfRange) => Ok(Read::OutOfRange),
                Some(Fetched::Refused(code)) => check(code, None, what).map(|()| Read::Nothing),
                None => Err(ClientError::cannot(what, "its leader leaves it out")),
            }
        })
    }

    /// Whether the partition still has the history in which a batch of `epoch` ended at `end`.
    pub fn has_history(
        &mut self,
        (topic, index): Named<'_>,
        (epoch, end): (i32, i64),
    ) -> ClientResult<bool> {
        let what = &format!("compare {topic} [{index}] with its backup");
        let name = (topic.clone(), PartitionIndex(index));
        let call = calls::epoch_ends(&[(name, LeaderEpoch::NONE, LeaderEpoch(epoch))]);
        let (found, found_end) = self.with_retries(Some(topic), |it| {
            it.call_leader((topic, index), &call, what)
        })?;
        Ok(is_same_history((found, found_end), (epoch, end)))
    }

    /// Those of these for which [`Self::has_history`] is true, as far as one round trip tells.
    pub fn known_histories(
        &mut self,
        ends: &BTreeMap<PartitionName, (i32, i64)>,
    ) -> BTreeSet<(PartitionName, (i32, i64))> {
        let epochs = ends
            .iter()
            .map(|(name, it)| (name.clone(), LeaderEpoch(it.0)));
        let told = self.known_epoch_ends(&epochs.into_btree()).into_iter();
        let known = told.filter_map(|(name, told)| {
            let end = ends[&name];
            is_same_history(told, end).then_some((name, end))
        });
        known.into_btree()
    }

    /// The last epoch of each log up to the given one, and where it ends, as far as one round trip tells.
    pub(super) fn known_epoch_ends(
        &mut self,
        epochs: &BTreeMap<PartitionName, LeaderEpoch>,
    ) -> BTreeMap<PartitionName, (LeaderEpoch, Offset)> {
        let routed = self.route_at_once(epochs.keys());
        let told = self.client.call_leaders(&routed, |_, names| {
            let epoch = |it: &PartitionName| (it.clone(), LeaderEpoch::NONE, epochs[it]);
            vec![calls::epoch_ends(&Vec::from_iter(names.iter().map(epoch)))]
        });
        let known = routed.into_iter().zip(told);
        let known = known.filter_map(|((name, _), told)| Some((name, told.ok()?.pop()?)));
        known.into_btree()
    }

    /// Whether the leader has batches for an offset below the stable end. It is false at the first KAFKA_STORAGE_ERROR.
    pub fn is_readable(&mut self, (topic, index): Named<'_>, at: i64) -> ClientResult<bool> {
        let what = &format!("read {topic} [{index}] from offset {at}");
        let from = (PartitionIndex(index), Offset(at));
        self.with_retries(Some(topic), |it| {
            let leader = it.leader((topic, index))?;
            match READER.read(&mut it.client, leader, topic, from)? {
                Some(Fetched::Batches { bytes, .. }) if !bytes.is_empty() => Ok(true),
                Some(Fetched::Refused(code)) if code == ErrorCode::KafkaStorageError.code() => {
                    Ok(false)
                }
                Some(_) | None => Err(ClientError::cannot(what, "its leader sends no records")),
            }
        })
    }

    /// Sends a call about one partition once. A refusal says "cannot `what`".
    pub(super) fn call_leader<T>(
        &mut self,
        named: Named<'_>,
        call: &impl Call<Answer = ByPartition<T>>,
        what: &str,
    ) -> ClientResult<T> {
        let leader = self.leader(named)?;
        let found = self.client.call(leader, call)?.into_values().next();
        let found = found.ok_or_else(|| ClientError::cannot(what, "its leader leaves it out"))?;
        found.map_err(|code| ClientError::refused(what, code, None))
    }

    pub(super) fn leader(&mut self, (topic, index): Named<'_>) -> ClientResult<Target> {
        if let Some(leader) = self.client.known_leader(topic, PartitionIndex(index)) {
            return Ok(Target::Broker(leader));
        }
        let known = self.client.topic(topic, IfMissing::Fail)?;
        let partition = known.partition(PartitionIndex(index));
        let leader = partition.and_then(|it| it.leader).map(Target::Broker);
        leader.ok_or_else(|| {
            ClientError::cannot(format!("read {topic} [{index}]"), "it has no leader")
        })
    }
}

/// Whether a log whose leader has `told` where an epoch ends still has a batch of `epoch` that ended at `end`.
const fn is_same_history(told: (LeaderEpoch, Offset), (epoch, end): (i32, i64)) -> bool {
    told.0.0 == epoch && told.1.0 >= end
}
