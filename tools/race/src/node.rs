//! The files and the command line of one server.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use crate::names::Product;
use crate::process::{Process, command, run_on, split};
use crate::programs::Programs;
use crate::write;

/// Those of Kafka's own start script.
const JVM_FLAGS: &str = "-Xms1g -Xmx1g -XX:+UseG1GC -XX:MaxGCPauseMillis=20 \
    -XX:InitiatingHeapOccupancyPercent=35 -XX:+ExplicitGCInvokesConcurrent -XX:MaxInlineLevel=15";
const FORMAT: &str =
    "kafka.tools.StorageTool format -t Y2hyb25pay1yYWNlLTAwMQ -c server.properties";
const FORMAT_DEADLINE: Duration = Duration::from_secs(60);
/// What a Kafka on its own can not have.
const KAFKA_ALONE: &str = "\
offsets.topic.replication.factor=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
group.initial.rebalance.delay.ms=0";
/// More files than a ring of Chronik has.
const RING_FILES: u32 = 64;
/// A system call with which every thread begins. `strace` stops a new thread at each of its calls, until one comes that
/// is traced: without this, threads that never flush would be held up all the time.
const THREAD_START: &str = "set_robust_list";
/// In the folder of the race. All nodes have it, and clients trust it.
pub(crate) const CERTIFICATE: &str = "certificate.pem";
const FIRST_PORT: u16 = 20_000;
const PORTS: u16 = 12_000;

/// One server, which runs or not.
#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) product: Product,
    pub(crate) address: Address,
    pub(crate) folder: PathBuf,
    pub(crate) has_own_disk: bool,
    pub(crate) command: Vec<String>,
    /// `None` while it is killed.
    pub(crate) process: Option<Process>,
}

/// A node's id, and where it listens.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Address {
    pub(crate) id: u32,
    pub(crate) clients: SocketAddr,
    pub(crate) tls: Option<SocketAddr>,
    pub(crate) followers: SocketAddr,
    pub(crate) quorum: SocketAddr,
    /// Only Chronik listens there.
    pub(crate) metrics: SocketAddr,
}

impl Address {
    pub(crate) fn new(id: u32, host: Ipv4Addr, has_tls: bool) -> Result<Self, String> {
        let free = || free_port().map(|port| SocketAddr::from((host, port)));
        Ok(Self {
            id,
            clients: free()?,
            tls: has_tls.then(free).transpose()?,
            followers: free()?,
            quorum: free()?,
            metrics: SocketAddr::from((Ipv4Addr::LOCALHOST, free_port()?)),
        })
    }
}

impl Node {
    pub(crate) fn pid(&self) -> Option<u32> {
        self.process.as_ref().map(Process::pid)
    }

    /// The folder above its data, where a file system can be mounted.
    pub(crate) fn disk(&self) -> PathBuf {
        self.folder.join("disk")
    }

    /// The same, if one is.
    pub(crate) fn own_disk(&self) -> Option<PathBuf> {
        self.has_own_disk.then(|| self.disk())
    }

    pub(crate) fn data(&self) -> PathBuf {
        self.disk().join("data")
    }

    /// The options of `strace` that delay every call with which this server flushes.
    pub(crate) fn held_flushes(&self, delay: Duration) -> Vec<String> {
        // Kafka syncs its segments. The others write to a journal, and what is written there is flushed.
        let ring = |file| format!("journal/{file:05}.ring");
        let (calls, files) = match self.product {
            Product::Kafka => ("fsync,fdatasync", Vec::new()),
            Product::Reference => ("pwrite64", vec!["journal".to_owned()]),
            Product::Chronik | Product::Before => {
                ("pwritev,fdatasync", (0..RING_FILES).map(ring).collect())
            }
        };
        let micros = delay.as_micros();
        let mut options = split(&format!(
            "-f -qq -e signal=none -o /dev/null -e trace={calls},{THREAD_START} -e inject={calls}:delay_exit={micros}"
        ));
        for file in files {
            options.extend([
                "-P".to_owned(),
                self.data().join(file).display().to_string(),
            ]);
        }
        options
    }

    /// Writes its configuration, and returns its command line. `all` are the nodes of its cluster.
    pub(crate) fn prepare(
        &self,
        programs: &Programs,
        all: &[Address],
        race: &Path,
        settings: &[(String, String)],
    ) -> Result<Vec<String>, String> {
        let settings = [&self.tls_settings(race)?, settings].concat();
        let server = match self.product {
            Product::Chronik => &programs.server,
            Product::Before => programs.before.as_ref().ok_or("--before is missing")?,
            Product::Reference => return Ok(self.reference(programs, all)),
            Product::Kafka => return self.kafka(programs, all, race, &settings),
        };
        let line = match all {
            [_] => self.standalone(server),
            _ => self.chronik(server, all)?,
        };
        let variables = (settings.iter())
            .map(|(key, value)| format!("KAFKA_{}={value}", key.to_uppercase().replace('.', "_")));
        Ok([split("env"), variables.collect(), line].concat())
    }

    fn standalone(&self, server: &Path) -> Vec<String> {
        let (port, metrics) = (self.address.clients.port(), self.address.metrics.port());
        let line = format!(
            "--kafka-port {port} --metrics-port {metrics} --data-dir disk/data --log-level warn standalone"
        );
        command(server, &line)
    }

    fn chronik(&self, server: &Path, all: &[Address]) -> Result<Vec<String>, String> {
        let lines = |it: &Address| {
            let Address {
                clients,
                followers,
                quorum,
                ..
            } = it;
            format!("kafka = \"{clients}\"\nwal = \"{followers}\"\nraft = \"{quorum}\"\n")
        };
        let peer = |it: &Address| format!("[[peers]]\nid = {}\n{}", it.id, lines(it));
        let peers: String = all.iter().map(peer).collect();
        let (id, own, metrics) = (self.address.id, lines(&self.address), self.address.metrics);
        let text = format!(
            "node_id = {id}\n\
             data_dir = \"disk/data\"\n\
             replication_factor = 3\n\
             min_insync_replicas = 2\n\
             [bind]\n{own}\
             metrics = \"{metrics}\"\n\
             [advertise]\n{own}{peers}"
        );
        write(&self.folder.join("node.toml"), &text)?;
        Ok(command(server, "start --config node.toml"))
    }

    /// A broker and controller with Kafka's default timeouts. To format its directory is no part of a start. That takes
    /// a JVM, so the directories of three nodes are kept in the folder of the race.
    fn kafka(
        &self,
        programs: &Programs,
        all: &[Address],
        race: &Path,
        settings: &[(String, String)],
    ) -> Result<Vec<String>, String> {
        let (Address { id, quorum, .. }, data) = (self.address, self.data());
        let voters: Vec<_> = all
            .iter()
            .map(|it| format!("{}@{}", it.id, it.quorum))
            .collect();
        let others = match all {
            [_] => format!("controller.quorum.bootstrap.servers={quorum}\n{KAFKA_ALONE}"),
            _ => format!(
                "controller.quorum.voters={}\ndefault.replication.factor=3\nmin.insync.replicas=2",
                voters.join(",")
            ),
        };
        let settings = Vec::from_iter(
            settings
                .iter()
                .map(|(key, value)| format!("{key}={value}\n")),
        )
        .concat();
        // Of two lines with one key, the later counts.
        let plain = format!("PLAINTEXT://{}", self.address.clients);
        let text = format!(
            "process.roles=broker,controller\nnode.id={id}\ncontroller.listener.names=CONTROLLER\nlog.dirs={}\n\
             listeners={plain},CONTROLLER://{quorum}\nadvertised.listeners={plain}\n{others}\n{settings}",
            data.display(),
        );
        write(&self.folder.join("server.properties"), &text)?;
        let java = |line: &str| {
            let log4j = format!("-Dlog4j2.configurationFile={}", programs.log4j.display());
            // Java expands the star.
            let jars = command(&programs.kafka_jars.join("*"), line);
            [vec!["java".to_owned(), log4j, "-cp".to_owned()], jars].concat()
        };
        let format = |flags: &str| {
            let (line, log) = (
                java(&format!("{FORMAT} {flags}")),
                self.folder.join("format.log"),
            );
            Process::spawn(&line, &self.folder, &log)?.wait(FORMAT_DEADLINE)
        };
        let formatted = race.join(format!("formatted-{id}"));
        if all.len() == 1 {
            format("--standalone")?;
        } else if formatted.is_dir() {
            run_on("cp -r", &[&formatted, &data])?;
        } else {
            format("")?;
            run_on("cp -r", &[&data, &formatted])?;
        }
        Ok(java(&format!("{JVM_FLAGS} kafka.Kafka server.properties")))
    }

    fn reference(&self, programs: &Programs, all: &[Address]) -> Vec<String> {
        let (host, port) = (self.address.clients.ip(), self.address.clients.port());
        let nodes = all.iter().map(|it| format!(" --nodes={}", it.clients));
        let nodes: String = nodes.collect();
        command(
            &programs.reference,
            &format!("--journal disk/data --host={host} --port={port}{nodes}"),
        )
    }

    /// The keys of a second listener for clients, with TLS, if it has one. Kafka and Chronik use the same cipher.
    fn tls_settings(&self, race: &Path) -> Result<Vec<(String, String)>, String> {
        let Some(tls) = self.address.tls else {
            return Ok(Vec::new());
        };
        let both = format!("PLAINTEXT://{},SSL://{tls}", self.address.clients);
        let own = |key: &str| format!("listener.name.ssl.ssl.{key}");
        let keystore = keystore(race)?.display().to_string();
        let mut settings = vec![
            ("advertised.listeners".to_owned(), both.clone()),
            (own("keystore.type"), "PEM".to_owned()),
            (own("keystore.location"), keystore),
            (own("cipher.suites"), "TLS_AES_128_GCM_SHA256".to_owned()),
        ];
        let mut listeners = both;
        if self.product == Product::Kafka {
            listeners += &format!(",CONTROLLER://{}", self.address.quorum);
            let map = "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SSL:SSL";
            settings.push(("listener.security.protocol.map".to_owned(), map.to_owned()));
        }
        settings.push(("listeners".to_owned(), listeners));
        Ok(settings)
    }
}

/// A file with an RSA key, which most servers have, and its certificate. It is made once in a race.
fn keystore(race: &Path) -> Result<PathBuf, String> {
    let (key, certificate) = (race.join("key.pem"), race.join(CERTIFICATE));
    if !certificate.is_file() {
        run_on("openssl genrsa -out", &[&key])?;
        let request = "openssl req -x509 -subj /CN=race -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE -key";
        let text = run_on(request, &[&key])?;
        write(&key, &(crate::read(&key)? + &text))?;
        write(&certificate, &text)?;
    }
    Ok(key)
}

/// A port that nobody listens on, below those that the system gives to clients: one that dials a
/// killed server could otherwise get the server's port itself.
pub(crate) fn free_port() -> Result<u16, String> {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let offset = u16::try_from(std::process::id() % u32::from(PORTS)).unwrap_or(0);
    let next = |_| FIRST_PORT + (NEXT.fetch_add(1, Ordering::Relaxed) % PORTS + offset) % PORTS;
    let free = (0..PORTS)
        .map(next)
        .find(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok());
    free.ok_or_else(|| "no free port".to_owned())
}
