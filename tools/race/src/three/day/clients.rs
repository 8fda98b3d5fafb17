//! The JVM of tools/race/day, which takes commands and answers them with figures.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::Flow;
use crate::cluster::Cluster;
use crate::names::Metric;
use crate::node::CERTIFICATE;
use crate::plan::Workload;
use crate::process::{Process, split};
use crate::programs::Programs;

/// Collections are rare and take no second thread, and no load pays for the first use of the heap.
const JAVA: &str = "java -Xms1g -Xmx1g -Xmn512m -XX:+UseSerialGC -XX:+AlwaysPreTouch";
/// More than the longest command, and the JVM's own deadline after it.
const ANSWER_DEADLINE: Duration = Duration::from_secs(900);

/// The running JVM.
#[derive(Debug)]
pub(crate) struct Clients {
    process: Process,
    line: UnixStream,
}

/// What Day.java does with a topic.
#[derive(Debug, Clone, Copy, Serialize)]
#[serde(tag = "name", rename_all = "snake_case")]
pub(super) enum Command {
    Stagger,
    Fill { records: u32 },
    Open { flow: Flow },
    Send { ms: u128 },
    Close,
    Replay { records: u32 },
    Search { records: u32, ms: u128 },
}

/// A topic, and how clients reach it.
#[derive(Debug, Serialize)]
pub(super) struct Topic {
    name: String,
    partitions: u32,
    properties: BTreeMap<&'static str, String>,
}

/// What came of a command.
#[derive(Debug, Deserialize)]
pub(super) struct Answer {
    /// Of records or calls.
    pub(super) count: f64,
    pub(super) figures: BTreeMap<Metric, f64>,
}

impl Clients {
    pub(super) fn start(programs: &Programs, race: &Path) -> Result<Self, String> {
        let files = vec![
            format!("-Dlog4j2.configurationFile={}", programs.log4j.display()),
            "-cp".to_owned(),
            programs.kafka_jars.join("*").display().to_string(),
            (crate::root().join("tools/race/day/Day.java").display()).to_string(),
        ];
        let command = [split(JAVA), files].concat();
        let (process, line) = Process::spawn_with_line(&command, race, &race.join("day.log"))?;
        line.set_read_timeout(Some(ANSWER_DEADLINE))
            .map_err(|error| error.to_string())?;
        Ok(Self { process, line })
    }

    pub(super) fn pid(&self) -> u32 {
        self.process.pid()
    }

    /// Returns when the command is done. After a failure the JVM is of no more use.
    pub(super) fn ask(&self, topic: &Topic, command: Command) -> Result<Answer, String> {
        let (mut request, mut answer) = (json!(command), String::new());
        request["topic"] = json!(topic);
        writeln!(&self.line, "{request}")
            .and_then(|()| BufReader::new(&self.line).read_line(&mut answer))
            .and_then(|_| Ok(serde_json::from_str(&answer)?))
            .map_err(|error| {
                let words = self.process.last_words();
                eprintln!("  Day.java, {command:?}: {error}; {answer}{words}");
                let why = words.lines().last().unwrap_or_default();
                format!("the clients have failed: {why}")
            })
    }
}

impl Topic {
    /// A topic of this cluster, as the clients of a workload use it.
    pub(super) fn new(cluster: &Cluster<'_>, workload: &Workload, name: &str) -> Self {
        let node = cluster.node(1);
        let properties = match node.address.tls.filter(|_| workload.has_tls) {
            None => vec![("bootstrap.servers", cluster.bench().servers)],
            Some(address) => vec![
                ("bootstrap.servers", address.to_string()),
                ("security.protocol", "SSL".to_owned()),
                ("ssl.truststore.type", "PEM".to_owned()),
                (
                    "ssl.truststore.location",
                    cluster.race().join(CERTIFICATE).display().to_string(),
                ),
            ],
        };
        Self {
            name: name.to_owned(),
            partitions: workload.partitions,
            properties: properties.into_iter().collect(),
        }
    }
}
