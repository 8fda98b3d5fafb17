//! A connection to a source that is slow or broken.

use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use chronik_client_core::calls::{FetchPosition, wire_name};
use chronik_controller::{IncarnationId, MetadataDelta};
use chronik_messages::ViewBuilder;
use chronik_model::batch::{BatchBuilder, BatchSpec};
use chronik_model::{
    ErrorCode, LeaderEpoch, NodeId, Now, Offset, PartitionIndex, TopicId, TopicName,
};
use chronik_protocol::api::Api;
use chronik_protocol::messages::api_versions_response::ApiVersion;
use chronik_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use chronik_protocol::messages::{ApiVersionsResponse, FetchRequest, FetchResponse, encode_body};

use super::{Connection, Input, Machine, Output, Peer};
use crate::reads;

const VERSION: i16 = 11;

fn topic() -> TopicName {
    TopicName::new("t").unwrap()
}

/// An answer to Fetch with these bytes in partitions 0 and up.
fn answer(logs: &[&[u8]]) -> Bytes {
    let partitions = (0..).zip(logs).map(|(index, log)| {
        PartitionData::default()
            .with_partition_index(index)
            .with_records(Some(Bytes::copy_from_slice(log)))
    });
    let topic = FetchableTopicResponse::default()
        .with_topic(wire_name(&topic()))
        .with_partitions(partitions.collect());
    encode_body(
        VERSION,
        &FetchResponse::default().with_responses(vec![topic]),
    )
    .unwrap()
}

fn batch(value_bytes: usize) -> Vec<u8> {
    let mut builder = BatchBuilder::new(BatchSpec::default());
    builder
        .append(0, None, Some(&vec![7; value_bytes]), &[])
        .unwrap();
    builder.finish().unwrap()
}

/// Asks for the first headers of two partitions, and gets these answers. `expected` is part of the result.
#[track_caller]
fn check(answers: &[Bytes], expected: &str) {
    let mut views = ViewBuilder::new(NodeId(1), IncarnationId([1; 16]), Arc::default());
    let view = views.build(Arc::default(), &MetadataDelta::default());
    let (mut now, mut input) = (Now::default(), Input::Time);
    let mut machine = Machine::running(now, view, 0, async |handle| {
        let mut connection = Connection::open(&handle, Peer::Here(NodeId(1)), None)
            .await
            .unwrap();
        let wants = [0, 1].map(|index| FetchPosition {
            key: (topic(), PartitionIndex(index)),
            id: TopicId::ZERO,
            epoch: LeaderEpoch::NONE,
            offset: Offset::ZERO,
            max_bytes: 1,
        });
        let found = reads::headers(&mut connection, wants.into()).await;
        let found =
            found.map(|all| Vec::from_iter(all.into_values().map(|it| it.map(|it| it.is_some()))));
        handle.info(format!("{found:?}"));
    });
    let fetch = ApiVersion::default()
        .with_api_key(FetchRequest::KEY)
        .with_max_version(VERSION);
    let versions = encode_body(
        3,
        &ApiVersionsResponse::default().with_api_keys(vec![fetch]),
    );
    let mut answers = versions.into_iter().chain(answers.iter().cloned());
    loop {
        let mut out = Vec::new();
        machine.step(now, std::mem::replace(&mut input, Input::Time), &mut out);
        for output in out {
            match output {
                Output::Send(connection, _) => {
                    input = Input::Answer(connection, answers.next().unwrap())
                }
                Output::Log(_, found) => return assert!(found.contains(expected), "{found}"),
                Output::Open(..) | Output::Close(_) => {}
            }
        }
        if matches!(input, Input::Time) {
            now.mono = machine.deadline().unwrap();
        }
    }
}

#[test]
fn a_quota_delays_a_comparison_and_does_not_end_it() {
    let throttled = FetchResponse::default().with_throttle_time_ms(20_000);
    let answers = [
        answer(&[&batch(1), &[]]),
        encode_body(VERSION, &throttled).unwrap(),
        answer(&[&[], &batch(20 << 20)]),
    ];
    check(&answers, "Ok([Ok(true), Ok(true)])");
}

#[test]
fn a_comparison_waits_for_records_from_the_sources_bucket() {
    let partition = PartitionData::default().with_high_watermark(1);
    let topic = FetchableTopicResponse::default()
        .with_topic(wire_name(&topic()))
        .with_partitions(vec![partition]);
    let loading = FetchResponse::default().with_responses(vec![topic]);
    let loading = encode_body(VERSION, &loading).unwrap();
    let answers = [loading.clone(), loading, answer(&[&batch(1), &batch(1)])];
    check(&answers, "Ok([Ok(true), Ok(true)])");
}

#[test]
fn an_old_batch_holds_up_no_other_partition() {
    let mut old = batch(1);
    old[16] = 1;
    let code = ErrorCode::UnsupportedForMessageFormat.code();
    let answers = [answer(&[&[], &old]), answer(&[&batch(1)])];
    check(&answers, &format!("Ok([Ok(true), Err({code})])"));
}

#[test]
fn an_answer_with_a_million_topics_is_not_unpacked() {
    // Throttle time, error and session; then topics without a name and without partitions.
    let mut body = BytesMut::zeroed(10);
    body.put_i32(1_000_000);
    body.put_bytes(0, 6_000_000);
    check(&[body.freeze()], "sent a malformed answer to Fetch");
}
