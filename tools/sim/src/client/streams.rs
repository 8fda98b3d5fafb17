//! The threads of one Kafka Streams application. They run no records: they only tell which tasks they take for theirs.

use chronik_model::streams::{
    Endpoint, Heartbeat, HeartbeatReply, InternalTopic, Roles, Subtopology, Topology,
};
use chronik_model::{ErrorCode, Mono};
use chronik_protocol::ApiKey;
use chronik_protocol::own::OwnRequest;
use chronik_protocol::streams::{HeartbeatResponse, decode, encode};

use super::group::group_name;
use super::script::{Call, Client, Failure};
use crate::history::{Fact, Running};

/// `group.streams.session.timeout.ms`.
pub(crate) const SESSION_MS: i64 = 3_000;

/// A thread of that process. Its application reads `source`, and counts in a second subtopology.
pub(crate) async fn run(client: &mut Client, process: u64, source: &'static str) {
    let instance = client.dice.chance(30).then(|| client.dice.id());
    let mut thread = Thread {
        process,
        source,
        instance,
        id: client.dice.id(),
        epoch: 0,
        tasks: Roles::default(),
        target: Roles::default(),
        is_reconciled: true,
        must_report: true,
    };
    client.pause(0, 1_000).await;
    while client.may_begin() {
        thread.turn(client).await;
    }
}

struct Thread {
    process: u64,
    source: &'static str,
    instance: Option<String>,
    id: String,
    /// 0 while it has to join.
    epoch: i32,
    /// What it runs.
    tasks: Roles,
    /// What it was told last.
    target: Roles,
    /// Whether it has acted on that. A new target needs a report even if it equals what the thread runs.
    is_reconciled: bool,
    /// As in Kafka Streams, it reports its tasks only after a new target or a failure.
    must_report: bool,
}

impl Thread {
    async fn turn(&mut self, client: &mut Client) {
        if client.dice.chance(4) {
            return self.restart(client).await;
        }
        match self.beat(client, self.epoch).await {
            Ok(reply) => {
                self.epoch = reply.member_epoch;
                if let Some(target) = reply.tasks.filter(|it| *it != self.target) {
                    (self.target, self.is_reconciled) = (target, false);
                }
                // Sometimes it needs longer than a heartbeat to close its tasks.
                self.must_report = !self.is_reconciled && client.dice.chance(80);
                if self.must_report {
                    (self.tasks, self.is_reconciled) = (self.target.clone(), true);
                }
                // The coordinator's clock may be a little faster.
                self.tell(client, client.asked.plus_ms(SESSION_MS * 95 / 100));
                let interval_ms = u64::from(reply.heartbeat_interval_ms.unsigned_abs());
                let most_ms = if self.must_report { 20 } else { interval_ms };
                client.pause(most_ms / 2, most_ms).await;
            }
            Err(Failure::Refused(_)) => {
                self.drop_tasks(client);
                client.pause(100, 1_000).await;
            }
            Err(Failure::Unknown) => {
                self.must_report = true;
                client.pause(50, 300).await;
            }
        }
    }

    /// Leaves, or ends without a word, and comes back under a new id.
    async fn restart(&mut self, client: &mut Client) {
        self.drop_tasks(client);
        if client.dice.chance(70) {
            let epoch = if self.instance.is_some() {
                LEAVING_FOR_A_WHILE
            } else {
                LEAVING
            };
            let _outcome = self.beat(client, epoch).await;
        }
        client.hang_up();
        self.id = client.dice.id();
        client.pause(10, 2_000).await;
    }

    fn drop_tasks(&mut self, client: &Client) {
        (self.epoch, self.tasks, self.target, self.must_report) =
            (0, Roles::default(), Roles::default(), true);
        self.tell(client, client.now());
    }

    fn tell(&self, client: &Client, until: Mono) {
        let names = |list: &[(String, Vec<i32>)]| {
            let tasks = list
                .iter()
                .flat_map(|(id, it)| it.iter().map(move |index| format!("{id}_{index}")));
            tasks.collect()
        };
        client.note(Fact::Streams(Box::new(Running {
            process: self.process,
            active: names(&self.tasks.active),
            standby: names(&self.tasks.standby),
            until,
        })));
    }

    async fn beat(
        &self,
        client: &mut Client,
        member_epoch: i32,
    ) -> Result<HeartbeatReply, Failure> {
        let joins = member_epoch == 0;
        let process_id = format!("process-{}", self.process);
        let said = Heartbeat {
            group_id: group_name(GROUP).to_string(),
            member_id: self.id.clone(),
            member_epoch,
            instance_id: self.instance.clone(),
            rebalance_timeout_ms: if joins { REBALANCE_MS } else { -1 },
            topology: joins.then(|| topology(self.source)),
            active: self.must_report.then(|| self.tasks.active.clone()),
            standby: self.must_report.then(|| self.tasks.standby.clone()),
            warmup: self.must_report.then(Vec::new),
            endpoint: joins.then(|| Endpoint {
                host: process_id.clone(),
                port: 1,
            }),
            process_id: joins.then_some(process_id),
            ..Heartbeat::default()
        };
        let call = Call::group(GROUP).version(0).refusals(&REFUSALS);
        let request =
            OwnRequest::<{ ApiKey::StreamsGroupHeartbeat.code() }>(encode(&said).freeze());
        let body = client.ask(&call, &request).await?;
        let reply: HeartbeatResponse = decode(&body.0).expect("a broker has written it");
        reply.into_answer().map_err(|it| Failure::Refused(it.0))
    }
}

/// The brokers create both internal topics. A source that grows brings more tasks without state.
fn topology(source: &str) -> Topology {
    let internal = |name: &str, partitions| InternalTopic {
        name: name.to_owned(),
        partitions,
        ..InternalTopic::default()
    };
    let reading = Subtopology {
        id: "0".to_owned(),
        sources: vec![source.to_owned()],
        repartition_sinks: vec![REPARTITION.to_owned()],
        ..Subtopology::default()
    };
    let counting = Subtopology {
        id: "1".to_owned(),
        repartition_sources: vec![internal(REPARTITION, 2)],
        changelogs: vec![internal("streams-changelog", 0)],
        ..Subtopology::default()
    };
    Topology {
        epoch: 0,
        subtopologies: vec![reading, counting],
    }
}

/// Other clients' groups have smaller numbers.
const GROUP: u16 = 4_000;
const REPARTITION: &str = "streams-repartition";
const LEAVING: i32 = -1;
const LEAVING_FOR_A_WHILE: i32 = -2;
/// Longer than a session: a thread that does not hear what to give up has lost all its tasks before they go to others.
const REBALANCE_MS: i32 = 8_000;
const REFUSALS: [ErrorCode; 6] = [
    ErrorCode::UnknownMemberId,
    ErrorCode::FencedMemberEpoch,
    ErrorCode::UnreleasedInstanceId,
    ErrorCode::FencedInstanceId,
    ErrorCode::GroupIdNotFound,
    ErrorCode::UnsupportedVersion,
];
