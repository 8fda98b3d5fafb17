//! The bodies of Kafka's five APIs for the state of share groups (83 to 87), as requests and as responses.
//!
//! All have one shape: a list of topics, each with a list of partitions. What Kafka has no field for is in the tagged fields
//! 10000 to 10003 of a partition.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use chronik_model::codec::wire::{Reader, WireError, Writer};
use chronik_model::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicId, TopicPartition};

use super::ranges::{count_finished, read_progress, read_ranges, write_progress, write_ranges};
use super::record::offset_or_none;
use super::request::{StateOp, StateRequest, StateResponse, StateResult, StateWrite};
use super::stored::{ShareKey, StateEpoch, StoredState};
use super::{Lineage, Supplement};

const OWN_TAG: u32 = 10_000;
/// Of a write, and of the answer to a read or a summary: a supplement that is not empty. An answer has ranges before it.
pub const SUPPLEMENT_TAG: u32 = 10_001;
/// Of the answer to a summary: the number of finished offsets, if it is too large for Kafka's field.
const FINISHED_TAG: u32 = 10_002;
/// Of an initialization: the leader epoch of the partition.
const EPOCH_TAG: u32 = 10_002;
/// Of a write, and of the answer to a numbered read: a lineage that is not empty.
const LINEAGE_TAG: u32 = 10_003;
/// Most topics and partitions of one message together. Each takes much more memory than it needs bytes on the wire.
const MAX_ENTRIES: usize = 50_000;

/// One of the APIs, with its key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum StateApi {
    /// `InitializeShareGroupState`.
    Initialize = 83,
    /// `ReadShareGroupState`.
    Read = 84,
    /// `WriteShareGroupState`.
    Write = 85,
    /// `DeleteShareGroupState`.
    Delete = 86,
    /// `ReadShareGroupStateSummary`.
    Summary = 87,
}

/// The topics of a message, each with its partitions and what belongs to them.
pub type ByTopic<T> = Vec<(TopicId, Vec<(PartitionIndex, T)>)>;

impl StateApi {
    /// The API with this key.
    #[must_use]
    pub fn from_key(key: i16) -> Option<Self> {
        let all = [
            Self::Initialize,
            Self::Read,
            Self::Write,
            Self::Delete,
            Self::Summary,
        ];
        all.into_iter().find(|api| api.key() == key)
    }

    /// The API that carries an operation.
    #[must_use]
    pub const fn of(op: &StateOp) -> Self {
        match op {
            StateOp::Initialize { .. } => Self::Initialize,
            StateOp::Read { .. } => Self::Read,
            StateOp::Write(_) => Self::Write,
            StateOp::Delete { .. } => Self::Delete,
            StateOp::Summary => Self::Summary,
        }
    }

    /// Its number on the wire.
    #[must_use]
    pub const fn key(self) -> i16 {
        self as i16
    }

    /// The version that nodes send. Version 1 has the number of finished offsets (KIP-1226).
    #[must_use]
    pub const fn newest_version(self) -> i16 {
        match self {
            Self::Initialize | Self::Read | Self::Delete => 0,
            Self::Write | Self::Summary => 1,
        }
    }

    /// Reads the body of a request. A partition has `None` if its ranges are invalid.
    ///
    /// # Errors
    /// The body is malformed, or names too many partitions.
    pub fn decode_request(
        self,
        version: i16,
        body: &Bytes,
    ) -> Result<ByTopic<Option<StateRequest>>, WireError> {
        let mut it = Reader::new(body, true);
        let group: Arc<str> = it.string()?.into();
        let topics = read_topics(&mut it, |it, partition| {
            let (mut op, mut sequence) = (self.read_op(version, it)?, 0);
            it.visit_tags(|tag, mut it| match tag {
                OWN_TAG => read_own_tag(&mut it, &mut op, &mut sequence),
                SUPPLEMENT_TAG => read_supplement(&mut it, &mut op),
                EPOCH_TAG => read_epoch(&mut it, &mut op),
                LINEAGE_TAG => read_lineage(&mut it, &mut op),
                _ => Ok(()),
            })?;
            let group = Arc::clone(&group);
            let key = ShareKey { group, partition };
            Ok(op.map(|op| StateRequest { key, op, sequence }))
        })?;
        it.finish().map(|()| topics)
    }

    fn read_op(self, version: i16, it: &mut Reader<'_>) -> Result<Option<StateOp>, WireError> {
        Ok(Some(match self {
            Self::Initialize => StateOp::Initialize {
                state_epoch: StateEpoch(it.i32()?),
                start_offset: offset_or_none(it.i64()?),
                ranges: Vec::new(),
                supplement: Supplement::default(),
                written_epoch: LeaderEpoch::NONE,
            },
            Self::Read => StateOp::Read {
                leader_epoch: LeaderEpoch(it.i32()?),
            },
            Self::Write => {
                let (state_epoch, leader_epoch) = (StateEpoch(it.i32()?), LeaderEpoch(it.i32()?));
                let start_offset = Offset(it.i64()?);
                if version >= 1 {
                    // The coordinator counts the finished offsets itself.
                    it.i32()?;
                }
                let Some(ranges) = read_ranges(it)? else {
                    return Ok(None);
                };
                StateOp::Write(StateWrite {
                    state_epoch,
                    leader_epoch,
                    lineage: Lineage::default(),
                    start_offset,
                    ranges,
                    whole: false,
                    supplement: Supplement::default(),
                })
            }
            Self::Delete => StateOp::Delete {
                state_epoch: StateEpoch::NONE,
            },
            Self::Summary => it.i32().map(|_leader_epoch| StateOp::Summary)?,
        }))
    }

    /// The body of a response. Only a node that has numbered its read is told what Kafka has no field for.
    #[must_use]
    pub fn encode_response(
        self,
        version: i16,
        results: &ByTopic<StateResult>,
        is_numbered: bool,
    ) -> Bytes {
        let mut body = BytesMut::new();
        let mut out = Writer::new(&mut body, true);
        out.long_length(results.len());
        for (topic_id, partitions) in results {
            out.uuid(topic_id.0);
            out.long_length(partitions.len());
            for (index, result) in partitions {
                out.i32(index.0);
                self.write_result(version, result, is_numbered, &mut out);
            }
            out.tag_count(0);
        }
        out.tag_count(0);
        body.freeze()
    }

    fn write_result(
        self,
        version: i16,
        result: &StateResult,
        is_numbered: bool,
        out: &mut Writer<'_>,
    ) {
        let error = result.as_ref().err();
        out.i16(error.map_or(0, |error| error.code()));
        out.nullable_string(error.map(|error| error.name()));
        let absent = StoredState::absent();
        let (state, no_start) = match result {
            Ok(StateResponse::State(state)) => (&**state, -1),
            Ok(StateResponse::Done) | Err(_) => (&absent, 0),
        };
        let start_offset = state.start_offset.map_or(no_start, |start| start.0);
        match self {
            Self::Initialize | Self::Write | Self::Delete => {}
            Self::Read => {
                out.i32(state.state_epoch.0);
                out.i64(start_offset);
                // A reader that does not know the supplement would take waiting records for finished ones.
                let has_waiting = state.supplement.hides_records();
                write_ranges(out, if has_waiting { &[] } else { &state.ranges });
            }
            Self::Summary => {
                out.i32(state.state_epoch.0);
                out.i32(state.leader_epoch.0);
                out.i64(start_offset);
                if version >= 1 {
                    let finished = i32::try_from(state.finished).unwrap_or(i32::MAX);
                    out.i32(state.start_offset.map_or(-1, |_| finished));
                }
            }
        }
        let has_epochs = self == Self::Read && is_numbered;
        let has_supplement = !state.supplement.is_empty();
        let has_count = self == Self::Summary && i32::try_from(state.finished).is_err();
        let has_lineage = has_epochs && !state.lineage.is_empty();
        let tags = [has_epochs, has_supplement, has_count, has_lineage];
        out.tag_count(tags.into_iter().map(u32::from).sum());
        if has_epochs {
            out.tag(OWN_TAG, |out| {
                out.i32(state.leader_epoch.0);
                out.i32(state.written_epoch.0);
            });
        }
        if has_supplement {
            out.tag(SUPPLEMENT_TAG, |out| {
                write_progress(out, &state.ranges, &state.supplement)
            });
        }
        if has_count {
            out.tag(FINISHED_TAG, |out| out.i64(state.finished));
        }
        if has_lineage {
            out.tag(LINEAGE_TAG, |out| state.lineage.write(out));
        }
    }

    /// Reads the body of a response of the newest version: one result for each partition, in their order.
    ///
    /// # Errors
    /// The body is malformed.
    pub fn decode_response(self, it: &mut Reader<'_>) -> Result<Vec<StateResult>, WireError> {
        let topics = read_topics(it, |it, _| self.read_result(it))?;
        let partitions = topics.into_iter().flat_map(|(_, partitions)| partitions);
        Ok(partitions.map(|(_, result)| result).collect())
    }

    fn read_result(self, it: &mut Reader<'_>) -> Result<StateResult, WireError> {
        let mut error = ErrorCode::from_code(it.i16()?).unwrap_or(ErrorCode::UnknownServerError);
        it.nullable_string()?;
        let mut state = StoredState::absent();
        let mut progress = Some(Default::default());
        match self {
            Self::Initialize | Self::Write | Self::Delete => {}
            Self::Read => {
                state.state_epoch = StateEpoch(it.i32()?);
                state.start_offset = offset_or_none(it.i64()?);
                progress = read_ranges(it)?.map(|ranges| (ranges, Supplement::default()));
            }
            Self::Summary => {
                state.state_epoch = StateEpoch(it.i32()?);
                state.leader_epoch = LeaderEpoch(it.i32()?);
                state.start_offset = offset_or_none(it.i64()?);
                state.finished = it.i32()?.max(0).into();
            }
        }
        it.visit_tags(|tag, mut it| {
            match tag {
                OWN_TAG => {
                    state.leader_epoch = LeaderEpoch(it.i32()?);
                    state.written_epoch = LeaderEpoch(it.i32()?);
                }
                SUPPLEMENT_TAG => progress = read_progress(&mut it)?,
                LINEAGE_TAG => state.lineage = Lineage::read(&mut it)?,
                FINISHED_TAG => state.finished = it.i64()?.max(0),
                _ => {}
            }
            Ok(())
        })?;
        match progress.filter(|it| it.0.is_sorted_by(|a, b| a.end <= b.first)) {
            Some(progress) => (state.ranges, state.supplement) = progress,
            None => error = ErrorCode::CorruptMessage,
        }
        if self == Self::Read {
            state.finished = count_finished(&state.ranges);
        }
        Ok(match self {
            _ if !error.is_none() => Err(error),
            Self::Read | Self::Summary => Ok(StateResponse::State(state.into())),
            Self::Initialize | Self::Write | Self::Delete => Ok(StateResponse::Done),
        })
    }
}

/// Appends the body of a request in the newest version of its API. All `requests` have one group and one API.
pub fn encode_request(requests: &[StateRequest], body: &mut BytesMut) {
    let mut out = Writer::new(body, true);
    out.string(requests.first().map_or("", |first| &first.key.group));
    let topic_of = |request: &StateRequest| request.key.partition.topic_id;
    let topics = requests.chunk_by(|left, right| topic_of(left) == topic_of(right));
    out.long_length(topics.clone().count());
    for partitions in topics {
        out.uuid(partitions.first().map_or(TopicId::ZERO, topic_of).0);
        out.long_length(partitions.len());
        partitions.iter().for_each(|it| write_op(it, &mut out));
        out.tag_count(0);
    }
    out.tag_count(0);
}

fn write_op(request: &StateRequest, out: &mut Writer<'_>) {
    out.i32(request.key.partition.partition.0);
    match &request.op {
        StateOp::Initialize {
            state_epoch,
            start_offset,
            ranges,
            supplement,
            written_epoch,
        } => {
            out.i32(state_epoch.0);
            out.i64(start_offset.map_or(-1, |start| start.0));
            let has_epoch = *written_epoch != LeaderEpoch::NONE;
            out.tag_count(1 + u32::from(has_epoch));
            out.tag(OWN_TAG, |out| write_progress(out, ranges, supplement));
            if has_epoch {
                out.tag(EPOCH_TAG, |out| out.i32(written_epoch.0));
            }
        }
        StateOp::Read { leader_epoch } => {
            out.i32(leader_epoch.0);
            write_own_tag(out, |out| out.i64(request.sequence));
        }
        StateOp::Write(write) => {
            out.i32(write.state_epoch.0);
            out.i32(write.leader_epoch.0);
            out.i64(write.start_offset.0);
            out.i32(-1);
            write_ranges(out, &write.ranges);
            let has_supplement = !write.supplement.is_empty();
            let has_lineage = !write.lineage.is_empty();
            out.tag_count(1 + u32::from(has_supplement) + u32::from(has_lineage));
            out.tag(OWN_TAG, |out| {
                out.i64(request.sequence);
                out.i8(write.whole.into());
            });
            if has_supplement {
                out.tag(SUPPLEMENT_TAG, |out| write.supplement.write(out));
            }
            if has_lineage {
                out.tag(LINEAGE_TAG, |out| write.lineage.write(out));
            }
        }
        StateOp::Delete { state_epoch } => write_own_tag(out, |out| out.i32(state_epoch.0)),
        StateOp::Summary => {
            out.i32(LeaderEpoch::NONE.0);
            out.tag_count(0);
        }
    }
}

fn write_own_tag(out: &mut Writer<'_>, write: impl FnOnce(&mut Writer<'_>)) {
    out.tag_count(1);
    out.tag(OWN_TAG, write);
}

fn read_own_tag(
    it: &mut Reader<'_>,
    op: &mut Option<StateOp>,
    sequence: &mut i64,
) -> Result<(), WireError> {
    match op {
        Some(StateOp::Initialize {
            ranges, supplement, ..
        }) => match read_progress(it)? {
            Some(found) => (*ranges, *supplement) = found,
            None => *op = None,
        },
        Some(StateOp::Read { .. }) => *sequence = it.i64()?.max(0),
        Some(StateOp::Write(write)) => (*sequence, write.whole) = (it.i64()?.max(0), it.i8()? != 0),
        Some(StateOp::Delete { state_epoch }) => *state_epoch = StateEpoch(it.i32()?),
        Some(StateOp::Summary) | None => {}
    }
    Ok(())
}

fn read_epoch(it: &mut Reader<'_>, op: &mut Option<StateOp>) -> Result<(), WireError> {
    if let Some(StateOp::Initialize { written_epoch, .. }) = op {
        *written_epoch = LeaderEpoch(it.i32()?).max(LeaderEpoch::NONE);
    }
    Ok(())
}

fn read_lineage(it: &mut Reader<'_>, op: &mut Option<StateOp>) -> Result<(), WireError> {
    if let Some(StateOp::Write(write)) = op {
        write.lineage = Lineage::read(it)?;
    }
    Ok(())
}

fn read_supplement(it: &mut Reader<'_>, op: &mut Option<StateOp>) -> Result<(), WireError> {
    if let Some(StateOp::Write(write)) = op {
        match Supplement::read(it)? {
            Some(found) => write.supplement = found,
            None => *op = None,
        }
    }
    Ok(())
}

/// `read` takes what follows the index of a partition, with its tagged fields.
fn read_topics<T>(
    it: &mut Reader<'_>,
    mut read: impl FnMut(&mut Reader<'_>, TopicPartition) -> Result<T, WireError>,
) -> Result<ByTopic<T>, WireError> {
    let mut limit = MAX_ENTRIES;
    let mut length = |it: &mut Reader<'_>| {
        let count = it.array_len(size_of::<i32>())?;
        limit = (limit.checked_sub(count)).ok_or(WireError::TooManyElements { count, limit })?;
        Ok::<_, WireError>(count)
    };
    let mut topics = Vec::new();
    for _ in 0..length(it)? {
        let (topic_id, mut partitions) = (TopicId(it.uuid()?), Vec::new());
        for _ in 0..length(it)? {
            let partition = PartitionIndex(it.i32()?);
            let id = TopicPartition {
                topic_id,
                partition,
            };
            partitions.push((partition, read(it, id)?));
        }
        it.skip_tags()?;
        topics.push((topic_id, partitions));
    }
    it.skip_tags().map(|()| topics)
}
