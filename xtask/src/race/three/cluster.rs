//! Three server processes on this machine that form a cluster.

use std::fs;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use super::NODES;
use crate::race::process::{Process, words};
use crate::race::programs::Programs;
use crate::race::server::{HEAP_GB, format_kafka, free_port, kafka_command, remove};
use crate::race::wire::{Connection, Placed, Topic};

const READY_DEADLINE: Duration = Duration::from_secs(300);
const ANSWER_DEADLINE: Duration = Duration::from_secs(30);
const LOOK_AGAIN: Duration = Duration::from_millis(20);

/// Whose nodes they are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Product {
    Chronik,
    Kafka,
}

/// Dropped, its nodes are killed and its folder is removed.
#[derive(Debug)]
pub(super) struct Cluster {
    folder: PathBuf,
    nodes: Vec<Node>,
    /// How long the creation of each topic took.
    pub(super) creations: Vec<Duration>,
}

#[derive(Debug)]
struct Node {
    address: Address,
    folder: PathBuf,
    command: Vec<String>,
    /// `None` while it is killed.
    process: Option<Process>,
}

/// A node's id and its ports.
#[derive(Debug, Clone, Copy)]
struct Address {
    id: u32,
    clients: u16,
    followers: u16,
    quorum: u16,
}

impl Cluster {
    /// Starts all nodes in an empty folder, and waits until each knows the others.
    pub(super) fn start(
        product: Product,
        programs: &Programs,
        folder: PathBuf,
    ) -> Result<Self, String> {
        let address = |id| {
            Ok(Address {
                id,
                clients: free_port()?,
                followers: free_port()?,
                quorum: free_port()?,
            })
        };
        let all = (1..=NODES.into())
            .map(address)
            .collect::<Result<Vec<_>, String>>()?;
        let mut cluster = Self {
            folder,
            nodes: Vec::new(),
            creations: Vec::new(),
        };
        for address in &all {
            let folder = cluster.folder.join(address.id.to_string());
            fs::create_dir_all(&folder)
                .map_err(|error| format!("{}: {error}", folder.display()))?;
            let command = match product {
                Product::Chronik => prepare_chronik(programs, &folder, *address, &all)?,
                Product::Kafka => prepare_kafka(programs, &folder, *address, &all)?,
            };
            cluster.nodes.push(Node {
                address: *address,
                folder,
                command,
                process: None,
            });
        }
        cluster.revive()?;
        Ok(cluster)
    }

    /// Starts the nodes that do not run.
    pub(super) fn revive(&mut self) -> Result<(), String> {
        for node in self.nodes.iter_mut().filter(|it| it.process.is_none()) {
            let log = node.folder.join("server.log");
            node.process = Some(Process::spawn(&node.command, &node.folder, &log)?);
        }
        self.wait_for("three brokers", None, |seen| {
            seen.brokers == u32::from(NODES)
        })
        .map(drop)
    }

    /// SIGKILL.
    pub(super) fn kill(&mut self, id: u32) {
        for node in self.nodes.iter_mut().filter(|it| it.address.id == id) {
            node.process = None;
        }
    }

    /// Where clients begin.
    pub(super) fn port(&self) -> u16 {
        self.nodes
            .first()
            .expect("there are three nodes")
            .address
            .clients
    }

    /// The addresses of all nodes, for clients that outlive one of them.
    pub(super) fn bootstrap(&self) -> String {
        let all = self
            .nodes
            .iter()
            .map(|it| format!("127.0.0.1:{}", it.address.clients));
        all.collect::<Vec<_>>().join(",")
    }

    pub(super) fn pids(&self) -> Vec<u32> {
        self.nodes
            .iter()
            .filter_map(|it| it.process.as_ref())
            .map(Process::pid)
            .collect()
    }

    /// Creates a topic with a replica on each node. Returns the leader of a partition of it.
    pub(super) fn create(&mut self, topic: &Topic<'_>) -> Result<u32, String> {
        let began = Instant::now();
        let connection = Connection::open(self.port(), ANSWER_DEADLINE);
        match connection.and_then(|mut it| it.create_topics(std::slice::from_ref(topic))) {
            Ok(0) => self.creations.push(began.elapsed()),
            Ok(code) => return Err(format!("no topic can be created: error code {code}")),
            Err(error) => return Err(format!("no topic can be created: {error}")),
        }
        self.wait_in_sync(topic.name)
    }

    /// Waits until every node says that all replicas of a topic are in sync. Returns the leader of a partition of it.
    pub(super) fn wait_in_sync(&mut self, topic: &str) -> Result<u32, String> {
        let is_whole = |seen: &Placed| seen.least_in_sync == Some(NODES.into());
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
            let mut connection = Connection::open(node.address.clients, ANSWER_DEADLINE).ok()?;
            connection.metadata(topic).ok().filter(&holds)
        };
        while began.elapsed() < READY_DEADLINE {
            let answers: Option<Vec<_>> = self.nodes.iter().map(ask).collect();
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

impl Drop for Cluster {
    fn drop(&mut self) {
        self.nodes.clear();
        if let Err(problem) = remove(&self.folder) {
            eprintln!("{problem}");
        }
    }
}

/// Writes a cluster file, and returns the command line.
fn prepare_chronik(
    programs: &Programs,
    folder: &Path,
    own: Address,
    all: &[Address],
) -> Result<Vec<String>, String> {
    let lines = |it: &Address| {
        format!(
            "kafka = \"127.0.0.1:{}\"\nwal = \"127.0.0.1:{}\"\nraft = \"127.0.0.1:{}\"\n",
            it.clients, it.followers, it.quorum
        )
    };
    let peers: Vec<_> = all
        .iter()
        .map(|it| format!("[[peers]]\nid = {}\n{}", it.id, lines(it)))
        .collect();
    let (id, own, metrics, peers) = (own.id, lines(&own), free_port()?, peers.concat());
    let text = format!(
        "node_id = {id}\n\
         data_dir = \"data\"\n\
         replication_factor = 3\n\
         min_insync_replicas = 2\n\
         [bind]\n{own}\
         metrics = \"127.0.0.1:{metrics}\"\n\
         [advertise]\n{own}{peers}"
    );
    crate::race::write(&folder.join("node.toml"), &text)?;
    let mut command = words([&programs.server]);
    command.extend(words(["start", "--config", "node.toml"]));
    Ok(command)
}

/// Formats a broker and controller with Kafka's default timeouts, and returns the command line.
fn prepare_kafka(
    programs: &Programs,
    folder: &Path,
    own: Address,
    all: &[Address],
) -> Result<Vec<String>, String> {
    let voters: Vec<_> = all
        .iter()
        .map(|it| format!("{}@127.0.0.1:{}", it.id, it.quorum))
        .collect();
    let text = format!(
        "process.roles=broker,controller\n\
         node.id={}\n\
         listeners=PLAINTEXT://127.0.0.1:{},CONTROLLER://127.0.0.1:{}\n\
         controller.listener.names=CONTROLLER\n\
         controller.quorum.voters={}\n\
         log.dirs={}\n\
         default.replication.factor=3\n\
         min.insync.replicas=2\n",
        own.id,
        own.clients,
        own.quorum,
        voters.join(","),
        folder.join("data").display()
    );
    let config = folder.join("server.properties");
    crate::race::write(&config, &text)?;
    format_kafka(programs, folder, &[])?;
    Ok(kafka_command(programs, HEAP_GB, &config))
}
