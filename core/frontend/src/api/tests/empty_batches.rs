//! What a Fetch answers when its shard finds batches without records.

use chronik_messages::{
    FetchedPart, FrontendInput, InBucket, ReplyPiece, ShardReply, ShardRequest,
};
use chronik_model::batch::{BatchBuilder, BatchSpec, batches};
use chronik_model::{ErrorCode, Offset};
use chronik_protocol::ApiKey;
use chronik_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use chronik_protocol::messages::{FetchRequest, FetchResponse};

use super::replicated::{frame, frontend, step};
use super::{CLIENTS, name, read_reply};
use crate::FrontendOutput;

/// A read of `count` batches, two in each piece. The log has a letter for each offset: `r` is a batch with a record,
/// `-` one without, and `?` one that the bucket never delivers.
fn read(log: &str, from: Offset, count: usize) -> FetchedPart {
    let batch = |(offset, letter)| {
        let base_offset = Offset(offset);
        let mut builder = BatchBuilder::new(BatchSpec {
            base_offset,
            ..BatchSpec::default()
        });
        match letter {
            'r' => builder.append(0, Some(b"k"), None, &[]).unwrap(),
            _ => builder.extend_to(base_offset).unwrap(),
        }
        builder.finish().unwrap()
    };
    let wanted = (0..).zip(log.chars()).filter(|it| it.0 >= from.0);
    let loaded = wanted.take(count).take_while(|it| it.1 != '?');
    let found = Vec::from_iter(loaded.map(batch));
    let pieces = found
        .chunks(2)
        .map(|it| ReplyPiece::Memory(it.concat().into()));
    FetchedPart {
        high_watermark: Offset(log.len().try_into().unwrap()),
        bucket: match found.is_empty() {
            true => InBucket::Loading,
            false => InBucket::No,
        },
        records: pieces.collect(),
        bytes: found.iter().map(Vec::len).sum(),
        ..FetchedPart::empty(0, ErrorCode::None)
    }
}

/// The offsets of the batches that a Fetch from 0 gets, if each read takes `count` of them.
fn fetched(version: i16, log: &str, count: usize) -> Vec<i64> {
    let topic = FetchTopic::default()
        .with_topic(name("alone"))
        .with_partitions(vec![FetchPartition::default()]);
    let request = FetchRequest::default().with_topics(vec![topic]);
    let (mut frontend, mut input) = (frontend(CLIENTS), frame(ApiKey::Fetch, version, &request));
    for now_ms in 0..1_000 {
        input = match step(&mut frontend, now_ms, input).pop() {
            Some(FrontendOutput::Shard(_, ShardRequest::Fetch(fetch))) => {
                let (ticket, parts) = (fetch.ticket, vec![read(log, fetch.parts[0].offset, count)]);
                FrontendInput::Shard(vec![ShardReply::Fetched { ticket, parts }])
            }
            Some(FrontendOutput::Send(_, pieces)) => {
                let reply: FetchResponse =
                    read_reply(&pieces.joined().unwrap(), ApiKey::Fetch, version);
                let found = batches(reply.responses[0].partitions[0].records.as_ref().unwrap());
                return Vec::from_iter(found.map(|it| it.unwrap().header().base_offset().0));
            }
            _ => FrontendInput::Tick,
        };
    }
    panic!("there is no response")
}

#[test]
fn an_old_consumer_gets_an_empty_batch_only_at_the_end_of_a_response() {
    assert_eq!(fetched(11, "-rr---r--", 9), [1, 2, 6, 8]);
    assert_eq!(fetched(12, "-rr---r--", 9), Vec::from_iter(0..9));
}

#[test]
fn its_fetch_reads_on_until_it_finds_records_or_the_log_ends() {
    assert_eq!(fetched(4, "-----rr", 1), [5]);
    assert_eq!(fetched(4, "-----rr", 4), [5, 6]);
    assert_eq!(fetched(4, "-----", 2), [4]);
}

#[test]
fn a_fetch_that_gives_up_tells_how_far_it_came() {
    assert_eq!(fetched(4, &"-".repeat(100), 1), [32]);
    assert_eq!(fetched(4, "---?", 2), [2]);
}
