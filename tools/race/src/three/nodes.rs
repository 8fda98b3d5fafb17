//! The files and the command line of one node.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use super::commands::run_on;
use crate::process::{Process, words};
use crate::programs::Programs;
use crate::server::{HEAP_GB, format_kafka, free_port, kafka_command};

/// One of three.
#[derive(Debug)]
pub(super) struct Node {
    pub(super) address: Address,
    pub(super) folder: PathBuf,
    pub(super) has_own_disk: bool,
    pub(super) command: Vec<String>,
    /// `None` while it is killed.
    pub(super) process: Option<Process>,
}

/// A node's id, and where it listens.
#[derive(Debug, Clone, Copy)]
pub(super) struct Address {
    pub(super) id: u32,
    pub(super) clients: SocketAddr,
    followers: SocketAddr,
    quorum: SocketAddr,
}

impl Address {
    pub(super) fn new(id: u32, host: Ipv4Addr) -> Result<Self, String> {
        let free = || free_port().map(|port| SocketAddr::from((host, port)));
        Ok(Self {
            id,
            clients: free()?,
            followers: free()?,
            quorum: free()?,
        })
    }
}

impl Node {
    pub(super) fn pid(&self) -> Option<u32> {
        self.process.as_ref().map(Process::pid)
    }

    /// The folder above its data, where a file system can be mounted.
    pub(super) fn disk(&self) -> PathBuf {
        self.folder.join("disk")
    }

    /// The same, if one is.
    pub(super) fn own_disk(&self) -> Option<PathBuf> {
        self.has_own_disk.then(|| self.disk())
    }

    pub(super) fn data(&self) -> PathBuf {
        self.disk().join("data")
    }

    /// Writes a cluster file, and returns the command line.
    pub(super) fn chronik(
        &self,
        programs: &Programs,
        all: &[Address],
    ) -> Result<Vec<String>, String> {
        let lines = |it: &Address| {
            format!(
                "kafka = \"{}\"\nwal = \"{}\"\nraft = \"{}\"\n",
                it.clients, it.followers, it.quorum
            )
        };
        let peer = |it: &Address| format!("[[peers]]\nid = {}\n{}", it.id, lines(it));
        let peers: String = all.iter().map(peer).collect();
        let (id, own, metrics) = (self.address.id, lines(&self.address), free_port()?);
        let text = format!(
            "node_id = {id}\n\
             data_dir = \"disk/data\"\n\
             replication_factor = 3\n\
             min_insync_replicas = 2\n\
             [bind]\n{own}\
             metrics = \"127.0.0.1:{metrics}\"\n\
             [advertise]\n{own}{peers}"
        );
        crate::write(&self.folder.join("node.toml"), &text)?;
        let mut command = words([&programs.server]);
        command.extend(words(["start", "--config", "node.toml"]));
        Ok(command)
    }

    /// Formats a broker and controller with Kafka's default timeouts, and returns the command line. To format takes a
    /// JVM, so what comes of it is kept in the folder of the race.
    pub(super) fn kafka(
        &self,
        programs: &Programs,
        all: &[Address],
        race: &Path,
    ) -> Result<Vec<String>, String> {
        let voter = |it: &Address| format!("{}@{}", it.id, it.quorum);
        let voters: Vec<_> = all.iter().map(voter).collect();
        let (own, data) = (self.address, self.data());
        let text = format!(
            "process.roles=broker,controller\n\
             node.id={}\n\
             listeners=PLAINTEXT://{},CONTROLLER://{}\n\
             controller.listener.names=CONTROLLER\n\
             controller.quorum.voters={}\n\
             log.dirs={}\n\
             default.replication.factor=3\n\
             min.insync.replicas=2\n",
            own.id,
            own.clients,
            own.quorum,
            voters.join(","),
            data.display()
        );
        let config = self.folder.join("server.properties");
        crate::write(&config, &text)?;
        let formatted = race.join(format!("formatted-{}", own.id));
        if formatted.is_dir() {
            run_on("cp -r", &[&formatted, &data])?;
        } else {
            format_kafka(programs, &self.folder, &[])?;
            run_on("cp -r", &[&data, &formatted])?;
        }
        Ok(kafka_command(programs, HEAP_GB, &config))
    }

    /// The command line. The first node leads.
    pub(super) fn reference(&self, programs: &Programs, all: &[Address]) -> Vec<String> {
        let own = self.address.clients;
        let mut command = words([&programs.reference]);
        command.extend(words(["--journal", "disk/data"]));
        command.extend([
            format!("--host={}", own.ip()),
            format!("--port={}", own.port()),
        ]);
        if self.address.id == all[0].id {
            command.extend(
                all[1..]
                    .iter()
                    .map(|it| format!("--followers={}", it.clients)),
            );
        } else {
            command.push("--follow".to_owned());
        }
        command
    }
}
