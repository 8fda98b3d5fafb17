//! Puts a broker together, runs it, and takes it down.

mod cluster;
mod directory;
mod expiry_time;
mod groups;
mod health;
mod inodes;
mod lags;
mod listeners;
mod logins;
mod obstacles;
mod open_files;
mod overruled;
mod own_rights;
mod ports;
mod process;
pub(crate) mod recover;
mod retirement;
mod service;
mod startup;
mod state;
mod teams;

use std::fmt;
use std::io::{self, Read};
use std::net::SocketAddr;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

use chronik_http::{Node, Port};
use chronik_node::Identity;
use chronik_ports::tls;
use chronik_runtime::clock::Clock;
use chronik_runtime::{log, signals};
use chronik_settings::{Place, ServerConfig, ServerFlags};

use crate::hub::HubEvent;
use crate::logging;
use crate::remote::Bucket;
use crate::staging::StagingBucket;
use directory::DataDirectory;
use process::Process;
use startup::Startup;
pub(crate) use state::let_others_lock;

/// What the program around a broker gives it.
#[derive(Debug)]
pub struct Program {
    /// The commit of the sources, for the status.
    pub commit: &'static str,
    /// Makes all services, by their ports.
    pub ports: fn(&Arc<dyn Node>, &ServerConfig) -> Vec<Port>,
    /// Reads the password of `--bootstrap-user` as the commands read theirs.
    pub read_password: fn(&mut dyn Read) -> io::Result<String>,
    /// Tells that the server is ready.
    pub announce: fn(&Ready<'_>),
}

/// A server that has begun to serve.
#[derive(Debug)]
pub struct Ready<'a> {
    /// With the ports that were bound for Kafka's protocol.
    pub config: &'a ServerConfig,
    /// The node and its cluster.
    pub identity: &'a Identity,
    /// The ports for HTTP that are open.
    pub bound: &'a [(Place, SocketAddr)],
    /// The log is text, and not JSON.
    pub to_people: bool,
    /// The time since the start.
    pub after: Duration,
}

/// Why a server does not run, and the exit status for that (sysexits where they fit).
#[derive(Debug)]
pub(crate) struct Failure {
    status: u8,
    message: String,
}

impl Failure {
    const RUNTIME: u8 = 1;
    const LATER_VERSION: u8 = 65;
    const PORT_IN_USE: u8 = 69;
    const BUG: u8 = 70;
    const CANNOT_CREATE: u8 = 73;
    const DISK: u8 = 74;
    const SHORTAGE: u8 = 75;
    const CONFIG: u8 = 78;

    fn new(status: u8, message: impl Into<String>) -> Self {
        Self {
            status,
            message: message.into(),
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

/// Runs a server until it is told to stop.
pub fn run(flags: &ServerFlags, program: &Program) -> ExitCode {
    let started = Instant::now();
    let config = match chronik_settings::load(flags) {
        Ok(config) => config,
        Err(failure) => {
            chronik_runtime::complain(&failure);
            return ExitCode::from(failure.exit_status());
        }
    };
    let to_people = match logging::start(config.log.format, &config.log.level) {
        Ok(to_people) => to_people,
        Err(error) => {
            chronik_runtime::complain(&error);
            return ExitCode::from(Failure::RUNTIME);
        }
    };
    log!(INFO, "{}", config.sizing);
    for note in &config.notes {
        log!(INFO, "{note}");
    }
    for warning in &config.warnings {
        log!(WARN, "{warning}");
    }
    service::notify(service::STARTING);
    let served = serve(config, program, started, to_people);
    crate::audit::end_window();
    match served {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            chronik_runtime::complain(&failure);
            ExitCode::from(failure.status)
        }
    }
}

fn serve(
    mut config: ServerConfig,
    program: &Program,
    started: Instant,
    to_people: bool,
) -> Result<(), Failure> {
    signals::outlive_hangups()
        .map_err(|error| Failure::new(Failure::RUNTIME, error.to_string()))?;
    if config.is_ephemeral {
        chronik_disk::durability::give_up();
    }
    let clock = Clock::of_node();
    let open = |config: &mut ServerConfig| {
        let stores = tls::load(config, clock.now().wall_ms / 1_000);
        let stores = stores.map_err(|problem| Failure::new(Failure::CONFIG, problem))?;
        let logins = logins::load(config)?;
        own_rights::check(config, &stores)?;
        let bucket = Bucket::with_attachable(open_bucket(config)?, &config.attachable);
        let staging = config.staging.as_ref().map(StagingBucket::open).transpose();
        let buckets = bucket.and_then(|bucket| Ok((bucket, staging?)));
        let buckets = buckets.map_err(|problem| Failure::new(Failure::CONFIG, problem))?;
        let directory = DataDirectory::open(config)?;
        Ok((stores, logins, buckets, directory, listeners::bind(config)?))
    };
    let (stores, logins, buckets, directory, sockets) = open_or_stay_alone(&mut config, open)?;
    let (events_in, events) = channel();
    let startup = Startup {
        config: &config,
        program,
        sockets,
        logins,
        stores,
        buckets,
        clock,
        events_in: events_in.clone(),
        events,
    };
    // From here on a signal is a wish: whatever is served by then is stopped cleanly.
    let shutdown_timeout = config.shutdown_timeout;
    let on_stop = move |_signal| {
        process::end_at_last(shutdown_timeout);
        service::notify(service::STOPPING);
        drop(events_in.send(HubEvent::Stop));
    };
    let watched = if config.is_ephemeral {
        signals::on_stop_or_closed_input(on_stop)
    } else {
        signals::on_stop(on_stop)
    };
    watched.map_err(|error| Failure::new(Failure::RUNTIME, error.to_string()))?;
    let Some(mut running) = startup.run(directory)? else {
        return Ok(());
    };
    cluster::await_others(&config, &mut running.process);
    (program.announce)(&Ready {
        config: &config,
        identity: &running.identity,
        bound: &running.bound,
        to_people,
        after: started.elapsed(),
    });
    service::notify(service::SERVING);
    running.process.run()
}

/// The only voter goes on as a standalone server if what it lacks is needed only by a node of a cluster.
fn open_or_stay_alone<T>(
    config: &mut ServerConfig,
    open: impl Fn(&mut ServerConfig) -> Result<T, Failure>,
) -> Result<T, Failure> {
    open(config).or_else(|cause| {
        let is_of_settings = matches!(cause.status, Failure::CONFIG | Failure::PORT_IN_USE);
        let Some(alone) = config.alone.take().filter(|_| is_of_settings) else {
            return Err(cause);
        };
        *config = *alone;
        open(config).inspect(|_| log!(WARN, "{}", chronik_settings::stays_alone(&cause)))
    })
}

/// Earlier versions took the keys of a plug-in without effect, so those never stop a start.
fn open_bucket(config: &mut ServerConfig) -> Result<Option<Bucket>, Failure> {
    let Some(settings) = &config.bucket else {
        return Ok(None);
    };
    match Bucket::open(settings) {
        Ok(bucket) => {
            log!(INFO, "tiered storage has its bucket at {}", settings.url);
            Ok(Some(bucket))
        }
        Err(why) if settings.is_of_plugin => {
            let warning = config.give_up_bucket(&why);
            log!(WARN, "{warning}");
            Ok(None)
        }
        Err(why) => Err(Failure::new(
            Failure::CONFIG,
            format!("chronik.remote.url: {why}"),
        )),
    }
}

fn disk_failure(error: &dyn fmt::Display) -> Failure {
    Failure::new(Failure::DISK, error.to_string())
}

/// A broker that serves.
struct Running {
    process: Process,
    identity: Arc<Identity>,
    bound: Vec<(Place, SocketAddr)>,
    /// Held until the end: one instance per directory.
    _lock: chronik_disk::lock::DirectoryLock,
}
