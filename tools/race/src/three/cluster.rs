//! Three server processes on this machine that form a cluster.

use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use super::NODES;
use super::commands::{Undo, run_on};
use super::network::Network;
use super::nodes::{Address, Node};
use crate::process::Process;
use crate::programs::Programs;
use crate::server::{Brand, HEAP_GB, remove};
use crate::wire::{Connection, Placed, Topic};

/// Of the disk that is to be filled.
pub(super) const OWN_DISK_BYTES: u64 = 4 << 30;
const READY_DEADLINE: Duration = Duration::from_secs(300);
const ANSWER_DEADLINE: Duration = Duration::from_secs(30);
const LOOK_AGAIN: Duration = Duration::from_millis(20);

/// Whose nodes they are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Product {
    Chronik,
    Reference,
    Kafka,
}

/// What a cluster is made of.
#[derive(Debug, Clone, Copy)]
pub(super) struct Layout<'a> {
    pub(super) product: Product,
    /// Without it, all nodes are on the loopback device.
    pub(super) network: Option<&'a Network>,
    /// By so much every flush takes longer, on all nodes.
    pub(super) flush_delay: Duration,
    /// The node that has a file system of its own.
    pub(super) own_disk: Option<u32>,
}

/// Dropped, its nodes are killed and its folder is removed.
#[derive(Debug)]
pub(super) struct Cluster<'a> {
    layout: Layout<'a>,
    folder: PathBuf,
    nodes: Vec<Node>,
    mount: Option<Undo>,
    /// How long the creation of each topic took.
    pub(super) creations: Vec<Duration>,
}

impl<'a> Cluster<'a> {
    /// Starts all nodes in a new folder within that of the race, and waits until each knows the others.
    pub(super) fn start(
        layout: Layout<'a>,
        programs: &Programs,
        race: &Path,
    ) -> Result<Self, String> {
        let host = |id| {
            layout
                .network
                .map_or(Ipv4Addr::LOCALHOST, |_| Network::host(id))
        };
        let all = (1..=NODES.into()).map(|id| Address::new(id, host(id)));
        let all = all.collect::<Result<Vec<_>, String>>()?;
        let mut cluster = Self {
            layout,
            folder: race.join("cluster"),
            nodes: Vec::new(),
            mount: None,
            creations: Vec::new(),
        };
        for address in &all {
            let mut node = Node {
                address: *address,
                folder: cluster.folder.join(address.id.to_string()),
                has_own_disk: layout.own_disk == Some(address.id),
                command: layout
                    .network
                    .map_or_else(Vec::new, |it| it.inside(address.id)),
                process: None,
            };
            let disk = node.disk();
            fs::create_dir_all(&disk).map_err(|error| format!("{}: {error}", disk.display()))?;
            if node.has_own_disk {
                cluster.mount = Some(mount(&node.folder.join("disk.img"), &disk)?);
            }
            let slowed = cluster
                .brand()
                .slow_flushes(&node.data(), layout.flush_delay);
            let server = match layout.product {
                Product::Chronik => node.chronik(programs, &all)?,
                Product::Reference => node.reference(programs, &all),
                Product::Kafka => node.kafka(programs, &all, race)?,
            };
            node.command.extend([slowed, server].concat());
            cluster.nodes.push(node);
        }
        cluster.revive()?;
        Ok(cluster)
    }

    pub(super) const fn brand(&self) -> Brand {
        match self.layout.product {
            Product::Chronik => Brand::Chronik,
            Product::Reference => Brand::Reference {
                partitions: 1,
                keeps_log: false,
            },
            Product::Kafka => Brand::Kafka { heap_gb: HEAP_GB },
        }
    }

    pub(super) fn network(&self) -> Result<&'a Network, String> {
        let missing = || "network namespaces take root, unshare and ip".to_owned();
        self.layout.network.ok_or_else(missing)
    }

    pub(super) fn node(&self, id: u32) -> &Node {
        &self.nodes[id as usize - 1]
    }

    /// The nodes that clients know. The reference hides its followers.
    fn brokers(&self) -> &[Node] {
        match self.layout.product {
            Product::Reference => &self.nodes[..1],
            Product::Chronik | Product::Kafka => &self.nodes,
        }
    }

    /// Starts the nodes that do not run.
    pub(super) fn revive(&mut self) -> Result<(), String> {
        for node in self.nodes.iter_mut().filter(|it| it.process.is_none()) {
            let log = node.folder.join("server.log");
            node.process = Some(Process::spawn(&node.command, &node.folder, &log)?);
        }
        let brokers = self.brokers().len();
        self.wait_for("three brokers", None, |seen| {
            seen.brokers as usize == brokers
        })
        .map(drop)
    }

    /// SIGKILL.
    pub(super) fn kill(&mut self, id: u32) {
        for node in self.nodes.iter_mut().filter(|it| it.address.id == id) {
            node.process = None;
        }
    }

    /// The addresses of all nodes, for clients that outlive one of them.
    pub(super) fn bootstrap(&self) -> String {
        let all = self
            .brokers()
            .iter()
            .map(|it| it.address.clients.to_string());
        all.collect::<Vec<_>>().join(",")
    }

    pub(super) fn pids(&self) -> Vec<u32> {
        self.nodes.iter().filter_map(Node::pid).collect()
    }

    /// Creates a topic with a replica on each node. Returns the leader of a partition of it.
    pub(super) fn create(&mut self, topic: &Topic<'_>) -> Result<u32, String> {
        let began = Instant::now();
        let connection = Connection::to(self.node(1).address.clients, ANSWER_DEADLINE);
        match connection.and_then(|mut it| it.create_topics(std::slice::from_ref(topic))) {
            Ok(0) => self.creations.push(began.elapsed()),
            Ok(code) => return Err(format!("no topic can be created: error code {code}")),
            Err(error) => return Err(format!("no topic can be created: {error}")),
        }
        self.wait_in_sync(topic.name)
    }

    /// Waits until every node says that all replicas of a topic are in sync. Returns the leader of a partition of it.
    pub(super) fn wait_in_sync(&mut self, topic: &str) -> Result<u32, String> {
        let replicas = u32::try_from(self.brokers().len()).ok();
        let is_whole = |seen: &Placed| seen.least_in_sync == replicas;
        Ok(self
            .wait_for("three replicas in sync", Some(topic), is_whole)?
            .leader)
    }

    fn wait_for(
        &mut self,
        what: &str,
        topic: Option<&str>,
        holds: impl Fn(&Placed) -> bool,
    ) -> Result<Placed, String> {
        let began = Instant::now();
        let ask = |node: &Node| {
            let mut connection = Connection::to(node.address.clients, ANSWER_DEADLINE).ok()?;
            connection.metadata(topic).ok().filter(&holds)
        };
        while began.elapsed() < READY_DEADLINE {
            let answers: Option<Vec<_>> = self.brokers().iter().map(ask).collect();
            if let Some(seen) = answers.and_then(|mut all| all.pop()) {
                return Ok(seen);
            }
            self.check()?;
            thread::sleep(LOOK_AGAIN);
        }
        Err(format!("no {what} within {} s", READY_DEADLINE.as_secs()))
    }

    /// Fails if a node has ended by itself.
    pub(super) fn check(&mut self) -> Result<(), String> {
        for process in self.nodes.iter_mut().filter_map(|it| it.process.as_mut()) {
            if let Some(status) = process.ended() {
                return Err(format!(
                    "a node ended with {status}; {}",
                    process.last_words()
                ));
            }
        }
        Ok(())
    }
}

impl Drop for Cluster<'_> {
    fn drop(&mut self) {
        self.nodes.clear();
        self.mount = None;
        if let Err(problem) = remove(&self.folder) {
            eprintln!("{problem}");
        }
    }
}

/// A file system in a file. Only mounts of the race's own see it.
fn mount(image: &Path, at: &Path) -> Result<Undo, String> {
    run_on(&format!("truncate -s {OWN_DISK_BYTES}"), &[image])?;
    // No blocks for root alone, and nothing left to write in the background.
    run_on("mkfs.ext4 -q -m 0 -E lazy_itable_init=0", &[image])?;
    run_on("mount -o loop", &[image, at])?;
    Ok(Undo::on("umount", at))
}
