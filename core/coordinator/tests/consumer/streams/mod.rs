//! Streams groups, as the threads of an application see them.

mod cuts;
mod lives;
mod random;
mod tasks;

use chronik_coordinator::{
    GroupConfig, GroupRequest, GroupResponse, StreamsHeartbeat, StreamsRequest, StreamsResponse,
};
use chronik_model::ErrorCode;
use chronik_model::streams::{
    CopartitionGroup, DescribedGroup, Endpoint, Heartbeat, HeartbeatReply, InternalTopic, Numbered,
    Roles, Status, Subtopology, Topology,
};

use crate::harness::World;

/// Its group assigns at once. The source `in` and the changelog `log` have so many partitions.
fn world(partitions: i32, standbys: i32) -> World {
    let mut config = GroupConfig::default();
    config.streams.initial_rebalance_delay_ms = 0;
    config.streams.times.assignment_interval_ms = 0;
    config.streams.standby_replicas = standbys;
    World::with_config(&[("in", partitions), ("log", partitions)], config)
}

fn topology() -> Topology {
    let changelog = InternalTopic {
        name: "log".to_owned(),
        partitions: 0,
        replication_factor: 3,
        configs: vec![("k".to_owned(), "v".to_owned())],
    };
    let part = Subtopology {
        id: "0".to_owned(),
        sources: vec!["in".to_owned()],
        changelogs: vec![changelog],
        copartition_groups: vec![CopartitionGroup {
            sources: vec![0],
            ..CopartitionGroup::default()
        }],
        ..Subtopology::default()
    };
    Topology {
        epoch: 0,
        subtopologies: vec![part],
    }
}

/// A member of the group `g` that runs its assignment as soon as it hears of it.
#[derive(Debug, Clone, Default)]
struct Thread {
    id: String,
    process: String,
    instance: Option<String>,
    epoch: i32,
    tasks: Roles,
}

impl Thread {
    fn new(id: &str, process: &str) -> Self {
        Self {
            id: id.to_owned(),
            process: process.to_owned(),
            ..Self::default()
        }
    }

    fn joined(world: &mut World, id: &str, process: &str) -> Self {
        let mut thread = Self::new(id, process);
        thread.beat(world);
        thread
    }

    /// Its next heartbeat, which joins at epoch 0.
    fn says(&self) -> Heartbeat {
        let joins = self.epoch == 0;
        Heartbeat {
            group_id: "g".to_owned(),
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            instance_id: self.instance.clone(),
            rebalance_timeout_ms: if joins { 30_000 } else { -1 },
            topology: joins.then(topology),
            active: Some(self.tasks.active.clone()),
            standby: Some(self.tasks.standby.clone()),
            warmup: Some(Vec::new()),
            process_id: joins.then(|| self.process.clone()),
            endpoint: joins.then(|| Endpoint {
                host: self.process.clone(),
                port: 40_000,
            }),
            ..Heartbeat::default()
        }
    }

    fn leaves(&self, member_epoch: i32) -> Heartbeat {
        Heartbeat {
            member_epoch,
            topology: None,
            ..self.says()
        }
    }

    fn beat(&mut self, world: &mut World) -> HeartbeatReply {
        let reply = ok(world, self.says());
        self.hear(&reply);
        reply
    }

    fn hear(&mut self, reply: &HeartbeatReply) {
        self.epoch = reply.member_epoch;
        self.tasks = reply.tasks.as_ref().unwrap_or(&self.tasks).clone();
    }

    /// The partitions of its active and of its standby tasks.
    fn runs(&self) -> (Vec<i32>, Vec<i32>) {
        let partitions = |list: &Numbered| list.iter().flat_map(|it| it.1.clone()).collect();
        (
            partitions(&self.tasks.active),
            partitions(&self.tasks.standby),
        )
    }
}

fn ask(world: &mut World, request: StreamsRequest) -> StreamsResponse {
    match world.ask(GroupRequest::Streams(request)) {
        GroupResponse::Streams(response) => response,
        other => panic!("{other:?}"),
    }
}

fn send(world: &mut World, said: Heartbeat) -> StreamsResponse {
    let (client_id, client_host) = ("client".to_owned(), "/127.0.0.1".to_owned());
    let beat = StreamsHeartbeat {
        said,
        client_id,
        client_host,
    };
    ask(world, StreamsRequest::Heartbeat(Box::new(beat)))
}

fn ok(world: &mut World, said: Heartbeat) -> HeartbeatReply {
    match send(world, said) {
        StreamsResponse::Heartbeat(reply, _) => *reply,
        other => panic!("{other:?}"),
    }
}

fn error(world: &mut World, said: Heartbeat) -> ErrorCode {
    let records = world.log.len();
    let response = send(world, said);
    assert_eq!(world.log.len(), records, "what is refused leaves no trace");
    match response {
        StreamsResponse::Refused(code, _) => code,
        other => panic!("{other:?}"),
    }
}

fn statuses(reply: &HeartbeatReply) -> Vec<Status> {
    reply.statuses.iter().map(|it| it.0).collect()
}

fn describe(world: &mut World) -> DescribedGroup {
    match ask(world, StreamsRequest::Describe("g".to_owned())) {
        StreamsResponse::Described(group) => *group,
        other => panic!("{other:?}"),
    }
}

/// A new coordinator loads the log, and describes the group as before.
fn fail_over(world: &mut World) {
    let before = describe(world);
    world.restart();
    assert_eq!(describe(world), before);
}

/// All send heartbeats until the group is stable.
fn settle(world: &mut World, threads: &mut [&mut Thread]) {
    for _ in 0..4 {
        for thread in threads.iter_mut() {
            thread.beat(world);
        }
    }
    assert_eq!(describe(world).state, "Stable");
}
