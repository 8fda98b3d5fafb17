//! Restore (API 10006): the steps by which a topic of a backup comes back with its offsets.
//!
//! A request is a kind (i8) and the fields of its variant, in Kafka's primitive types.

use bytes::Bytes;
use chronik_model::codec::field::Field;
use chronik_model::codec::{Input, NoneAs, own};
use chronik_model::{LeaderEpoch, NodeId, Offset, TopicId, TopicPartition, fields};

use super::LongText;
use crate::wire::{Reader, WireError, Writer};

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

fields! { own:
    enum RestoreRequest {
        0 => Describe(topic),
        1 => Begin(begin),
        2 => Append { partition, begin, at, records },
        3 => Trim { partition, start },
        4 => Finish(topics),
    }
    struct BeginRestore { topic, origin, newest_epoch, partitions, replication_factor, configs, validate_only }
    struct RestoreResponse { error_code, message with LongText, offset, topic }
    struct DescribedTopic { id, origin, is_restoring, leaders with Leaders }
}

impl RestoreRequest {
    /// The body of the request.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        Field::encode(self)
    }

    /// The request of a body; `None` for a step that this version does not know.
    ///
    /// # Errors
    /// The body is malformed.
    pub fn decode(body: &Bytes) -> Result<Option<Self>, WireError> {
        let mut reader = Reader::new(body, false);
        let Some(request) = Self::read_fields(reader.read()?, &mut reader)? else {
            return Ok(None);
        };
        reader.finish()?;
        Ok(Some(request))
    }
}

impl RestoreResponse {
    /// The body of the answer.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        Field::encode(self)
    }

    /// The answer of a body.
    ///
    /// # Errors
    /// The body is malformed.
    pub fn decode(body: &Bytes) -> Result<Self, WireError> {
        Field::decode(body)
    }
}

/// Adapter for a list of nodes, in which a negative id stands for none.
struct Leaders;

impl Leaders {
    fn write(self, leaders: &[Option<NodeId>], out: &mut Writer<'_>) {
        out.long_length(leaders.len());
        for leader in leaders {
            NoneAs(NodeId(-1)).write(leader, out);
        }
    }

    fn read(self, input: &mut Reader<'_>) -> Result<Vec<Option<NodeId>>, WireError> {
        let ids = input.read::<Vec<NodeId>>()?.into_iter();
        Ok(ids.map(|id| (id.0 >= 0).then_some(id)).collect())
    }
}

#[cfg(test)]
mod tests {
    use chronik_model::PartitionIndex;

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
