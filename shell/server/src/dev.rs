//! `chronik-server dev`: a cluster on this machine, one real process per node.

mod layout;
mod node;
pub(crate) mod throwaway;

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::mpsc::channel;
use std::time::Duration;

use chronik_runtime::signals;
use clap::Args;
use rustix::process::{Signal, set_parent_process_death_signal};

use layout::Ports;
use node::{Node, RESTART_AFTER};

/// How often the processes are looked at.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);

/// Flags of `dev`.
#[derive(Debug, Args)]
pub(crate) struct DevFlags {
    /// Number of nodes.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=9))]
    nodes: u16,
    /// Where the nodes keep their data, cluster files and logs.
    #[arg(long, value_name = "DIR", default_value = "./chronik-dev")]
    data_dir: PathBuf,
    /// Use any free ports, not those from 9092, 9291, 5001 and 9990 on.
    #[arg(long)]
    any_port: bool,
}

/// Runs the cluster until a signal asks for a stop.
pub(crate) fn run(flags: &DevFlags) -> ExitCode {
    let ran = claim(&flags.data_dir).and_then(|_lock| {
        let mut nodes = Vec::new();
        let served = serve(flags, &mut nodes);
        let stopped = stop(nodes);
        served.and(stopped)
    });
    match ran {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            chronik_runtime::complain(&error);
            ExitCode::FAILURE
        }
    }
}

/// Makes this process, a node, end when `dev` is killed or its terminal is closed.
pub(crate) fn end_with_parent() {
    // The call fails only for a number that is no signal.
    let _set = set_parent_process_death_signal(Some(Signal::TERM));
}

/// Locks the directory, so that a second `dev` does not overwrite the files of the first.
fn claim(root: &Path) -> io::Result<File> {
    let unusable = |reason: String| {
        let root = root.display();
        io::Error::other(format!(
            "cannot use {root}: {reason}. Choose another directory with --data-dir."
        ))
    };
    let lock = fs::create_dir_all(root).and_then(|()| File::create(root.join(".lock")));
    let lock = lock.map_err(|error| unusable(error.to_string()))?;
    match lock.try_lock() {
        Ok(()) => Ok(lock),
        Err(fs::TryLockError::WouldBlock) => Err(unusable("another cluster runs there".to_owned())),
        Err(fs::TryLockError::Error(error)) => Err(unusable(error.to_string())),
    }
}

fn serve(flags: &DevFlags, nodes: &mut Vec<Node>) -> io::Result<()> {
    let (stop_in, stop) = channel();
    signals::on_stop(move |signal| {
        let _heard = stop_in.send(signal);
    })?;
    let goes_on = || stop.recv_timeout(LOOK_INTERVAL).is_err();
    let ports = if flags.any_port {
        layout::free_ports(flags.nodes)?
    } else {
        layout::usual_ports(flags.nodes)
    };
    for (id, own) in (1..).zip(&ports) {
        let file = layout::cluster_file(id, *own, &ports);
        nodes.push(Node::start(&flags.data_dir, id, &file)?);
    }
    while !are_ready(nodes)? {
        if !goes_on() {
            return Ok(());
        }
    }
    announce(nodes, &ports);
    while goes_on() {
        for node in &mut *nodes {
            if let Some(news) = node.keep_running()? {
                say(&news);
            }
        }
    }
    say("stopping");
    Ok(())
}

fn are_ready(nodes: &mut [Node]) -> io::Result<bool> {
    let ready = nodes
        .iter_mut()
        .try_fold(true, |all, node| Ok(node.is_ready()? && all));
    ready.map_err(|error: io::Error| {
        io::Error::other(format!(
            "{error}\nWith `dev`, --any-port chooses free ports and --data-dir another directory."
        ))
    })
}

/// Stops all nodes at once, waits for each, and returns the first failure.
fn stop(mut nodes: Vec<Node>) -> io::Result<()> {
    nodes.retain_mut(Node::ask_to_stop);
    let ends: Vec<_> = nodes.iter_mut().map(Node::wait).collect();
    ends.into_iter().collect()
}

fn announce(nodes: &[Node], ports: &[Ports]) {
    for (node, Ports { kafka, metrics, .. }) in nodes.iter().zip(ports) {
        let (id, pid, log) = (node.id, node.pid(), node.log_path());
        say(&format!(
            "node {id}  pid {pid}  localhost:{kafka}  http://localhost:{metrics}/metrics  {}",
            log.display()
        ));
    }
    let brokers = ports.iter().map(|own| format!("localhost:{}", own.kafka));
    let brokers = brokers.collect::<Vec<_>>().join(",");
    let program = crate::args::program();
    let (pid, seconds) = (nodes.first().map_or(0, Node::pid), RESTART_AFTER.as_secs());
    say(&format!(
        "
The cluster is ready. Try in another terminal:

  B={brokers}
  {program} topic create hello --partitions 3 -X $B
  echo hi | {program} produce hello -X $B
  kill -9 {pid}
  {program} topic describe hello -X $B
  {program} consume hello --from-beginning --exit-at-end -X $B

A node that ends is started again after {seconds} s. Ctrl-C stops all nodes."
    ));
}

/// Nobody may be reading; the cluster runs all the same.
fn say(line: &str) {
    drop(writeln!(io::stdout(), "{line}"));
}
