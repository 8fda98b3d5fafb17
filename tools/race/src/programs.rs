//! What takes part: binaries of this repository, Kafka's jars from Maven Central, and RabbitMQ from conda-forge.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::options::Options;

/// The version that tests/kafka-tools/pom.xml fetches.
pub(crate) const KAFKA_VERSION: &str = "4.4.0";
const RABBITMQ_VERSION: &str = "4.2.5";
const AMQP_CLIENT_VERSION: &str = "5.25.0";

/// Where everything is.
#[derive(Debug, Clone)]
pub(crate) struct Programs {
    pub(crate) server: PathBuf,
    /// An older `chronik-server`.
    pub(crate) before: Option<PathBuf>,
    pub(crate) bench: PathBuf,
    pub(crate) reference: PathBuf,
    pub(crate) kafka_jars: PathBuf,
    pub(crate) log4j: PathBuf,
}

impl Programs {
    /// Builds and fetches what is missing. `CHRONIK_SERVER`, `CHRONIK_BENCH`, `CHRONIK_REFERENCE` and
    /// `KAFKA_LIB` name others, which are taken as they are; so are those of `--binaries`.
    pub(crate) fn prepare(options: &Options) -> Result<Self, String> {
        let folder = match &options.binaries {
            Some(folder) => folder.canonicalize().map_err(crate::at(folder))?,
            None => target_folder().join("dist"),
        };
        let mut missing = Vec::new();
        let mut program = |variable: &str, package: &'static str| {
            std::env::var_os(variable).map_or_else(
                || {
                    missing.push(package);
                    folder.join(package)
                },
                PathBuf::from,
            )
        };
        let programs = Self {
            server: program("CHRONIK_SERVER", "chronik-server"),
            before: (options.before.as_ref())
                .map(|it| it.canonicalize().map_err(crate::at(it)))
                .transpose()?,
            bench: program("CHRONIK_BENCH", "chronik-bench"),
            reference: program("CHRONIK_REFERENCE", "chronik-reference"),
            kafka_jars: std::env::var_os("KAFKA_LIB").map_or_else(
                || crate::root().join("target/kafka-tools/lib"),
                PathBuf::from,
            ),
            log4j: crate::root().join("tests/kafka-tools/log4j2.xml"),
        };
        missing.retain(|it| !(options.volumes || options.day) || *it != "chronik-reference");
        if options.binaries.is_none() {
            build(&missing)?;
        }
        if let Some(package) = missing.iter().find(|it| !folder.join(it).is_file()) {
            return Err(format!(
                "{} has no {package}: build it, or leave out --binaries",
                folder.display()
            ));
        }
        if options.queues || !(options.without_kafka || options.volumes) {
            programs.fetch_kafka(options.tiered)?;
        }
        Ok(programs)
    }

    /// The folder with Kafka's `LocalTieredStorage`.
    pub(crate) fn tiered_jars(&self) -> PathBuf {
        self.kafka_jars.with_file_name("tiered")
    }

    fn fetch_kafka(&self, is_tiered: bool) -> Result<(), String> {
        if has_kafka(&self.kafka_jars) && (!is_tiered || fs::metadata(self.tiered_jars()).is_ok()) {
            return Ok(());
        }
        eprintln!("fetching Kafka {KAFKA_VERSION} from Maven Central");
        // The jars of another version must not stay on the class path.
        drop(fs::remove_dir_all(crate::root().join("target/kafka-tools")));
        run(Command::new("mvn")
            .args(["--quiet", "--batch-mode", "-f"])
            .args(["tests/kafka-tools/pom.xml", "package"]))?;
        if has_kafka(&self.kafka_jars) {
            return Ok(());
        }
        let folder = self.kafka_jars.display();
        Err(format!("no kafka_2.13-{KAFKA_VERSION}.jar in {folder}"))
    }
}

/// The folder with the jars of MirrorMaker 2. Fetches them if they are missing.
pub(crate) fn mirror_maker() -> Result<PathBuf, String> {
    let folder = crate::root().join("target/mirror-maker/lib");
    if fs::metadata(folder.join(format!("connect-mirror-{KAFKA_VERSION}.jar"))).is_err() {
        eprintln!("fetching MirrorMaker {KAFKA_VERSION} from Maven Central");
        drop(fs::remove_dir_all(&folder));
        run(Command::new("mvn")
            .args(["--quiet", "--batch-mode", "-f"])
            .args(["tests/mirror-maker/pom.xml", "package"]))?;
    }
    Ok(folder)
}

/// The folder in which RabbitMQ is installed, with its Java client in `java`. Fetches what is missing.
pub(crate) fn rabbitmq() -> Result<PathBuf, String> {
    let prefix = crate::root().join("target/rabbitmq");
    if !prefix.join("bin/rabbitmq-server").is_file() {
        eprintln!("fetching RabbitMQ {RABBITMQ_VERSION} from conda-forge");
        run(Command::new("micromamba")
            .args(["create", "--yes", "--quiet", "--prefix"])
            .arg(&prefix)
            .args(["--override-channels", "--channel", "conda-forge"])
            .arg(format!("rabbitmq-server={RABBITMQ_VERSION}")))?;
    }
    let jars = prefix.join("java");
    if !jars
        .join(format!("amqp-client-{AMQP_CLIENT_VERSION}.jar"))
        .is_file()
    {
        crate::remove(&jars)?;
        run(Command::new("mvn")
            .args(["--quiet", "--batch-mode"])
            .arg("org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy")
            .arg(format!(
                "-Dartifact=com.rabbitmq:amqp-client:{AMQP_CLIENT_VERSION}"
            ))
            .arg(format!("-DoutputDirectory={}", jars.display())))?;
    }
    Ok(prefix)
}

fn has_kafka(folder: &Path) -> bool {
    fs::metadata(folder.join(format!("kafka_2.13-{KAFKA_VERSION}.jar"))).is_ok()
}

fn build(programs: &[&str]) -> Result<(), String> {
    if programs.is_empty() {
        return Ok(());
    }
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.args(["build", "--profile=dist", "--locked"]);
    for program in programs {
        cargo.args([
            "-p",
            &program.replace("reference", "race"),
            "--bin",
            program,
        ]);
    }
    run(&mut cargo)
}

fn run(command: &mut Command) -> Result<(), String> {
    let status = command
        .current_dir(crate::root())
        .status()
        .map_err(|error| format!("{command:?}: {error}"))?;
    if status.success() {
        return Ok(());
    }
    Err(format!("{command:?}: {status}"))
}

/// Where cargo puts what it builds.
pub(crate) fn target_folder() -> PathBuf {
    let set = std::env::var_os("CARGO_TARGET_DIR").map(PathBuf::from);
    crate::root().join(set.unwrap_or_else(|| "target".into()))
}
