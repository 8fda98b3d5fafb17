//! One server process on this machine, or three that form a cluster.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use crate::bench::Bench;
use crate::names::{Product, System};
use crate::node::{Address, Node};
use crate::plan::{Life, Workload};
use crate::process::{Process, Undo, run, run_on, split};
use crate::programs::Programs;
use crate::three::Network;
use crate::volume::{Limits, Volume};
use crate::wire::Connection;

/// Of the disk that is to be filled.
pub(crate) const OWN_DISK_BYTES: u64 = 4 << 30;
const READY_DEADLINE: Duration = Duration::from_secs(300);

/// What a cluster is made of.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Layout<'a> {
    pub(crate) product: Product,
    pub(crate) nodes: u16,
    pub(crate) programs: &'a Programs,
    /// The folder of the race.
    pub(crate) race: &'a Path,
    /// Without it, all nodes are on the loopback device.
    pub(crate) network: Option<&'a Network>,
    pub(crate) disks: Disks,
}

/// Where the nodes have their data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Disks {
    /// On the file system of the race's folder.
    Shared,
    /// The same, but this node has a file system of its own.
    Own(u32),
    /// Each on a volume with a cloud's limits.
    Volumes(Limits),
}

/// Running servers. Dropped, they are killed and their folder is removed.
#[derive(Debug)]
pub(crate) struct Cluster<'a> {
    layout: Layout<'a>,
    folder: PathBuf,
    nodes: Vec<Node>,
    mount: Option<Undo>,
    volumes: Vec<Volume>,
    spawned: Instant,
    /// How long the creation of each topic took, with its name.
    creations: Vec<(String, Duration)>,
}

impl<'a> Cluster<'a> {
    /// Starts all nodes in a new folder within that of the race, and waits until they are ready.
    pub(crate) fn start(layout: Layout<'a>, life: &Life) -> Result<Self, String> {
        let host = |id| {
            layout
                .network
                .map_or(Ipv4Addr::LOCALHOST, |_| Network::host(id))
        };
        let all = (1..=layout.nodes.into()).map(|id| Address::new(id, host(id), life.has_tls));
        let all = all.collect::<Result<Vec<_>, String>>()?;
        let mut cluster = Self {
            layout,
            folder: layout.race.join(format!("{:?}", layout.product)),
            nodes: Vec::new(),
            mount: None,
            volumes: Vec::new(),
            spawned: Instant::now(),
            creations: Vec::new(),
        };
        for &address in &all {
            let mut node = Node {
                product: layout.product,
                address,
                folder: cluster.folder.join(address.id.to_string()),
                has_own_disk: layout.disks == Disks::Own(address.id),
                command: layout
                    .network
                    .map_or_else(Vec::new, |it| it.inside(address.id)),
                process: None,
            };
            fs::create_dir_all(node.disk()).map_err(crate::at(&node.folder))?;
            if node.has_own_disk {
                cluster.mount = Some(mount(&node.folder.join("disk.img"), &node.disk())?);
            }
            if let Disks::Volumes(limits) = layout.disks {
                cluster.volumes.push(Volume::mount(&node.disk(), limits)?);
            }
            if !life.flush_delay().is_zero() {
                // `strace` stands aside (`-D`), so that the process that is started is the server.
                let held = node.held_flushes(life.flush_delay());
                node.command
                    .extend([split("strace -D --seccomp-bpf"), held].concat());
            }
            let server = node.prepare(layout.programs, &all, layout.race, &life.settings)?;
            node.command.extend(server);
            cluster.nodes.push(node);
        }
        cluster.revive()?;
        Ok(cluster)
    }

    pub(crate) const fn product(&self) -> Product {
        self.layout.product
    }

    pub(crate) const fn programs(&self) -> &'a Programs {
        self.layout.programs
    }

    /// The folder of the race.
    pub(crate) const fn race(&self) -> &'a Path {
        self.layout.race
    }

    pub(crate) fn network(&self) -> Result<&'a Network, String> {
        let missing = || "network namespaces take root, unshare and ip".to_owned();
        self.layout.network.ok_or_else(missing)
    }

    pub(crate) fn node(&self, id: u32) -> &Node {
        &self.nodes[id as usize - 1]
    }

    pub(crate) fn volumes(&self) -> &[Volume] {
        &self.volumes
    }

    /// Where the first node takes clients.
    pub(crate) fn address(&self) -> SocketAddr {
        self.nodes[0].address.clients
    }

    pub(crate) fn pids(&self) -> Vec<u32> {
        self.nodes.iter().filter_map(Node::pid).collect()
    }

    /// Since processes were last started.
    pub(crate) fn age_ms(&self) -> f64 {
        self.spawned.elapsed().as_secs_f64() * 1e3
    }

    /// How long the creation of each topic took.
    pub(crate) fn creations_ms(&self) -> impl Iterator<Item = f64> {
        self.creations.iter().map(|it| it.1.as_secs_f64() * 1e3)
    }

    /// The load generator. It knows all brokers, so that it outlives one of them.
    pub(crate) fn bench(&self) -> Bench {
        let all: Vec<_> = self
            .nodes
            .iter()
            .map(|it| it.address.clients.to_string())
            .collect();
        Bench {
            program: self.layout.programs.bench.clone(),
            servers: all.join(","),
            folder: self.folder.clone(),
        }
    }

    /// Starts the nodes that do not run.
    pub(crate) fn spawn(&mut self) -> Result<(), String> {
        for node in self.nodes.iter_mut().filter(|it| it.process.is_none()) {
            let log = node.folder.join("server.log");
            self.spawned = Instant::now();
            node.process = Some(Process::spawn(&node.command, &node.folder, &log)?);
        }
        Ok(())
    }

    /// The same, and waits until one node answers, or until each of three knows the others.
    pub(crate) fn revive(&mut self) -> Result<(), String> {
        self.spawn()?;
        if self.nodes.len() == 1 {
            return self.wait_for("answer", |it| it.api_versions().map(drop));
        }
        let count = self.nodes.len();
        self.wait_for("three brokers", |it| {
            require(it.metadata(None)?.brokers.len() == count)
        })
    }

    /// SIGKILL.
    pub(crate) fn kill(&mut self, id: u32) {
        self.nodes[id as usize - 1].process = None;
    }

    /// SIGTERM, and waits for the end.
    pub(crate) fn stop(&mut self, id: u32) -> Result<(), String> {
        if let Some(mut process) = self.nodes[id as usize - 1].process.take() {
            run(&format!("kill {}", process.pid()))?;
            // The status of a JVM names the signal.
            drop(process.wait(READY_DEADLINE));
        }
        Ok(())
    }

    /// Creates a topic with the promise of a system, and a replica on each node. Waits until a single node has taken a
    /// record, or until three are in sync. The topic stays: its deletion would keep the disk busy in later runs.
    pub(crate) fn create(
        &mut self,
        name: &str,
        system: System,
        partitions: u32,
        config: &[(&str, &str)],
    ) -> Result<(), String> {
        let flush_messages = if system.syncs() { 1 } else { i64::MAX }.to_string();
        let config = [config, &[("flush.messages", &flush_messages)]].concat();
        let began = Instant::now();
        // The nodes of the reference tell each other nothing but batches.
        let told = match self.layout.product {
            Product::Reference => &self.nodes,
            Product::Chronik | Product::Before | Product::Kafka => &self.nodes[..1],
        };
        for node in told {
            let created = Connection::open(node.address.clients)
                .and_then(|mut it| it.create_topic(name, partitions, self.layout.nodes, &config));
            created.map_err(|error| format!("no topic can be created: {error}"))?;
        }
        self.creations.push((name.to_owned(), began.elapsed()));
        if self.nodes.len() == 1 {
            return self.wait_for("first record", |it| it.produce(name));
        }
        self.wait_in_sync(name).map(drop)
    }

    /// Creates the topic of a workload, unless an earlier round has. Returns its name.
    pub(crate) fn topic_of(
        &mut self,
        workload: &Workload,
        system: System,
        config: &[(&str, &str)],
    ) -> Result<String, String> {
        let name = workload.topic(system);
        if self.creations.iter().all(|it| it.0 != name) {
            self.create(&name, system, workload.partitions, config)?;
        }
        Ok(name)
    }

    /// A topic for one run, with the product's own promise. Returns its name.
    pub(crate) fn plain_topic(&mut self, partitions: u32) -> Result<String, String> {
        let name = format!("race-{}", self.creations.len());
        self.create(&name, self.product().with_defaults(), partitions, &[])?;
        Ok(name)
    }

    /// Waits until every node says that all replicas of a topic are in sync. Returns the leader of a partition of it.
    pub(crate) fn wait_in_sync(&mut self, topic: &str) -> Result<u32, String> {
        let count = self.nodes.len();
        self.wait_for("three replicas in sync", |connection| {
            let topics = connection.metadata(Some(topic))?.topics;
            let partitions = || topics.iter().flat_map(|it| &it.partitions);
            require(partitions().map(|it| it.isr_nodes.len()).min() == Some(count))?;
            Ok(partitions()
                .next_back()
                .map_or(0, |it| it.leader_id.0.cast_unsigned()))
        })
    }

    /// Fails if a node has ended by itself.
    pub(crate) fn check(&mut self) -> Result<(), String> {
        let mut running = self.nodes.iter_mut().filter_map(|it| it.process.as_mut());
        running.try_for_each(|it| it.check("a node"))
    }

    /// Asks every broker, again and again until none fails. Returns the last answer.
    fn wait_for<T>(
        &mut self,
        what: &str,
        ask: impl Fn(&mut Connection) -> io::Result<T>,
    ) -> Result<T, String> {
        // How long one node takes is a figure. Three are only waited for.
        let pause = Duration::from_millis(if self.nodes.len() == 1 { 2 } else { 20 });
        let began = Instant::now();
        loop {
            let ask = |node: &Node| ask(&mut Connection::open(node.address.clients)?);
            match self.nodes.iter().map(ask).collect::<io::Result<Vec<T>>>() {
                Ok(mut answers) => return Ok(answers.pop().expect("there is a broker")),
                Err(error) if began.elapsed() > READY_DEADLINE => {
                    return Err(format!("no {what} within {READY_DEADLINE:?}: {error}"));
                }
                Err(_early) => self.check()?,
            }
            thread::sleep(pause);
        }
    }
}

impl Drop for Cluster<'_> {
    fn drop(&mut self) {
        // A demotion can explain a failed run or an odd figure, and the logs go with the folder.
        for node in &self.nodes {
            let log = fs::read_to_string(node.folder.join("server.log")).unwrap_or_default();
            for line in log.lines().filter(|it| it.contains(" is demoted (")) {
                eprintln!("  log of node {}: {line}", node.address.id);
            }
        }
        self.nodes.clear();
        self.mount = None;
        self.volumes.clear();
        if let Err(problem) = crate::remove(&self.folder) {
            eprintln!("{problem}");
        }
    }
}

fn require(holds: bool) -> io::Result<()> {
    holds
        .then_some(())
        .ok_or_else(|| io::Error::other("some are missing"))
}

/// A file system in a file. Only mounts of the race's own see it.
fn mount(image: &Path, at: &Path) -> Result<Undo, String> {
    run_on(&format!("truncate -s {OWN_DISK_BYTES}"), &[image])?;
    // No blocks for root alone, and nothing left to write in the background.
    run_on("mkfs.ext4 -q -m 0 -E lazy_itable_init=0", &[image])?;
    run_on("mount -o loop", &[image, at])?;
    Ok(Undo("umount".to_owned(), Some(at.to_owned())))
}
