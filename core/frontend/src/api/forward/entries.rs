//! Responses as lists of entries: one for each partition or group of the request, in its order.

use bytes::{BufMut, Bytes, BytesMut};
use chronik_messages::{ClusterView, OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use chronik_model::NodeId;
use chronik_model::codec::Input;
use chronik_model::codec::kafka::{self, Limit};
use chronik_model::streams::DescribedGroup;
use chronik_protocol::messages as wire;
use chronik_protocol::streams;
use chronik_protocol::{Reader, TopicRef, WireError, Writer, delete_groups};

use super::{coordinator, coordinator_in, leaders};
use crate::api::HandlerError;
use crate::api::support::ReplyTo;

/// A response that is merged from the answers of several nodes, entry by entry.
pub(in crate::api) trait Entries: Sized + Send + 'static {
    type Entry;

    /// From a frame without its length prefix.
    fn read(reply: ReplyTo, frame: &Bytes) -> Result<Self, HandlerError>;
    /// The whole frame.
    fn write(&self, reply: ReplyTo) -> Result<Bytes, HandlerError>;
    fn entries(&mut self) -> Vec<&mut Self::Entry>;
    /// The leader or coordinator of each entry.
    fn owners(&self, view: &ClusterView) -> Vec<Option<NodeId>>;
}

macro_rules! generated_codec {
    () => {
        fn read(reply: ReplyTo, frame: &Bytes) -> Result<Self, HandlerError> {
            reply.decode(frame)
        }

        fn write(&self, reply: ReplyTo) -> Result<Bytes, HandlerError> {
            reply.encode(self)
        }
    };
}

/// Each row has a response, its entry, and the fields with the topic's name and the partition's index.
macro_rules! of_partitions {
    ($($response:ident $module:ident::$entry:ident $name:ident $index:ident;)*) => {$(
        impl Entries for wire::$response {
            type Entry = wire::$module::$entry;

            generated_codec!();

            fn entries(&mut self) -> Vec<&mut Self::Entry> {
                self.topics.iter_mut().flat_map(|topic| &mut topic.partitions).collect()
            }

            fn owners(&self, view: &ClusterView) -> Vec<Option<NodeId>> {
                let owners = self.topics.iter().flat_map(|topic| {
                    let leader = leaders(view, TopicRef::Name(&topic.$name));
                    topic.partitions.iter().map(move |entry| leader(entry.$index).ok())
                });
                owners.collect()
            }
        }
    )*};
}

/// Each row has a response, its entry, and the field with the entries.
macro_rules! of_groups {
    ($($response:ty, $entry:ty, $groups:ident;)*) => {$(
        impl Entries for $response {
            type Entry = $entry;

            generated_codec!();

            fn entries(&mut self) -> Vec<&mut Self::Entry> {
                self.$groups.iter_mut().collect()
            }

            fn owners(&self, view: &ClusterView) -> Vec<Option<NodeId>> {
                self.$groups.iter().map(|group| coordinator(view, &group.group_id)).collect()
            }
        }
    )*};
}

of_partitions! {
    ListOffsetsResponse list_offsets_response::ListOffsetsPartitionResponse name partition_index;
    OffsetForLeaderEpochResponse offset_for_leader_epoch_response::EpochEndOffset topic partition;
    DeleteRecordsResponse delete_records_response::DeleteRecordsPartitionResult name partition_index;
    DescribeProducersResponse describe_producers_response::PartitionResponse name partition_index;
}

of_groups! {
    wire::DescribeGroupsResponse, wire::describe_groups_response::DescribedGroup, groups;
    wire::ConsumerGroupDescribeResponse, wire::consumer_group_describe_response::DescribedGroup, groups;
    wire::ShareGroupDescribeResponse, wire::share_group_describe_response::DescribedGroup, groups;
    wire::DeleteGroupsResponse, wire::delete_groups_response::DeletableGroupResult, results;
    delete_groups::DeleteResponse, delete_groups::DeletedGroup, results;
    wire::OffsetFetchResponse, wire::offset_fetch_response::OffsetFetchResponseGroup, groups;
}

impl Entries for streams::DescribeResponse {
    type Entry = DescribedGroup;

    fn read(reply: ReplyTo, frame: &Bytes) -> Result<Self, HandlerError> {
        let mut reader = Reader::new(frame, true);
        let _correlation_id = reader.i32()?;
        reader.skip_tags()?;
        // A node has written it, so it may be larger than a request.
        Ok(kafka::Reader::new(reader, reply.version, Limit::Elements(frame.len())).read()?)
    }

    fn write(&self, reply: ReplyTo) -> Result<Bytes, HandlerError> {
        reply.encode(self)
    }

    fn entries(&mut self) -> Vec<&mut Self::Entry> {
        self.groups.iter_mut().collect()
    }

    fn owners(&self, view: &ClusterView) -> Vec<Option<NodeId>> {
        let groups = self.groups.iter();
        groups.map(|it| coordinator(view, &it.group_id)).collect()
    }
}

impl Entries for chronik_protocol::share::DescribeShareGroupOffsetsResponse {
    type Entry = chronik_protocol::share::DescribedGroup;

    generated_codec!();

    fn entries(&mut self) -> Vec<&mut Self::Entry> {
        self.groups.iter_mut().collect()
    }

    fn owners(&self, view: &ClusterView) -> Vec<Option<NodeId>> {
        let ids = self.groups.iter().map(|group| &group.group_id);
        ids.map(|id| coordinator(view, id)).collect()
    }
}

impl Entries for wire::DescribeTransactionsResponse {
    type Entry = wire::describe_transactions_response::TransactionState;

    generated_codec!();

    fn entries(&mut self) -> Vec<&mut Self::Entry> {
        self.transaction_states.iter_mut().collect()
    }

    fn owners(&self, view: &ClusterView) -> Vec<Option<NodeId>> {
        let ids = (self.transaction_states.iter()).map(|state| &state.transactional_id);
        ids.map(|id| coordinator_in(view, TRANSACTIONS_TOPIC, id))
            .collect()
    }
}

impl Entries for wire::WriteTxnMarkersResponse {
    type Entry = wire::write_txn_markers_response::WritableTxnMarkerPartitionResult;

    generated_codec!();

    fn entries(&mut self) -> Vec<&mut Self::Entry> {
        crate::api::write_txn_markers::results(self).collect()
    }

    fn owners(&self, view: &ClusterView) -> Vec<Option<NodeId>> {
        let topics = self.markers.iter().flat_map(|marker| &marker.topics);
        let owners = topics.flat_map(|topic| {
            let leader = leaders(view, TopicRef::Name(&topic.name));
            let partitions = topic.partitions.iter();
            partitions.map(move |entry| leader(entry.partition_index).ok())
        });
        owners.collect()
    }
}

/// A response to which every coordinator adds what it has.
pub(in crate::api) trait List:
    wire::Encodable + wire::Decodable + Default + 'static
{
    /// Its leaders are asked.
    const TOPIC: &'static str;

    fn error_code(&mut self) -> &mut i16;
    fn extend(&mut self, other: Self);
}

impl List for wire::ListGroupsResponse {
    const TOPIC: &'static str = OFFSETS_TOPIC;

    fn error_code(&mut self) -> &mut i16 {
        &mut self.error_code
    }

    fn extend(&mut self, other: Self) {
        self.groups.extend(other.groups);
    }
}

impl List for wire::ListTransactionsResponse {
    const TOPIC: &'static str = TRANSACTIONS_TOPIC;

    fn error_code(&mut self) -> &mut i16 {
        &mut self.error_code
    }

    fn extend(&mut self, other: Self) {
        self.transaction_states.extend(other.transaction_states);
        self.unknown_state_filters = other.unknown_state_filters;
    }
}

/// OffsetFetch v10, which the generated structs lack: the id and the bytes of each group.
pub(super) struct OffsetsById(Vec<(String, Bytes)>);

impl Entries for OffsetsById {
    type Entry = (String, Bytes);

    fn read(_: ReplyTo, frame: &Bytes) -> Result<Self, HandlerError> {
        let mut reader = Reader::new(frame, true);
        let _correlation_id = reader.i32()?;
        reader.skip_tags()?;
        let _throttle_ms = reader.i32()?;
        let groups = (0..reader.array_len(1)?).map(|_| read_group(&mut reader));
        Ok(Self(groups.collect::<Result<_, _>>()?))
    }

    fn write(&self, reply: ReplyTo) -> Result<Bytes, HandlerError> {
        let mut body = BytesMut::new();
        // Nobody is throttled.
        body.put_i32(0);
        Writer::new(&mut body, true).long_length(self.0.len());
        for (_, group) in &self.0 {
            body.put_slice(group);
        }
        Writer::new(&mut body, true).tag_count(0);
        reply.frame(&body)
    }

    fn entries(&mut self) -> Vec<&mut Self::Entry> {
        self.0.iter_mut().collect()
    }

    fn owners(&self, view: &ClusterView) -> Vec<Option<NodeId>> {
        self.0.iter().map(|(id, _)| coordinator(view, id)).collect()
    }
}

fn read_group(reader: &mut Reader<'_>) -> Result<(String, Bytes), WireError> {
    let rest = reader.into_rest();
    let group_id = reader.string()?.to_owned();
    for _ in 0..reader.array_len(1)? {
        let _topic_id = reader.uuid()?;
        for _ in 0..reader.array_len(1)? {
            let (_index, _offset, _epoch) = (reader.i32()?, reader.i64()?, reader.i32()?);
            let (_metadata, _error) = (reader.nullable_string()?, reader.i16()?);
            reader.skip_tags()?;
        }
        reader.skip_tags()?;
    }
    let _error = reader.i16()?;
    reader.skip_tags()?;
    Ok((group_id, rest.slice(..rest.len() - reader.remaining())))
}
