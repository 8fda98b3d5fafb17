//! Somebody who logs in with any password, and then uses a partition of the other clients. It ignores the delays of quotas.
//!
//! Its batches are in the history like all others, so every promise about records holds for them.

use chronik_model::compression::Codec;
use chronik_model::rights::Operation::{self, Describe, Read, Write};
use chronik_model::{ErrorCode, Mono};

use super::login::{prove, shake_hands};
use crate::actor::BrokerId;
use crate::client::catalog::Partition;
use crate::client::requests::{self, EARLIEST, FIRST_BY_ID};
use crate::client::script::{Client, Failure};
use crate::client::topics::LASTING;
use crate::client::values::BatchStyle;
use crate::history::{
    AccessFact, Asked, End, Fact, Flow, JobSettings, OpId, Password, Usage, User, Value,
};

/// Its listener has to ask for a login.
pub(crate) async fn run(client: &mut Client) {
    let guest = Guest {
        timeout_ms: client.timeout_ms,
        client,
        connections: 0,
        values: 0,
    };
    guest.run().await;
}

#[derive(Debug)]
struct Guest<'a> {
    client: &'a mut Client,
    /// Counts its connections.
    connections: u32,
    /// Counts its values. A batch has the number of its last one.
    values: u64,
    /// How long a reply may take beside a delay.
    timeout_ms: u64,
}

/// One connection.
#[derive(Debug, Clone, Copy)]
struct Visit {
    user: User,
    broker: BrokerId,
    topic: &'static str,
}

impl Guest<'_> {
    async fn run(mut self) {
        while self.client.may_begin() {
            let topic = self.client.dice.pick(&LASTING[..2]);
            let first = self.client.catalog().by_name(topic, 0);
            let leader = first.and_then(|it| self.client.catalog().leader(it));
            let leader = leader.filter(|_| self.client.dice.chance(80));
            let visit = Visit {
                user: self.client.dice.pick(&User::ALL),
                broker: leader.unwrap_or_else(|| self.client.any_broker()),
                topic,
            };
            self.connections += 1;
            (self.client.broker, self.client.timeout_ms) = (visit.broker, self.timeout_ms);
            self.visit(visit).await;
            self.client.hang_up();
            // Now and then the next connection meets the debt of this one.
            if self.client.dice.chance(70) {
                self.client.think(3_000).await;
            }
        }
    }

    /// Ends with the first request that has no answer. The next one would open a connection without a login.
    async fn visit(&mut self, visit: Visit) -> Option<()> {
        if !self.log_in(visit).await? {
            return self.intrude().await;
        }
        self.look_around(visit).await?;
        let first = self.client.catalog().by_name(visit.topic, 0)?;
        let requests = self.client.dice.between(1, 8);
        if self.client.dice.chance(50) {
            for _ in 0..requests {
                self.produce(visit, first).await?;
            }
        } else {
            let start = self.list(visit, first).await?;
            for _ in 0..requests {
                self.fetch(visit, first, start).await?;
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
    async fn intrude(&mut self) -> Option<()> {
        let link = self.client.connect(&self.client.here()).await?;
        self.client.count_operation();
        let is_served = self.client.refresh_on(link).await.is_some();
        self.tell(AccessFact::Intruded { is_served });
        Some(())
    }

    async fn look_around(&mut self, visit: Visit) -> Option<()> {
        let link = self.client.connect(&self.client.here()).await?;
        self.client.count_operation();
        let response = self.client.refresh_on(link).await?;
        let name = Some(requests::topic_name(visit.topic));
        let topic = response.topics.iter().find(|it| it.name == name)?;
        self.judged(visit, Describe, topic.error_code);
        Some(())
    }

    /// The log start, or 0 if the broker does not tell it.
    async fn list(&mut self, visit: Visit, partition: Partition) -> Option<i64> {
        let request = requests::list_offsets(&[partition], EARLIEST);
        let call = self.client.here().versions(1, 9);
        let (code, start) =
            requests::listed(&self.client.exchange(&call, &request).await?).pop()?;
        self.judged(visit, Describe, code);
        Some(start.max(0))
    }

    /// Names the topic by its id: Metadata may be refused, and the name may have gone to another topic.
    async fn produce(&mut self, visit: Visit, partition: Partition) -> Option<()> {
        let (actor, first) = (self.client.terms.id, self.values + 1);
        self.values += self.client.dice.between(1, STYLE.records);
        let values = (first..=self.values).map(|number| Value { actor, number });
        let values: Vec<Value> = values.collect();
        let wall_ms = self.client.wall_ms();
        let (batch, keys) = STYLE.write(&values, (wall_ms, None), true, &mut self.client.dice);
        let (op, bytes) = (OpId(self.values), batch.len());
        let request = requests::produce(vec![(partition, batch)], 30_000);
        self.client.note(Fact::Sent {
            op,
            place: partition.place(),
            values,
            keys,
            acks: -1,
            sequence: None,
        });
        let call = self.client.here().version(FIRST_BY_ID);
        let response = self.client.exchange(&call, &request).await;
        let part = response.iter().flat_map(requests::produced).next();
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

    async fn fetch(&mut self, visit: Visit, partition: Partition, offset: i64) -> Option<()> {
        let request = requests::fetch(partition, offset, 1_500);
        let call = self.client.here().versions(4, FIRST_BY_ID - 1);
        let response = self.client.exchange(&call, &request).await?;
        let mut bytes = 0;
        for part in response.responses.iter().flat_map(|it| &it.partitions) {
            self.judged(visit, Read, part.error_code);
            bytes += part.records.as_deref().map_or(0, <[u8]>::len);
        }
        self.used(visit, Flow::Fetch, bytes, response.throttle_time_ms)
    }

    /// Other errors say nothing of rights: a forwarding node makes them up where a leader does not answer.
    fn judged(&self, visit: Visit, operation: Operation, code: i16) {
        if code == 0 || code == FORBIDDEN {
            self.tell(AccessFact::Judged {
                asked: visit.asked(self.client.asked),
                operation,
                topic: visit.topic.to_owned(),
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
        self.client.timeout_ms = self.timeout_ms + delay_ms;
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
}

const STYLE: BatchStyle = BatchStyle {
    codec: Codec::None,
    records: 6,
    value_bytes: 200,
    headers_percent: 0,
    keys_percent: 100,
    jobs: JobSettings {
        delay_ms: None,
        is_ordered: false,
    },
};
const LONGEST_DELAY_MS: u64 = 400;
const FORBIDDEN: i16 = ErrorCode::TopicAuthorizationFailed.code();
