//! The requests that a shard sends to other nodes for transactions, and their answers.

#[cfg(test)]
pub(crate) mod testing;

use bytes::Bytes;
use chronik_coordinator::{AddPartitions, Joining, TxnPartition};
use chronik_model::ErrorCode;
use chronik_protocol::markers::{self, AddressedMarker};
use chronik_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use chronik_protocol::messages::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, ProducerId, TopicName, TransactionalId,
    WriteTxnMarkersResponse, decode_response, encode_request,
};
use chronik_protocol::{ApiKey, RequestHeader};

use super::support::text;
pub(crate) use super::write_txn_markers::marker_result;
use super::write_txn_markers::results;
use crate::errands::SentMarker;

/// What nodes call themselves in these requests.
const CLIENT_ID: &str = "transactions";
const MARKERS: (ApiKey, i16) = (ApiKey::WriteTxnMarkers, markers::PROTOCOL_VERSION);
const QUESTIONS: (ApiKey, i16) = (ApiKey::AddPartitionsToTxn, 5);

/// Whether a request looks like one of these.
pub(crate) fn is_call(header: &RequestHeader<'_>) -> bool {
    let is = |(key, version): (ApiKey, i16)| {
        (header.api_key, header.api_version) == (key.code(), version)
    };
    (is(MARKERS) || is(QUESTIONS)) && header.client_id == Some(CLIENT_ID)
}

/// The whole frame of a WriteTxnMarkers.
pub(crate) fn markers_frame<'a>(
    number: i32,
    sent: impl Iterator<Item = (&'a TxnPartition, SentMarker)>,
) -> Bytes {
    let addressed = sent.map(
        |(partition, SentMarker { marker, dispatch })| AddressedMarker {
            marker,
            dispatch,
            topics: vec![(&*partition.topic, vec![partition.index.0])],
        },
    );
    let frame = markers::encode(&header(MARKERS, number), &addressed.collect::<Vec<_>>());
    frame.expect("a call has a bounded number of markers")
}

/// One code for each of `count` markers. `frame` has no length prefix, and is `None` if the connection is lost.
pub(crate) fn marker_results(frame: Option<&Bytes>, count: usize) -> Vec<ErrorCode> {
    let read = |frame| decode_response(frame, MARKERS.0.code(), MARKERS.1).ok();
    let codes = frame.and_then(read).map(|(_, response)| {
        let mut response: WriteTxnMarkersResponse = response;
        results(&mut response).map(|it| it.error_code).collect()
    });
    all_or_none(codes, count)
}

/// The whole frame of an AddPartitionsToTxn.
pub(crate) fn questions_frame(number: i32, questions: &[AddPartitions]) -> Bytes {
    let transactions = questions.iter().map(|question| {
        let topics = question.partitions.chunk_by(|a, b| a.topic == b.topic);
        AddPartitionsToTxnTransaction::default()
            .with_transactional_id(TransactionalId(text(&*question.transactional_id)))
            .with_producer_id(ProducerId(question.producer.id.0))
            .with_producer_epoch(question.producer.epoch.0)
            .with_verify_only(question.joining == Joining::Verify)
            .with_topics(topics.filter_map(topic).collect())
    });
    let request = AddPartitionsToTxnRequest::default().with_transactions(transactions.collect());
    let frame = encode_request(&header(QUESTIONS, number), &request);
    frame.expect("the version has all of these fields")
}

/// One code for each of the `count` partitions of all questions, in their order.
pub(crate) fn question_results(frame: Option<&Bytes>, count: usize) -> Vec<ErrorCode> {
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

/// An answer with another number of entries counts as none.
fn all_or_none(codes: Option<Vec<i16>>, count: usize) -> Vec<ErrorCode> {
    let known = |code| ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError);
    match codes.filter(|codes| codes.len() == count) {
        Some(codes) => codes.into_iter().map(known).collect(),
        None => vec![ErrorCode::NetworkException; count],
    }
}

fn topic(partitions: &[TxnPartition]) -> Option<AddPartitionsToTxnTopic> {
    let topic = AddPartitionsToTxnTopic::default()
        .with_name(TopicName(text(&*partitions.first()?.topic)))
        .with_partitions(partitions.iter().map(|it| it.index.0).collect());
    Some(topic)
}

const fn header((key, api_version): (ApiKey, i16), number: i32) -> RequestHeader<'static> {
    RequestHeader {
        api_key: key.code(),
        api_version,
        correlation_id: number,
        client_id: Some(CLIENT_ID),
    }
}
