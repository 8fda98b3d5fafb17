//! A new node of Chronik, and what copies to it.

use std::net::SocketAddr;
use std::path::PathBuf;

use crate::cluster::{Cluster, Layout};
use crate::plan::Life;
use crate::process::{Process, command};
use crate::programs::mirror_maker;
use crate::requests::{DEADLINE, Topic};

/// Those of Kafka's own start script.
const JVM_FLAGS: &str = "-Xms256M -Xmx2G -XX:+UseG1GC -XX:MaxGCPauseMillis=20 \
    -XX:InitiatingHeapOccupancyPercent=35 -XX:+ExplicitGCInvokesConcurrent -XX:MaxInlineLevel=15";
/// The same names, committed records only, and offsets of groups every second. A worker that was killed is not waited for.
/// MirrorMaker ignores most settings of its worker unless they name a cluster.
const PROPERTIES: &str = "\
clusters=source,target
source->target.enabled=true
replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy
source.consumer.isolation.level=read_committed
target.producer.compression.type=lz4
tasks.max=2
emit.heartbeats.enabled=false
sync.topic.acls.enabled=false
sync.group.offsets.enabled=true
sync.group.offsets.interval.seconds=1
emit.checkpoints.interval.seconds=1
refresh.groups.interval.seconds=1
refresh.topics.interval.seconds=1
target.offset.flush.interval.ms=1000
target.scheduled.rebalance.max.delay.ms=0
offset-syncs.topic.location=target
replication.factor=1
checkpoints.topic.replication.factor=1
heartbeats.topic.replication.factor=1
offset-syncs.topic.replication.factor=1
offset.storage.replication.factor=1
status.storage.replication.factor=1
config.storage.replication.factor=1";

/// Who copies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Mirror,
    MirrorMaker,
}

#[derive(Debug)]
pub(super) struct Copier<'a> {
    pub(super) kind: Kind,
    mirror_maker: Option<Process>,
    /// `mirror create`, which may end long after the first record is copied.
    creating: Option<Process>,
    target: Cluster<'a>,
    layout: Layout<'a>,
    source: SocketAddr,
}

impl<'a> Copier<'a> {
    /// Starts the target.
    pub(super) fn new(kind: Kind, layout: Layout<'a>, source: SocketAddr) -> Result<Self, String> {
        Ok(Self {
            kind,
            mirror_maker: None,
            creating: None,
            target: Cluster::start(layout, &Life::default())?,
            layout,
            source,
        })
    }

    pub(super) fn target(&self) -> SocketAddr {
        self.target.address()
    }

    /// Of the target, and of MirrorMaker while it runs.
    pub(super) fn pids(&self) -> Vec<u32> {
        let own = self.mirror_maker.iter().map(Process::pid);
        own.chain(self.target.pids()).collect()
    }

    pub(super) fn start(&mut self, topics: &[Topic]) -> Result<(), String> {
        let topics = Vec::from_iter(topics.iter().map(|it| it.0)).join(",");
        let (source, target) = (self.source, self.target());
        if self.kind == Kind::Mirror {
            let words = format!("create race --from {source} --topic {topics}");
            return self
                .spawn_command(&words)
                .map(|it| self.creating = Some(it));
        }
        let text = format!(
            "{PROPERTIES}\nsource.bootstrap.servers={source}\ntarget.bootstrap.servers={target}\nsource->target.topics={topics}\n"
        );
        crate::write(&self.folder().join("mm2.properties"), &text)?;
        self.spawn_mirror_maker()
    }

    /// Fails if the command that began the copy has failed.
    pub(super) fn has_started(&mut self) -> Result<(), String> {
        let ended = self
            .creating
            .take()
            .map_or(Ok(()), |mut it| it.wait(DEADLINE));
        ended.map_err(|why| format!("mirror create: {why}"))
    }

    /// SIGKILL for the process that copies.
    pub(super) fn kill_and_start(&mut self) -> Result<(), String> {
        if self.mirror_maker.take().is_some() {
            return self.spawn_mirror_maker();
        }
        self.target.kill(1);
        self.target.revive()
    }

    /// Runs `chronik mirror` with these words to its end.
    pub(super) fn command(&self, words: &str) -> Result<(), String> {
        let ended = self.spawn_command(words)?.wait(DEADLINE);
        ended.map_err(|why| format!("mirror {words}: {why}"))
    }

    /// A problem, with the end of the copier's log.
    pub(super) fn explain(&self, problem: &str) -> String {
        let process = self
            .mirror_maker
            .as_ref()
            .or_else(|| self.target.node(1).process.as_ref());
        format!(
            "{problem}; {}",
            process.map(Process::last_words).unwrap_or_default()
        )
    }

    fn spawn_command(&self, words: &str) -> Result<Process, String> {
        let line = format!("--brokers {} mirror {words}", self.target());
        let (line, folder) = (command(&self.layout.programs.server, &line), self.folder());
        Process::spawn(&line, &folder, &folder.join("mirror.log"))
    }

    fn spawn_mirror_maker(&mut self) -> Result<(), String> {
        let log4j = self.layout.programs.log4j.display();
        let java = [
            "java".to_owned(),
            format!("-Dlog4j2.configurationFile={log4j}"),
            "-cp".to_owned(),
        ];
        let main = format!(
            "{JVM_FLAGS} org.apache.kafka.connect.mirror.MirrorMaker mm2.properties --clusters target"
        );
        // Java expands the star.
        let line = [java.to_vec(), command(&mirror_maker()?.join("*"), &main)].concat();
        let folder = self.folder();
        self.mirror_maker = Some(Process::spawn(&line, &folder, &folder.join("mm2.log"))?);
        Ok(())
    }

    fn folder(&self) -> PathBuf {
        self.target.node(1).folder.clone()
    }
}
