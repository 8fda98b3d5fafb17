//! A real controller with two brokers, which gives the tests of frontends and shards their views.

#![expect(clippy::unwrap_used, reason = "only tests use this crate")]

pub mod calls;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chronik_controller::{
    BrokerWish, Cause, Controller, ControllerConfig, ControllerInput, ControllerOutput,
    ControllerReply, ControllerRequest, ControllerSettings, CreateTopics, DeleteTopics, Endpoint,
    FailoverSettings, Heartbeat, IncarnationId, MetadataDelta, NewTopic, PartitionNews,
    PartitionReport, Recovered, RegisterBroker, RegistryValidator, SnapshotPolicy,
    controller_settings,
};
use chronik_messages::{ClusterView, Identity, ViewBuilder};
use chronik_model::{Level, NodeId, Now, TopicId, TopicPartition};

/// This life of every broker.
const INCARNATION: IncarnationId = IncarnationId([9; 16]);

/// Place of the listener that most requests come in on among those of a broker.
pub const CLIENTS: usize = 1;

/// What a broker registers, in the order of its listeners. Only broker 1 has the last one.
fn endpoints(id: u16, host: &str) -> Vec<Endpoint> {
    let endpoint = |listener: &str, port| Endpoint {
        listener: listener.to_owned(),
        host: host.to_owned(),
        port,
    };
    let mut all = vec![
        endpoint("INTERNAL", 8000 + id),
        endpoint("CLIENTS", 9000 + id),
    ];
    if id == 1 {
        all.push(endpoint("LONELY", 7001));
    }
    all
}

/// Brokers 1 and 2, of which 1 is this one and has the controller.
#[derive(Debug)]
#[expect(clippy::partial_pub_fields, reason = "tests read and change the view")]
pub struct Cluster {
    controller: Controller,
    views: ViewBuilder,
    /// The newest view of broker 1.
    pub view: Arc<ClusterView>,
    /// Who broker 1 is.
    pub identity: Identity,
    replies: BTreeMap<u64, ControllerReply>,
}

impl Cluster {
    /// Broker 1 is started with these settings. Brokers have no sessions.
    pub fn new(settings: &[(&str, &str)]) -> Self {
        Self::with(settings, ControllerSettings::default())
    }

    /// Brokers 1, 2 and 3 are in the racks a, b and c. Each leads one partition of the staged topic "t", in that order.
    pub fn staging() -> (Self, TopicId) {
        let mut cluster = Self::new(&[
            ("broker.rack", "a"),
            ("broker.session.timeout.ms", "5000"),
            ("chronik.staging.url", "s3://staging"),
            ("inter.broker.listener.name", "INTERNAL"),
        ]);
        cluster.register_in(Some("a"), 1, "one.test");
        cluster.register_in(Some("b"), 2, "two.test");
        cluster.register_in(Some("c"), 3, "three.test");
        let replicas: [&[i32]; 3] = [&[1, 2, 3], &[2, 3, 1], &[3, 1, 2]];
        let topic_id = cluster.create_on("t", &replicas, &[("chronik.staging.enable", "true")]);
        (cluster, topic_id)
    }

    /// It is at the oldest level, and gives out the producer ids that Kafka gives out until that is raised.
    pub fn counting_producer_ids_from_0() -> Self {
        let of_controller = ControllerSettings {
            producer_ids_jump_at: Level::NEWEST,
            ..ControllerSettings::default()
        };
        Self::with(
            &[("chronik.version.initial", &Level::OLDEST.to_string())],
            of_controller,
        )
    }

    fn with(settings: &[(&str, &str)], of_controller: ControllerSettings) -> Self {
        let node_id = NodeId(1);
        let pair = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        let settings = Arc::new(settings.iter().map(pair).collect());
        let initial_level = controller_settings(&settings).initial_level;
        let mut of_bucket = BTreeMap::clone(&settings);
        of_bucket.retain(|key, _| key.starts_with("remote.") || key.ends_with("staging.url"));
        let config = ControllerConfig {
            node_id,
            voters: vec![node_id],
            directory: None,
            cluster_id: "test-cluster".to_owned(),
            seed: 7,
            settings: ControllerSettings {
                num_partitions: 2,
                initial_level,
                ..of_controller
            },
            validator: Box::new(RegistryValidator::new(&of_bucket, usize::MAX)),
            snapshots: SnapshotPolicy::default(),
        };
        let mut out = Vec::new();
        let controller = Controller::open(config, Recovered::default(), &mut out).unwrap();
        let mut views = ViewBuilder::new(node_id, INCARNATION, settings);
        let view = views.build(Arc::clone(controller.image()), &MetadataDelta::default());
        let identity = Identity {
            node_id,
            cluster_id: "test-cluster".to_owned(),
            listeners: endpoints(1, "one.test"),
            rack: Some("left".to_owned()),
            nodes: 2,
        };
        let replies = BTreeMap::new();
        let mut cluster = Self {
            controller,
            views,
            view,
            identity,
            replies,
        };
        cluster.carry_out(out);
        cluster.register(1, "one.test");
        cluster.register(2, "two.test");
        cluster
    }

    /// Registers a broker, or moves it to another host.
    pub fn register(&mut self, id: u16, host: &str) {
        self.register_in(None, id, host);
    }

    fn register_in(&mut self, rack: Option<&str>, id: u16, host: &str) {
        self.send(ControllerRequest::RegisterBroker(RegisterBroker {
            node_id: NodeId(i32::from(id)),
            cluster_id: "test-cluster".to_owned(),
            incarnation: INCARNATION,
            endpoints: endpoints(id, host),
            rack: rack.map(str::to_owned),
            directory: None,
            stopped_epoch: None,
        }));
    }

    /// A topic with one partition led by each of `leaders`.
    pub fn create(&mut self, name: &str, leaders: &[i32], configs: &[(&str, &str)]) -> TopicId {
        let replicas: Vec<_> = leaders.iter().map(std::slice::from_ref).collect();
        self.create_on(name, &replicas, configs)
    }

    /// A topic with one partition on each list of `replicas`, led by the first.
    pub fn create_on(
        &mut self,
        name: &str,
        replicas: &[&[i32]],
        configs: &[(&str, &str)],
    ) -> TopicId {
        let assignments = (0..).map(chronik_model::PartitionIndex).zip(replicas);
        let assignments =
            assignments.map(|(index, ids)| (index, ids.iter().copied().map(NodeId).collect()));
        let config = |(key, value): &(&str, &str)| ((*key).to_owned(), Some((*value).to_owned()));
        let topic = NewTopic {
            name: name.to_owned(),
            partitions: -1,
            replication_factor: -1,
            assignments: assignments.collect(),
            configs: configs.iter().map(config).collect(),
        };
        let topics = vec![topic];
        self.send(ControllerRequest::CreateTopics(CreateTopics {
            topics,
            validate_only: false,
        }));
        self.view.image.topic_by_name(name).unwrap().id
    }

    /// Deletes a topic.
    pub fn delete(&mut self, topic_id: TopicId) {
        let topics = vec![chronik_controller::TopicRef::Id(topic_id)];
        self.send(ControllerRequest::DeleteTopics(DeleteTopics { topics }));
    }

    /// The controller's reply. The view has what it changed.
    pub fn ask(&mut self, request: ControllerRequest) -> ControllerReply {
        self.replies.clear();
        self.send(request);
        self.replies.remove(&1).unwrap()
    }

    /// The same for a reply that nobody reads.
    pub fn send(&mut self, request: ControllerRequest) {
        self.tell(ControllerInput::Request { ticket: 1, request });
    }

    fn tell(&mut self, input: ControllerInput) {
        let mut out = Vec::new();
        self.controller.step(Now::default(), input, &mut out);
        self.carry_out(out);
    }

    fn carry_out(&mut self, mut todo: Vec<ControllerOutput>) {
        while !todo.is_empty() {
            let mut more = Vec::new();
            for output in todo {
                self.carry_out_one(output, &mut more);
            }
            todo = more;
        }
    }

    fn carry_out_one(&mut self, output: ControllerOutput, more: &mut Vec<ControllerOutput>) {
        match output {
            ControllerOutput::Persist { sequence, .. } => {
                let persisted = ControllerInput::Persisted { sequence };
                self.controller.step(Now::default(), persisted, more);
            }
            ControllerOutput::Publish { image, delta } => {
                self.view = self.views.build(image, &delta);
            }
            ControllerOutput::Reply { ticket, reply, .. } => {
                self.replies.insert(ticket, reply);
            }
            ControllerOutput::Snapshot(_)
            | ControllerOutput::TruncateBefore { .. }
            | ControllerOutput::Send(_)
            | ControllerOutput::Warn(_)
            | ControllerOutput::Halt { .. } => panic!("{output:?}"),
        }
    }

    /// Both brokers have sessions, and `min.insync.replicas` is 2.
    pub fn with_failover() -> Self {
        Self::failing_over(&[])
    }

    /// The same, and topics may be tiered.
    pub fn with_bucket() -> Self {
        Self::failing_over(&[("remote.log.storage.system.enable", "true")])
    }

    fn failing_over(settings: &[(&str, &str)]) -> Self {
        let failover = FailoverSettings {
            session_timeout: Duration::from_secs(3),
            recovery_timeout: Duration::from_secs(20),
            rebalance_interval: None,
            min_insync_replicas: 2,
            unclean_leader_election: false,
            demotes_nodes: true,
            balance_mode: chronik_model::config::BalanceMode::Off,
        };
        let mut cluster = Self::with(
            settings,
            ControllerSettings {
                failover: Some(failover),
                ..ControllerSettings::default()
            },
        );
        cluster.wish(1, BrokerWish::Unfence);
        cluster.wish(2, BrokerWish::Unfence);
        cluster
    }

    /// Broker 2 is fenced, as after a graceful stop.
    pub fn stop_broker_2(&mut self) {
        self.wish(2, BrokerWish::Fence(Cause::Shutdown));
    }

    /// Broker 2 is back, and broker 1 takes it into the ISR.
    pub fn resync_broker_2(&mut self, partition: TopicPartition) {
        self.wish(2, BrokerWish::Unfence);
        let image = &self.view.image;
        let report = PartitionReport {
            partition,
            partition_epoch: image.partition(partition).unwrap().partition_epoch,
            news: PartitionNews::Isr(vec![(NodeId(2), image.live_epoch(NodeId(2)).unwrap())]),
        };
        self.heartbeat(1, BrokerWish::Stay, vec![report]);
    }

    /// Broker 1 has found its log damaged.
    pub fn report_damage(&mut self, partition: TopicPartition) {
        let image = &self.view.image;
        let report = PartitionReport {
            partition,
            partition_epoch: image.partition(partition).unwrap().partition_epoch,
            news: PartitionNews::Damaged,
        };
        self.heartbeat(1, BrokerWish::Stay, vec![report]);
    }

    /// A broker sends a heartbeat with this wish.
    pub fn wish(&mut self, id: i32, wish: BrokerWish) {
        self.heartbeat(id, wish, Vec::new());
    }

    /// A broker sends a heartbeat with this wish, and with news of its partitions.
    pub fn heartbeat(&mut self, id: i32, wish: BrokerWish, reports: Vec<PartitionReport>) {
        self.tell(ControllerInput::Heartbeat(Heartbeat {
            node_id: NodeId(id),
            broker_epoch: self.view.image.broker(NodeId(id)).unwrap().epoch,
            applied: self.view.image.offset(),
            wish,
            reports,
            readings: chronik_controller::Readings::default(),
        }));
    }
}
