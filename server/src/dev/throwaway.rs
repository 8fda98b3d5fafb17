//! The broker into which `backup drill` restores.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use chronik_backup::Throwaway;
use chronik_client::BrokerAddress;

use crate::banner::STARTED;

const HOST: &str = "127.0.0.1";
/// Only this machine reaches it, and its logs stay as they were restored.
const SETTINGS: &str = "\
listeners=PLAINTEXT://127.0.0.1:0
metrics.listener=127.0.0.1:0
log.cleaner.enable=false
log.retention.check.interval.ms=31536000000
";
const START_TIME: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(20);

/// Starts a standalone server in an empty directory, and waits until it serves. It ends with this process.
pub(crate) fn start(directory: &Path) -> io::Result<Throwaway> {
    let (settings, log) = (
        directory.join("server.properties"),
        directory.join("server.log"),
    );
    fs::write(&settings, SETTINGS)?;
    let process = Command::new(std::env::current_exe()?)
        .args(["dev-node", "--advertise", HOST, "--config"])
        .arg(settings)
        .arg("--data-dir")
        .arg(directory.join("data"))
        // Variables are settings, and may be those of a real server.
        .env_clear()
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(File::create(&log)?)
        .spawn()?;
    let address = BrokerAddress {
        host: HOST.to_owned(),
        port: 0,
    };
    let mut broker = Throwaway { process, address };
    let deadline = Instant::now() + START_TIME;
    loop {
        let has_ended = broker.process.try_wait()?.is_some();
        let said = fs::read_to_string(&log)?;
        if let Some(port) = port_of(&said).filter(|_| said.contains(STARTED)) {
            broker.address.port = port;
            return Ok(broker);
        }
        if has_ended || Instant::now() > deadline {
            return Err(io::Error::other(
                said.lines().next_back().unwrap_or("it says nothing"),
            ));
        }
        std::thread::sleep(POLL);
    }
}

/// The port for Kafka's clients, from the event that tells of the start.
fn port_of(log: &str) -> Option<u16> {
    let (_, rest) = log.split_once(&format!("\"listeners\":\"PLAINTEXT://{HOST}:"))?;
    rest.split(|it: char| !it.is_ascii_digit())
        .next()?
        .parse()
        .ok()
}
