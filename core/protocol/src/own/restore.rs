//! Restore (API 10006): the steps by which a topic of a backup comes back with its offsets.
//!
//! A request is a kind (i8) and the fields of its variant, in Kafka's primitive types.

use bytes::{Bytes, BytesMut};
use chronik_model::{LeaderEpoch, NodeId, Offset, PartitionIndex, TopicId, TopicPartition};

use crate::wire::{Reader, WireError, Writer};

/// Of one list: as many as a topic may have partitions.
const MAX_ELEMENTS: usize = 100_000;

const DESCRIBE: i8 = 0;
const BEGIN: i8 = 1;
const APPEND: i8 = 2;
const TRIM: i8 = 3;
const FINISH: i8 = 4;

/// Names one topic of one snapshot. A restore continues only a topic with the same origin.
pub type Origin = [u8; 16];

/// One step of a restore. Each may be repeated without harm.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RestoreRequest {
    /// Asks any broker what it knows of the topic with this name.
    Describe(String),
    /// Creates a topic that clients can not use yet.
    Begin(BeginRestore),
    /// Hands batches to a leader. The answer has the end of its log, once that is committed.
    Append {
        /// The partition.
        partition: TopicPartition,
        /// An empty log that ends before this offset begins anew here.
        begin: Offset,
        /// The batches are appended only if the log ends here.
        at: Offset,
        /// Whole batches with their offsets and epochs; may be none.
        records: Bytes,
    },
    /// Moves the log start of a partition, as DeleteRecords does.
    Trim {
        /// The partition.
        partition: TopicPartition,
        /// The new log start.
        start: Offset,
    },
    /// Opens these topics to clients, all at once.
    Finish(Vec<TopicId>),
}

/// See [`RestoreRequest::Begin`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BeginRestore {
    /// The topic's name.
    pub topic: String,
    /// Where its records come from.
    pub origin: Origin,
    /// No batch has a higher leader epoch. The topic's leaders begin above it.
    pub newest_epoch: LeaderEpoch,
    /// Number of partitions.
    pub partitions: i32,
    /// Replicas of each.
    pub replication_factor: i16,
    /// The topic's own settings.
    pub configs: Vec<(String, String)>,
    /// Only says whether the topic could be created.
    pub validate_only: bool,
}

/// The answer to every step.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RestoreResponse {
    /// Kafka's code; 0 for none.
    pub error_code: i16,
    /// What a person should know of an error.
    pub message: Option<String>,
    /// After `Append` the end of the log, after `Trim` its start.
    pub offset: Offset,
    /// After `Describe` and `Begin`: the topic, if it exists.
    pub topic: Option<DescribedTopic>,
}

/// A topic as a restore sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribedTopic {
    /// Its identity.
    pub id: TopicId,
    /// Where its records came from; `None` if no restore has made it.
    pub origin: Option<Origin>,
    /// Whether its restore has yet to finish.
    pub is_restoring: bool,
    /// The leader of each partition. Metadata hides them until the restore finishes.
    pub leaders: Vec<Option<NodeId>>,
}

impl RestoreRequest {
    /// The body of the request.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut body = BytesMut::new();
        let out = &mut Writer::new(&mut body, false);
        match self {
            Self::Describe(topic) => {
                out.i8(DESCRIBE);
                out.string(topic);
            }
            Self::Begin(begin) => {
                out.i8(BEGIN);
                begin.write(out);
            }
            Self::Append {
                partition,
                begin,
                at,
                records,
            } => {
                out.i8(APPEND);
                write_partition(*partition, out);
                out.i64(begin.0);
                out.i64(at.0);
                out.bytes(records);
            }
            Self::Trim { partition, start } => {
                out.i8(TRIM);
                write_partition(*partition, out);
                out.i64(start.0);
            }
            Self::Finish(topics) => {
                out.i8(FINISH);
                out.long_length(topics.len());
                topics.iter().for_each(|id| out.uuid(id.0));
            }
        }
        body.freeze()
    }

    /// The request of a body; `None` for a step that this version does not know.
    ///
    /// # Errors
    /// The body is malformed.
    pub fn decode(body: &Bytes) -> Result<Option<Self>, WireError> {
        let mut reader = Reader::new(body, false);
        let it = &mut reader;
        let request = match it.i8()? {
            DESCRIBE => Self::Describe(it.string()?.to_owned()),
            BEGIN => Self::Begin(BeginRestore::read(it)?),
            APPEND => Self::Append {
                partition: read_partition(it)?,
                begin: Offset(it.i64()?),
                at: Offset(it.i64()?),
                records: it.bytes()?,
            },
            TRIM => Self::Trim {
                partition: read_partition(it)?,
                start: Offset(it.i64()?),
            },
            FINISH => Self::Finish(read_list(it, 16, |it| it.uuid().map(TopicId))?),
            _ => return Ok(None),
        };
        reader.finish()?;
        Ok(Some(request))
    }
}

impl BeginRestore {
    fn write(&self, out: &mut Writer<'_>) {
        out.string(&self.topic);
        out.uuid(self.origin);
        out.i32(self.newest_epoch.0);
        out.i32(self.partitions);
        out.i16(self.replication_factor);
        out.long_length(self.configs.len());
        for (key, value) in &self.configs {
            out.string(key);
            out.string(value);
        }
        out.i8(self.validate_only.into());
    }

    fn read(it: &mut Reader<'_>) -> Result<Self, WireError> {
        Ok(Self {
            topic: it.string()?.to_owned(),
            origin: it.uuid()?,
            newest_epoch: LeaderEpoch(it.i32()?),
            partitions: it.i32()?,
            replication_factor: it.i16()?,
            configs: read_list(it, 4, |it| {
                Ok((it.string()?.to_owned(), it.string()?.to_owned()))
            })?,
            validate_only: it.i8()? != 0,
        })
    }
}

impl RestoreResponse {
    /// The body of the answer.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut body = BytesMut::new();
        let out = &mut Writer::new(&mut body, false);
        out.i16(self.error_code);
        out.nullable_bytes(self.message.as_deref().map(str::as_bytes));
        out.i64(self.offset.0);
        out.i8(self.topic.is_some().into());
        if let Some(topic) = &self.topic {
            out.uuid(topic.id.0);
            out.i8(topic.origin.is_some().into());
            topic.origin.into_iter().for_each(|origin| out.uuid(origin));
            out.i8(topic.is_restoring.into());
            out.long_length(topic.leaders.len());
            for leader in &topic.leaders {
                out.i32(leader.map_or(-1, |node| node.0));
            }
        }
        body.freeze()
    }

    /// The answer of a body.
    ///
    /// # Errors
    /// The body is malformed.
    pub fn decode(body: &Bytes) -> Result<Self, WireError> {
        let mut reader = Reader::new(body, false);
        let it = &mut reader;
        let response = Self {
            error_code: it.i16()?,
            message: it
                .nullable_slice()?
                .map(|text| String::from_utf8_lossy(text).into_owned()),
            offset: Offset(it.i64()?),
            topic: read_option(it, |it| {
                Ok(DescribedTopic {
                    id: TopicId(it.uuid()?),
                    origin: read_option(it, Reader::uuid)?,
                    is_restoring: it.i8()? != 0,
                    leaders: read_list(it, 4, |it| {
                        it.i32().map(|id| (id >= 0).then_some(NodeId(id)))
                    })?,
                })
            })?,
        };
        reader.finish()?;
        Ok(response)
    }
}

fn write_partition(partition: TopicPartition, out: &mut Writer<'_>) {
    out.uuid(partition.topic_id.0);
    out.i32(partition.partition.0);
}

fn read_partition(it: &mut Reader<'_>) -> Result<TopicPartition, WireError> {
    Ok(TopicPartition {
        topic_id: TopicId(it.uuid()?),
        partition: PartitionIndex(it.i32()?),
    })
}

fn read_option<'a, T>(
    it: &mut Reader<'a>,
    read: impl FnOnce(&mut Reader<'a>) -> Result<T, WireError>,
) -> Result<Option<T>, WireError> {
    (it.i8()? != 0).then(|| read(it)).transpose()
}

fn read_list<T>(
    it: &mut Reader<'_>,
    min_element_bytes: usize,
    read: impl Fn(&mut Reader<'_>) -> Result<T, WireError>,
) -> Result<Vec<T>, WireError> {
    let count = it.array_len(min_element_bytes)?;
    if count > MAX_ELEMENTS {
        let limit = MAX_ELEMENTS;
        return Err(WireError::TooManyElements { count, limit });
    }
    (0..count).map(|_| read(it)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn requests() -> Vec<RestoreRequest> {
        let partition = TopicPartition {
            topic_id: TopicId([7; 16]),
            partition: PartitionIndex(3),
        };
        vec![
            RestoreRequest::Describe("orders".to_owned()),
            RestoreRequest::Begin(BeginRestore {
                topic: "orders".to_owned(),
                origin: [1; 16],
                newest_epoch: LeaderEpoch(9),
                partitions: 4,
                replication_factor: 3,
                configs: vec![("retention.ms".to_owned(), "-1".to_owned())],
                validate_only: true,
            }),
            RestoreRequest::Append {
                partition,
                begin: Offset(5),
                at: Offset(1 << 40),
                records: Bytes::from_static(b"batches"),
            },
            RestoreRequest::Trim {
                partition,
                start: Offset(6),
            },
            RestoreRequest::Finish(vec![TopicId([7; 16]), TopicId([8; 16])]),
        ]
    }

    #[test]
    fn a_request_is_read_whole_or_not_at_all() {
        for request in requests() {
            let body = request.encode();
            assert_eq!(RestoreRequest::decode(&body), Ok(Some(request)));
            for end in 0..body.len() {
                assert!(RestoreRequest::decode(&body.slice(..end)).is_err());
            }
        }
        assert_eq!(RestoreRequest::decode(&Bytes::from_static(&[9])), Ok(None));
    }

    #[test]
    fn an_answer_is_read_as_it_was_written() {
        let response = RestoreResponse {
            error_code: 36,
            message: Some("it exists".to_owned()),
            offset: Offset(12),
            topic: Some(DescribedTopic {
                id: TopicId([7; 16]),
                origin: Some([1; 16]),
                is_restoring: true,
                leaders: vec![Some(NodeId(0)), None],
            }),
        };
        for response in [response, RestoreResponse::default()] {
            assert_eq!(RestoreResponse::decode(&response.encode()), Ok(response));
        }
    }
}
