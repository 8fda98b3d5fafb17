//! The registry's topic for code that blocks, in a script that may not.
//!
//! A call without an answer sends its request and fails. When the reply is there, the script runs the same code again from
//! the same state, and the calls get the replies in their order.

use bytes::Bytes;
use chronik_model::batch::batches;
use chronik_model::{ErrorCode, Offset};
use chronik_protocol::ApiKey;
use chronik_protocol::own::OwnRequest;
use chronik_protocol::own::registry::{
    Append, DEFAULT_TOPIC, End, EndAnswer, Field, RegistryRequest,
};
use chronik_registry::{Appended, Log, Read};

use crate::actor::Link;
use crate::client::api::Request;
use crate::client::catalog::Partition;
use crate::client::connection::Ticket;
use crate::client::requests;
use crate::client::script::Client;

/// What the blocking code is given.
#[derive(Debug)]
pub(super) struct Topic<'a> {
    client: &'a mut Client,
    link: Link,
    segment_bytes: u64,
    /// The requests of all runs so far.
    sent: &'a mut Vec<Ticket>,
    /// The calls of this run.
    calls: usize,
    /// What the leader has told in this run.
    end: Offset,
}

/// Runs `act` again and again, until it has the replies to all its calls.
pub(super) async fn run<T>(
    client: &mut Client,
    segment_bytes: u64,
    act: impl Fn(&mut Topic<'_>) -> T,
) -> T {
    let mut sent = Vec::new();
    loop {
        let Some(link) = client.reconnect().await else {
            continue;
        };
        let result = act(&mut Topic {
            client,
            link,
            segment_bytes,
            sent: &mut sent,
            calls: 0,
            end: Offset::ZERO,
        });
        match sent.last().filter(|it| !it.is_over()) {
            Some(ticket) => client.await_end(ticket).await,
            None => return result,
        }
    }
}

impl Topic<'_> {
    fn call<Q: Request>(&mut self, version: i16, request: &Q) -> Result<Q::Reply, String> {
        if self.calls == self.sent.len() {
            let call = self.client.here().version(version);
            let ticket = self.client.send_on(self.link, &call, request);
            self.sent.push(ticket);
        }
        self.calls += 1;
        let reply = self.client.read(&self.sent[self.calls - 1]);
        reply.ok_or_else(|| "there is no reply".to_owned())
    }

    fn fetch(&mut self, from: Offset) -> Result<Bytes, String> {
        let request = requests::fetch(Partition::named(DEFAULT_TOPIC, 0), from.0, 1 << 20);
        let found =
            requests::fetched(self.call(12, &request)?).ok_or("no partition is answered")?;
        match found.error_code {
            0 => Ok(found.records.unwrap_or_default()),
            code => Err(format!("Fetch gets error {code}")),
        }
    }

    fn ask(&mut self, request: &RegistryRequest) -> Result<EndAnswer, String> {
        let request = OwnRequest::<{ ApiKey::Registry.code() }>(request.encode());
        let answer = self.call(0, &request)?;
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
        let topic = requests::new_topic(DEFAULT_TOPIC, 1, &settings);
        let answer = self.call(7, &requests::create_topics(vec![topic], 2_000))?;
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
