//! `chronik-server dev`: a cluster on this machine, one real process per node.

mod layout;
mod node;
pub(crate) mod throwaway;

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use chronik_runtime::signals::{self, StopSignal};
use chronik_settings::EPHEMERAL_HOST;
use clap::Args;
use rustix::process::set_parent_process_death_signal;

use crate::ephemeral::{self, scratch::Scratch};
use layout::Ports;
use node::{Node, RESTART_AFTER, stop_signal};

/// How often the processes are looked at.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);
/// The same until all are ready.
const START_INTERVAL: Duration = Duration::from_millis(10);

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
    /// Run for a test: on free ports, with temporary data. Prints one line of JSON when ready, and ends when standard input closes.
    #[arg(long, conflicts_with = "data_dir")]
    ephemeral: bool,
}

/// Runs the cluster until a signal asks for a stop.
pub(crate) fn run(flags: &DevFlags) -> ExitCode {
    let run_in = |scratch: Option<&Scratch>| {
        let mut nodes = Vec::new();
        let served = serve(flags, scratch, &mut nodes);
        let stopped = stop(&mut nodes);
        served.and(stopped)
    };
    let ran = if flags.ephemeral {
        Scratch::create().and_then(|scratch| run_in(Some(&scratch)))
    } else {
        claim(&flags.data_dir).and_then(|_lock| run_in(None))
    };
    match ran {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            chronik_runtime::complain(&error);
            ExitCode::FAILURE
        }
    }
}

/// Makes this process, a node, end when `dev` is killed or its terminal is closed.
pub(crate) fn end_with_parent(is_ephemeral: bool) {
    // The call fails only for a number that is no signal.
    let _set = set_parent_process_death_signal(Some(stop_signal(is_ephemeral)));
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

/// `scratch` is the directory of an ephemeral cluster.
fn serve(flags: &DevFlags, scratch: Option<&Scratch>, nodes: &mut Vec<Node>) -> io::Result<()> {
    let stop = watch_for_stop(flags.ephemeral)?;
    let goes_on = |interval| stop.recv_timeout(interval).is_err();
    let root = scratch.map_or(flags.data_dir.as_path(), Scratch::path);
    let host = scratch.map_or("localhost", |_| EPHEMERAL_HOST);
    let (ports, _reserved) = if flags.any_port || flags.ephemeral {
        layout::free_ports(flags.nodes, host)?
    } else {
        (layout::usual_ports(flags.nodes), Vec::new())
    };
    let cluster_id = scratch.map_or_else(|| layout::lasting_id(flags.nodes), Scratch::name);
    for (id, own) in (1..).zip(&ports) {
        let file = layout::cluster_file(&cluster_id, id, host, *own, &ports);
        nodes.push(Node::start(root, id, &file, flags.ephemeral)?);
    }
    while !are_ready(nodes, flags.ephemeral)? {
        if !goes_on(START_INTERVAL) {
            return Ok(());
        }
    }
    if let Some(scratch) = scratch {
        let lines: Vec<_> = nodes.iter().filter_map(Node::line).collect();
        ephemeral::print(&ephemeral::line_of_cluster(&lines, scratch));
    } else {
        announce(nodes, &ports);
    }
    // The stdout of an ephemeral cluster has one line.
    let tell = |news: &str| match scratch {
        Some(_) => chronik_runtime::complain(&news),
        None => say(news),
    };
    while goes_on(LOOK_INTERVAL) {
        for node in &mut *nodes {
            node.pass_log_on();
            if let Some(news) = node.keep_running()? {
                tell(&news);
            }
        }
    }
    tell("stopping");
    Ok(())
}

fn watch_for_stop(is_ephemeral: bool) -> io::Result<Receiver<StopSignal>> {
    let (stop_in, stop) = channel();
    let send = move |signal| {
        let _heard = stop_in.send(signal);
    };
    if is_ephemeral {
        signals::on_stop_or_closed_input(send)?;
    } else {
        signals::on_stop(send)?;
    }
    Ok(stop)
}

fn are_ready(nodes: &mut [Node], is_ephemeral: bool) -> io::Result<bool> {
    nodes.iter_mut().for_each(Node::pass_log_on);
    let ready = nodes
        .iter_mut()
        .try_fold(true, |all, node| Ok(node.is_ready()? && all));
    ready.map_err(|error: io::Error| {
        if is_ephemeral {
            return error;
        }
        io::Error::other(format!(
            "{error}\nWith `dev`, --any-port chooses free ports and --data-dir another directory."
        ))
    })
}

/// Stops all nodes at once, waits for each, and returns the first failure.
fn stop(nodes: &mut [Node]) -> io::Result<()> {
    let asked = (nodes.iter_mut()).filter_map(|node| node.ask_to_stop().then_some(node));
    let asked: Vec<_> = asked.collect();
    let ends: Vec<_> = asked.into_iter().map(Node::wait).collect();
    nodes.iter_mut().for_each(Node::pass_log_on);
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
