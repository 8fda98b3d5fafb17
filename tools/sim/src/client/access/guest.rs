//! Somebody who logs in with any password, and then uses a partition of the other clients. It ignores the delays of quotas.
//!
//! Its batches are in the history like all others, so every promise about records holds for them.

use chronik_model::compression::Codec;
use chronik_model::rights::Operation::{self, Describe, Read, Write};
use chronik_model::{ErrorCode, Mono};
use chronik_protocol::ApiKey;
use chronik_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use chronik_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use chronik_protocol::messages::{
    self, Decodable, Encodable, FetchRequest, FetchResponse, ListOffsetsResponse, MetadataResponse,
    ProduceRequest, ProduceResponse,
};

use super::login::{prove, shake_hands};
use crate::actor::{ActorOutputs, BrokerId};
use crate::client::catalog::{Catalog, Spot};
use crate::client::consumer::EARLIEST;
use crate::client::dice::MS;
use crate::client::offsets::{list_request, listed};
use crate::client::script::{Api, Call, Client, Failure, Target};
use crate::client::values::BatchStyle;
use crate::clock::WALL_START_MS;
use crate::history::{AccessFact, Asked, End, Fact, Flow, OpId, Password, Usage, User, Value};

/// A client that logs in with any password, and ignores the delays of quotas.
#[derive(Debug)]
pub(super) struct Guest {
    client: Client,
    catalog: Catalog,
    /// Counts its connections.
    connections: u32,
    /// Counts its values. A batch has the number of its last one.
    values: u64,
    /// How long a reply may take beside a delay, in ns.
    timeout: u64,
}

/// One connection.
#[derive(Debug, Clone, Copy)]
struct Visit {
    user: User,
    broker: BrokerId,
    /// Its topic among those of the run.
    plan: usize,
}

impl Guest {
    pub(super) const fn new(client: Client, catalog: Catalog) -> Self {
        Self {
            timeout: client.timeout,
            client,
            catalog,
            connections: 0,
            values: 0,
        }
    }

    pub(super) async fn run(mut self) {
        while self.client.may_begin() {
            let plan = self.client.dice.pick(&PLANS);
            let spot = self.catalog.spots(plan).next();
            let leader = spot.and_then(|spot| self.catalog.leader(&spot));
            let leader = leader.filter(|_| self.client.dice.chance(80));
            let visit = Visit {
                user: self.client.dice.pick(&User::ALL),
                broker: leader.unwrap_or_else(|| self.client.any_broker()),
                plan,
            };
            self.connections += 1;
            self.client.timeout = self.timeout;
            self.visit(visit).await;
            self.client.hang_up(visit.broker);
            // Now and then the next connection meets the debt of this one.
            if self.client.dice.chance(70) {
                self.client.think(3_000).await;
            }
        }
    }

    /// Ends with the first request that has no answer. The next one would open a connection without a login.
    async fn visit(&mut self, visit: Visit) -> Option<()> {
        if !self.log_in(visit).await? {
            return self.intrude(visit).await;
        }
        self.look_around(visit).await?;
        let spot = self.catalog.spots(visit.plan).next()?;
        let requests = self.client.dice.between(1, 8);
        if self.client.dice.chance(50) {
            for _ in 0..requests {
                self.produce(visit, spot).await?;
            }
        } else {
            let start = self.list(visit, spot).await?;
            for _ in 0..requests {
                self.fetch(visit, start).await?;
            }
        }
        Some(())
    }

    /// Whether it is logged in. Sometimes it does not try, or stops half way.
    async fn log_in(&mut self, visit: Visit) -> Option<bool> {
        let (client, Visit { user, broker, .. }) = (&mut self.client, visit);
        if client.dice.chance(4) {
            return Some(false);
        }
        shake_hands(client, broker, user).await?;
        if client.dice.chance(4) {
            return Some(false);
        }
        let password = Password(client.dice.pick(&[0, 0, 0, 0, 0, 1, 1]));
        let at = client.now();
        let is_admitted = match prove(client, broker, user, password).await {
            Ok(()) => true,
            Err(Failure::Refused(_)) => false,
            Err(Failure::Unknown) => return None,
        };
        self.tell(AccessFact::Login {
            asked: visit.asked(at),
            password,
            is_admitted,
        });
        Some(is_admitted)
    }

    /// A client without a login would be a super user.
    async fn intrude(&mut self, visit: Visit) -> Option<()> {
        let request = self.catalog.question();
        let call = visit.call(METADATA, &request);
        let ticket = self.client.send(&call).await?;
        let answer = self.client.receive(&call, ticket, |_: &MetadataResponse| 0);
        let is_served = answer.await.is_ok();
        self.tell(AccessFact::Intruded { is_served });
        Some(())
    }

    async fn look_around(&mut self, visit: Visit) -> Option<()> {
        let request = self.catalog.question();
        let response: MetadataResponse = self.ask(visit, METADATA, &request).await?;
        let mut out = ActorOutputs::default();
        self.catalog.learn(&response, &mut out);
        for fact in out.facts {
            self.client.note(fact);
        }
        let name = Some(self.catalog.name(visit.plan));
        let topic = response.topics.iter().find(|it| it.name == name)?;
        self.judged(visit, Describe, topic.error_code);
        Some(())
    }

    /// The log start, or 0 if the broker does not tell it.
    async fn list(&mut self, visit: Visit, spot: Spot) -> Option<i64> {
        let request = list_request(EARLIEST, &[spot], &self.catalog);
        let api = self.client.api(ApiKey::ListOffsets, 1, 9);
        let response: ListOffsetsResponse = self.ask(visit, api, &request).await?;
        let (code, start) = listed(&response).pop()?;
        self.judged(visit, Describe, code);
        Some(start.max(0))
    }

    /// Names the topic by its id: Metadata may be refused, and the name may have gone to another topic.
    async fn produce(&mut self, visit: Visit, Spot { place, .. }: Spot) -> Option<()> {
        let (actor, first) = (self.client.id, self.values + 1);
        self.values += self.client.dice.between(1, STYLE.records);
        let values = (first..=self.values).map(|number| Value { actor, number });
        let values: Vec<Value> = values.collect();
        let wall_ms = WALL_START_MS + i64::try_from(self.client.now().0 / MS).unwrap_or(0);
        let (batch, keys) = STYLE.write(&values, (wall_ms, None), true, &mut self.client.dice);
        let (op, bytes) = (OpId(self.values), batch.len());
        let partition = PartitionProduceData::default()
            .with_index(place.partition)
            .with_records(Some(batch));
        let topic = TopicProduceData::default()
            .with_topic_id(messages::uuid(place.topic))
            .with_partition_data(vec![partition]);
        let request = ProduceRequest::default()
            .with_acks(-1)
            .with_timeout_ms(30_000)
            .with_topic_data(vec![topic]);
        self.client.note(Fact::Sent {
            op,
            place,
            values,
            keys,
            acks: -1,
            sequence: None,
        });
        let response: Option<ProduceResponse> = self.ask(visit, PRODUCE, &request).await;
        let mut topics = response.iter().flat_map(|it| &it.responses);
        let part = topics.find_map(|topic| topic.partition_responses.first());
        let end = match part.map(|part| (part.error_code, part.base_offset)) {
            Some((0, base)) => End::Done(base),
            Some((FORBIDDEN, _)) => End::Refused(FORBIDDEN),
            Some(_) | None => End::Unknown,
        };
        self.client.note(Fact::SendEnded { op, end });
        self.judged(visit, Write, part?.error_code);
        // A batch counts whether or not it is stored.
        self.used(visit, Flow::Produce, bytes, response?.throttle_time_ms)
    }

    async fn fetch(&mut self, visit: Visit, offset: i64) -> Option<()> {
        let partition = FetchPartition::default()
            .with_fetch_offset(offset)
            .with_partition_max_bytes(1_500);
        let topic = FetchTopic::default()
            .with_topic(self.catalog.name(visit.plan))
            .with_partitions(vec![partition]);
        let request = FetchRequest::default().with_topics(vec![topic]);
        let api = self.client.api(ApiKey::Fetch, 4, LAST_BY_NAME);
        let response: FetchResponse = self.ask(visit, api, &request).await?;
        let mut bytes = 0;
        for part in response.responses.iter().flat_map(|it| &it.partitions) {
            self.judged(visit, Read, part.error_code);
            bytes += part.records.as_deref().map_or(0, <[u8]>::len);
        }
        self.used(visit, Flow::Fetch, bytes, response.throttle_time_ms)
    }

    async fn ask<Q: Encodable, R: Decodable>(
        &mut self,
        visit: Visit,
        api: Api,
        request: &Q,
    ) -> Option<R> {
        let call = visit.call(api, request);
        self.client.ask(&call, |_: &R| 0).await.ok()
    }

    /// Other errors say nothing of rights: a forwarding node makes them up where a leader does not answer.
    fn judged(&self, visit: Visit, operation: Operation, code: i16) {
        if code == 0 || code == FORBIDDEN {
            self.tell(AccessFact::Judged {
                asked: visit.asked(self.client.asked),
                operation,
                topic: self.catalog.name(visit.plan).to_string(),
                is_allowed: code == 0,
            });
        }
    }

    /// `None` if the delay is too long to wait for the next answer.
    fn used(&mut self, visit: Visit, flow: Flow, bytes: usize, delay_ms: i32) -> Option<()> {
        let delay_ms = u64::from(delay_ms.unsigned_abs());
        self.tell(AccessFact::Used(Usage {
            asked: visit.asked(self.client.asked),
            connection: self.connections,
            flow,
            bytes: bytes as u64,
            delay_ms,
        }));
        self.client.timeout = self.timeout + delay_ms * MS;
        (delay_ms <= LONGEST_DELAY_MS).then_some(())
    }

    fn tell(&self, fact: AccessFact) {
        self.client.note(Fact::Access(fact));
    }
}

impl Visit {
    const fn asked(self, at: Mono) -> Asked {
        Asked {
            user: self.user,
            broker: self.broker,
            at,
        }
    }

    const fn call<Q>(self, api: Api, request: &Q) -> Call<'_, Q> {
        Call {
            target: Target::Broker(self.broker),
            api,
            request,
            refusals: &[],
        }
    }
}

/// Every run has the topics `lasting-0` and `lasting-1`, in these places.
const PLANS: [usize; 2] = [0, 1];
const STYLE: BatchStyle = BatchStyle {
    codec: Codec::None,
    records: 6,
    value_bytes: 200,
    headers_percent: 0,
    keys_percent: 100,
};
const LONGEST_DELAY_MS: u64 = 400;
const FORBIDDEN: i16 = ErrorCode::TopicAuthorizationFailed.code();
const METADATA: Api = (ApiKey::Metadata, 12);
const PRODUCE: Api = (ApiKey::Produce, 13);
/// The last version of Fetch with the names of topics.
const LAST_BY_NAME: i16 = 12;
