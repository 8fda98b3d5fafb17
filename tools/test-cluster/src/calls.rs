//! The other end of calls, for the tests of shards.

use bytes::Bytes;
use chronik_model::ErrorCode;
use chronik_protocol::calls::is_call;
use chronik_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
};
use chronik_protocol::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use chronik_protocol::messages::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, WriteTxnMarkersResponse, decode_request,
    encode_response,
};
use chronik_protocol::{ApiKey, RequestHeader, markers};

/// A call as its receiver reads it.
#[derive(Debug)]
pub struct Call {
    /// Its correlation id.
    pub number: i32,
    /// It is a WriteTxnMarkers, and no AddPartitionsToTxn.
    pub has_markers: bool,
    /// Its first question adds no partition.
    pub verifies_only: bool,
    /// The partition indexes of each marker or question.
    pub entries: Vec<Vec<i32>>,
}

/// From a whole frame.
pub fn read(frame: &Bytes) -> Call {
    let frame = frame.slice(4..);
    let (header, body) = RequestHeader::decode(&frame).unwrap();
    assert!(is_call(&header));
    let has_markers = header.api_key == ApiKey::WriteTxnMarkers.code();
    let mut call = Call {
        number: header.correlation_id,
        has_markers,
        verifies_only: false,
        entries: Vec::new(),
    };
    if has_markers {
        let markers = markers::decode(&body, header.api_version).unwrap();
        call.entries = markers.iter().map(|it| it.topics[0].1.clone()).collect();
    } else {
        let asked: AddPartitionsToTxnRequest = decode_request(&body, header.api_version).unwrap();
        call.verifies_only = asked.transactions[0].verify_only;
        let questions = asked.transactions.iter();
        call.entries = questions
            .map(|it| it.topics[0].partitions.clone())
            .collect();
    }
    call
}

impl Call {
    /// The frame that has this code for every partition, without its length prefix.
    pub fn answer(&self, code: ErrorCode) -> Bytes {
        let counts = self.entries.iter().map(Vec::len);
        let frame = if self.has_markers {
            let result = WritableTxnMarkerPartitionResult::default().with_error_code(code.code());
            let markers = counts.map(|count| {
                let topic =
                    WritableTxnMarkerTopicResult::default()
                        .with_partitions(vec![result.clone(); count]);
                WritableTxnMarkerResult::default().with_topics(vec![topic])
            });
            let response = WriteTxnMarkersResponse::default().with_markers(markers.collect());
            encode_response(1, self.number, 1, &response)
        } else {
            let result =
                AddPartitionsToTxnPartitionResult::default().with_partition_error_code(code.code());
            let results = counts.map(|count| {
                let topic = AddPartitionsToTxnTopicResult::default()
                    .with_results_by_partition(vec![result.clone(); count]);
                AddPartitionsToTxnResult::default().with_topic_results(vec![topic])
            });
            let response = AddPartitionsToTxnResponse::default()
                .with_results_by_transaction(results.collect());
            encode_response(1, self.number, 5, &response)
        };
        frame.unwrap().slice(4..)
    }
}
