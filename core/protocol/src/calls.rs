//! The requests that a node sends to other nodes for transactions and share groups, and their answers.

use bytes::Bytes;
use chronik_model::{ErrorCode, Offset, ProducerEpoch, ProducerId, TopicPartition};

use crate::markers::{self, AddressedMarker};
use crate::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use crate::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use crate::messages::produce_request::{PartitionProduceData, TopicProduceData};
use crate::messages::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, ListOffsetsRequest, ListOffsetsResponse,
    ProduceRequest, ProduceResponse, StrBytes, WriteTxnMarkersResponse, decode_response,
    encode_request, uuid,
};
use crate::{ApiKey, RequestHeader};

/// What nodes call themselves in these requests.
const CLIENT_ID: &str = "transactions";
/// What they call themselves in requests for the state of share groups.
pub const SHARE_CLIENT_ID: &str = "shares";
const LETTERS: (ApiKey, i16) = (ApiKey::Produce, 13);
const MARKERS: (ApiKey, i16) = (ApiKey::WriteTxnMarkers, markers::PROTOCOL_VERSION);
const QUESTIONS: (ApiKey, i16) = (ApiKey::AddPartitionsToTxn, 5);
const ENDS: (ApiKey, i16) = (ApiKey::ListOffsets, 7);

/// What a leader asks the coordinator of a transaction.
#[derive(Debug)]
pub struct TxnQuestion<'a> {
    /// The transaction.
    pub transactional_id: &'a str,
    /// Its producer.
    pub producer_id: ProducerId,
    /// The epoch of that producer.
    pub producer_epoch: ProducerEpoch,
    /// The partitions are only checked, and not added.
    pub verify_only: bool,
    /// Names of topics, each with one partition index. Neighbours of one topic share an entry of the request.
    pub partitions: Vec<(&'a str, i32)>,
}

/// Whether a request looks like one of these, or like one for the state of share groups.
#[inline]
pub fn is_call(header: &RequestHeader<'_>) -> bool {
    let is = |(key, version): (ApiKey, i16)| {
        (header.api_key, header.api_version) == (key.code(), version)
    };
    let about_state =
        ApiKey::InitializeShareGroupState.code()..=ApiKey::ReadShareGroupStateSummary.code();
    (is(MARKERS) || is(QUESTIONS)) && header.client_id == Some(CLIENT_ID)
        || (is(ENDS) || about_state.contains(&header.api_key))
            && header.client_id == Some(SHARE_CLIENT_ID)
}

/// The whole frame of a WriteTxnMarkers.
///
/// # Panics
/// The markers take more than 2 GiB.
pub fn markers_frame(number: i32, markers: &[AddressedMarker<'_>]) -> Bytes {
    let frame = markers::encode(&header(MARKERS, number), markers);
    frame.expect("a call has a bounded number of markers")
}

/// One code for each of `count` markers. `frame` has no length prefix, and is `None` if the connection is lost.
pub fn marker_results(frame: Option<&Bytes>, count: usize) -> Vec<ErrorCode> {
    let read = |frame| decode_response(frame, MARKERS.0.code(), MARKERS.1).ok();
    let codes = frame.and_then(read).map(|(_, response)| {
        let response: WriteTxnMarkersResponse = response;
        let topics = response.markers.into_iter().flat_map(|it| it.topics);
        let partitions = topics.flat_map(|it| it.partitions);
        partitions.map(|it| it.error_code).collect()
    });
    all_or_none(codes, count)
}

/// The whole frame of an AddPartitionsToTxn.
pub fn questions_frame<'a>(number: i32, questions: impl Iterator<Item = TxnQuestion<'a>>) -> Bytes {
    let transactions = questions.map(|question| {
        let topics = question.partitions.chunk_by(|a, b| a.0 == b.0);
        AddPartitionsToTxnTransaction::default()
            .with_transactional_id(text(question.transactional_id).into())
            .with_producer_id(question.producer_id.0.into())
            .with_producer_epoch(question.producer_epoch.0)
            .with_verify_only(question.verify_only)
            .with_topics(topics.filter_map(topic).collect())
    });
    let request = AddPartitionsToTxnRequest::default().with_transactions(transactions.collect());
    let frame = encode_request(&header(QUESTIONS, number), &request);
    frame.expect("the version has all of these fields")
}

/// One code for each of the `count` partitions of all questions, in their order.
pub fn question_results(frame: Option<&Bytes>, count: usize) -> Vec<ErrorCode> {
    let read = |frame| decode_response(frame, QUESTIONS.0.code(), QUESTIONS.1).ok();
    let codes = frame.and_then(read).map(|(_, response)| {
        let response: AddPartitionsToTxnResponse = response;
        if response.error_code != ErrorCode::None.code() {
            return vec![response.error_code; count];
        }
        let transactions = response.results_by_transaction.into_iter();
        let topics = transactions.flat_map(|it| it.topic_results);
        let partitions = topics.flat_map(|it| it.results_by_partition);
        partitions.map(|it| it.partition_error_code).collect()
    });
    all_or_none(codes, count)
}

/// The whole frame of a ListOffsets that asks for the high watermarks of these partitions.
pub fn ends_frame<'a>(number: i32, partitions: impl Iterator<Item = (&'a str, i32)>) -> Bytes {
    offsets_frame(number, partitions.map(|(name, index)| (name, index, -1)))
}

/// The same for a timestamp in each partition.
///
/// # Panics
/// The partitions take more than 2 GiB.
pub fn offsets_frame<'a>(number: i32, wanted: impl Iterator<Item = (&'a str, i32, i64)>) -> Bytes {
    let topics = wanted.map(|(name, index, timestamp)| {
        let asked = ListOffsetsPartition::default().with_timestamp(timestamp);
        ListOffsetsTopic::default()
            .with_name(text(name).into())
            .with_partitions(vec![asked.with_partition_index(index)])
    });
    let request = ListOffsetsRequest::default().with_replica_id((-1).into());
    let header = RequestHeader {
        client_id: Some(SHARE_CLIENT_ID),
        ..header(ENDS, number)
    };
    let frame = encode_request(&header, &request.with_topics(topics.collect()));
    frame.expect("the version has all of these fields")
}

/// The high watermark of each of `count` partitions. A leader that can not be reached is LEADER_NOT_AVAILABLE.
pub fn end_results(frame: Option<&Bytes>, count: usize) -> Vec<Result<Offset, ErrorCode>> {
    let read = |frame| decode_response(frame, ENDS.0.code(), ENDS.1).ok();
    let ends = frame.and_then(read).map(|(_, response)| {
        let response: ListOffsetsResponse = response;
        let partitions = response.topics.into_iter().flat_map(|it| it.partitions);
        let ends = partitions.map(|it| match ErrorCode::from_code(it.error_code) {
            Some(ErrorCode::None) => Ok(Offset(it.offset)),
            error => Err(error.unwrap_or(ErrorCode::UnknownServerError)),
        });
        ends.collect::<Vec<_>>()
    });
    let ends = ends.filter(|ends| ends.len() == count);
    ends.unwrap_or_else(|| vec![Err(ErrorCode::LeaderNotAvailable); count])
}

/// The whole frame of a Produce with `acks=all`, for one batch of dead letters.
pub fn letters_frame(number: i32, partition: TopicPartition, batch: Bytes) -> Bytes {
    /// The answer has to come before the caller gives up the connection.
    const TIMEOUT_MS: i32 = 5_000;
    let data = PartitionProduceData::default().with_index(partition.partition.0);
    let topic = TopicProduceData::default()
        .with_topic_id(uuid(partition.topic_id))
        .with_partition_data(vec![data.with_records(Some(batch))]);
    let request = ProduceRequest::default()
        .with_transactional_id(None)
        .with_acks(-1)
        .with_timeout_ms(TIMEOUT_MS);
    let header = RequestHeader {
        client_id: Some(SHARE_CLIENT_ID),
        ..header(LETTERS, number)
    };
    let frame = encode_request(&header, &request.with_topic_data(vec![topic]));
    frame.expect("the version has all of these fields")
}

/// The code for the batch of a [`letters_frame`].
pub fn letters_result(frame: Option<&Bytes>) -> ErrorCode {
    let read = |frame| decode_response(frame, LETTERS.0.code(), LETTERS.1).ok();
    let codes = frame.and_then(read).map(|(_, response)| {
        let response: ProduceResponse = response;
        let partitions = (response.responses.into_iter()).flat_map(|it| it.partition_responses);
        partitions.map(|it| it.error_code).collect()
    });
    all_or_none(codes, 1).remove(0)
}

/// An answer with another number of entries counts as none.
fn all_or_none(codes: Option<Vec<i16>>, count: usize) -> Vec<ErrorCode> {
    let known = |code| ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError);
    match codes.filter(|codes| codes.len() == count) {
        Some(codes) => codes.into_iter().map(known).collect(),
        None => vec![ErrorCode::NetworkException; count],
    }
}

fn topic(partitions: &[(&str, i32)]) -> Option<AddPartitionsToTxnTopic> {
    let topic = AddPartitionsToTxnTopic::default()
        .with_name(text(partitions.first()?.0).into())
        .with_partitions(partitions.iter().map(|it| it.1).collect());
    Some(topic)
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

const fn header((key, api_version): (ApiKey, i16), number: i32) -> RequestHeader<'static> {
    RequestHeader {
        api_key: key.code(),
        api_version,
        correlation_id: number,
        client_id: Some(CLIENT_ID),
    }
}
