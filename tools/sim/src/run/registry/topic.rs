//! The registry's topic for code that blocks, in an actor that may not.
//!
//! A call without an answer sends its request and fails. When the reply is there, the actor runs the same code again from
//! the same state, and the calls get the replies in their order.

use std::slice::Iter;

use bytes::Bytes;
use chronik_model::batch::batches;
use chronik_model::{ErrorCode, Mono, Offset};
use chronik_protocol::ApiKey;
use chronik_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use chronik_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use chronik_protocol::messages::{
    CreateTopicsRequest, CreateTopicsResponse, Decodable, Encodable, FetchRequest, FetchResponse,
    StrBytes, TopicName,
};
use chronik_protocol::own::registry::{
    Append, DEFAULT_TOPIC, End, EndAnswer, Field, RegistryRequest,
};
use chronik_protocol::own::{OwnRequest, OwnResponse};
use chronik_registry::{Appended, Log, Read};

use crate::actor::ActorOutputs;
use crate::client::connection::{Connection, Reply};

/// One run of the blocking code.
#[derive(Debug)]
pub(super) struct Topic<'a> {
    /// `None` where the connection has ended.
    pub(super) replies: Iter<'a, Option<Reply<()>>>,
    pub(super) connection: &'a mut Connection<()>,
    pub(super) out: &'a mut ActorOutputs,
    pub(super) now: Mono,
    pub(super) segment_bytes: u64,
    /// What the leader has told in this run.
    pub(super) end: Offset,
}

impl Topic<'_> {
    fn call<A: Decodable>(
        &mut self,
        api: (ApiKey, i16),
        request: &impl Encodable,
    ) -> Result<A, String> {
        let Some(reply) = self.replies.next() else {
            self.connection.send(self.now, api, request, (), self.out);
            return Err("the request is on its way".to_owned());
        };
        reply.as_ref().ok_or("the connection has ended")?.decode()
    }

    fn fetch(&mut self, from: Offset) -> Result<Bytes, String> {
        let partition = FetchPartition::default()
            .with_fetch_offset(from.0)
            .with_partition_max_bytes(FETCH_BYTES);
        let topic = FetchTopic::default()
            .with_topic(NAME)
            .with_partitions(vec![partition]);
        let request = FetchRequest::default()
            .with_max_bytes(FETCH_BYTES)
            .with_topics(vec![topic]);
        let answer: FetchResponse = self.call((ApiKey::Fetch, 12), &request)?;
        let mut partitions = answer.responses.into_iter().flat_map(|it| it.partitions);
        let found = partitions.next().ok_or("no partition is answered")?;
        match found.error_code {
            0 => Ok(found.records.unwrap_or_default()),
            code => Err(format!("Fetch gets error {code}")),
        }
    }

    fn ask(&mut self, request: &RegistryRequest) -> Result<EndAnswer, String> {
        let request = OwnRequest::<{ ApiKey::Registry.code() }>(request.encode());
        let answer: OwnResponse = self.call((ApiKey::Registry, 0), &request)?;
        Ok(EndAnswer::decode(&answer.0).expect("a broker's answer is well formed"))
    }
}

impl Log for Topic<'_> {
    fn end(&mut self) -> Result<Option<End>, String> {
        match self.ask(&RegistryRequest::End)? {
            Ok(end) => {
                self.end = end.offset;
                Ok(Some(end))
            }
            Err(ErrorCode::UnknownTopicOrPartition) => Ok(None),
            Err(code) => Err(code.name().to_owned()),
        }
    }

    /// It reads up to the end at once. Otherwise each reply would have all earlier records replayed again.
    fn read(&mut self, mut from: Offset) -> Result<Read, String> {
        let mut read = Vec::new();
        loop {
            let more = self.fetch(from)?;
            read.extend_from_slice(&more);
            let last = batches(&more).map_while(Result::ok).last();
            match last.map(|it| it.header().next_offset()) {
                Some(next) if next < self.end => from = next,
                Some(_) | None => return Ok(Read::Batches(read.into())),
            }
        }
    }

    fn obstacle(&mut self) -> Result<Option<String>, String> {
        Ok(None)
    }

    /// With the server's settings, but small segments.
    fn create(&mut self) -> Result<(), String> {
        let settings = [
            ("cleanup.policy", "compact".to_owned()),
            ("flush.messages", "1".to_owned()),
            ("segment.bytes", self.segment_bytes.to_string()),
        ];
        let settings = settings.map(|(key, value)| {
            let setting = CreatableTopicConfig::default().with_name(key.into());
            setting.with_value(Some(value.into()))
        });
        let topic = CreatableTopic::default()
            .with_name(NAME)
            .with_num_partitions(1)
            .with_replication_factor(-1)
            .with_configs(settings.into());
        let request = CreateTopicsRequest::default().with_topics(vec![topic]);
        let request = request.with_timeout_ms(2_000);
        let answer: CreateTopicsResponse = self.call((ApiKey::CreateTopics, 7), &request)?;
        let code = answer.topics.first().map(|it| it.error_code);
        match code.and_then(ErrorCode::from_code) {
            Some(ErrorCode::None | ErrorCode::TopicAlreadyExists) => Ok(()),
            other => Err(format!("CreateTopics gets {other:?}")),
        }
    }

    fn append(&mut self, at: End, batch: Bytes) -> Result<Appended, String> {
        match self.ask(&RegistryRequest::Append(Append { at, batch }))? {
            Ok(_) => Ok(Appended::Yes),
            Err(ErrorCode::OffsetOutOfRange) => Ok(Appended::TooLate),
            Err(code) => Err(code.name().to_owned()),
        }
    }
}

const NAME: TopicName = TopicName(StrBytes::from_static_str(DEFAULT_TOPIC));
const FETCH_BYTES: i32 = 1 << 20;
