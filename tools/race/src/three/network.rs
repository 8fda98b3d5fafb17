//! A network namespace for each node. The race has one too: it is the router between them, and has the clients.

use std::fs;
use std::net::Ipv4Addr;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use super::{NODES, delay};
use crate::process::{Process, Undo, run, split};

/// What the way between two nodes takes while they are far apart, there and back.
pub(super) const ROUND_TRIP: Duration = Duration::from_millis(2);
/// Set in the race that has been started again in namespaces of its own.
const IS_INSIDE: &str = "CHRONIK_RACE_INSIDE";
const UNSHARE: [&str; 2] = ["--net", "--mount"];
const ALL_NODES: &str = "10.77.0.0/16";
const DELAY_DEVICE: &str = "far";
const DELAY_TABLE: u32 = 77;
const KEEPER_DEADLINE: Duration = Duration::from_secs(30);

/// Node N is at 10.77.N.2, behind the router's 10.77.N.1.
#[derive(Debug)]
pub(crate) struct Network {
    /// By node: a process that keeps its namespace while the server is down.
    keepers: Vec<Process>,
}

/// Starts this program again, with a network and mounts that end with it. Returns whether it has them: that takes root.
pub(crate) fn enter_namespaces() -> Result<bool, String> {
    if std::env::var_os(IS_INSIDE).is_some() {
        if !run("ip -oneline link show up")?.is_empty() {
            return Err(format!("this network is in use: unset {IS_INSIDE}"));
        }
        return run("ip link set lo up").map(|_| true);
    }
    if run(&format!("unshare {} ip link", UNSHARE.join(" "))).is_err() {
        return Ok(false);
    }
    let own = std::env::current_exe().map_err(|error| error.to_string())?;
    let mut again = Command::new("unshare");
    again
        .args(UNSHARE)
        .arg(own)
        .args(std::env::args_os().skip(1));
    Err(format!("unshare: {}", again.env(IS_INSIDE, "1").exec()))
}

impl Network {
    /// Only after [`enter_namespaces`] has said yes.
    pub(crate) fn new(folder: &Path) -> Result<Self, String> {
        // Delayed packets come back by another device than the one that leads to their sender.
        for (key, value) in [
            ("ip_forward", "1"),
            ("conf/all/rp_filter", "0"),
            ("conf/default/rp_filter", "0"),
        ] {
            crate::write(&Path::new("/proc/sys/net/ipv4").join(key), value)?;
        }
        let keepers = (1..=NODES.into()).map(|id| connect(id, folder));
        Ok(Self {
            keepers: keepers.collect::<Result<_, _>>()?,
        })
    }

    pub(crate) fn host(id: u32) -> Ipv4Addr {
        Ipv4Addr::new(10, 77, u8::try_from(id).expect("there are three nodes"), 2)
    }

    /// The beginning of a command line that runs on a node.
    pub(crate) fn inside(&self, id: u32) -> Vec<String> {
        split(&inside(&self.keepers[id as usize - 1]))
    }

    /// Packets between this node and the others vanish. Clients still reach it.
    pub(super) fn cut_off(&self, id: u32) -> Result<Vec<Undo>, String> {
        let host = Self::host(id);
        let others = (1..=NODES.into()).filter(|other| *other != id);
        let pairs = others.flat_map(|other| [(id, Self::host(other)), (other, host)]);
        pairs
            .map(|(from, to)| rule(&format!("iif node{from} to {to} blackhole")))
            .collect()
    }

    /// Packets from node to node take half of [`ROUND_TRIP`] longer. Those of clients do not.
    pub(super) fn set_far_apart(&self) -> Result<Vec<Undo>, String> {
        // Not every kernel has `netem`.
        delay::start(DELAY_DEVICE, ROUND_TRIP / 2)?;
        let mut undo = vec![Undo(format!("ip link delete {DELAY_DEVICE}"), None)];
        run(&format!("ip link set {DELAY_DEVICE} up txqueuelen 10000"))?;
        run(&format!(
            "ip route add {ALL_NODES} dev {DELAY_DEVICE} table {DELAY_TABLE}"
        ))?;
        for id in 1..=NODES {
            undo.push(rule(&format!("iif node{id} lookup {DELAY_TABLE}"))?);
        }
        Ok(undo)
    }
}

/// Makes a node's namespace and its link to the router. Returns its keeper.
fn connect(id: u32, folder: &Path) -> Result<Process, String> {
    let command = split("unshare --net sleep infinity");
    let keeper = Process::spawn(&command, folder, &folder.join("network.log"))?;
    let (pid, began) = (keeper.pid(), Instant::now());
    while !fs::read_to_string(format!("/proc/{pid}/comm")).is_ok_and(|it| it.trim() == "sleep") {
        if began.elapsed() > KEEPER_DEADLINE {
            return Err(format!("no network namespace; {}", keeper.last_words()));
        }
        thread::sleep(Duration::from_millis(2));
    }
    let (inside, host, router) = (inside(&keeper), Network::host(id), format!("10.77.{id}.1"));
    for line in [
        format!("ip link add name node{id} up type veth peer name eth0 netns {pid}"),
        format!("ip address add {router}/24 dev node{id}"),
        format!("{inside} ip link set lo up"),
        format!("{inside} ip link set eth0 up"),
        format!("{inside} ip address add {host}/24 dev eth0"),
        format!("{inside} ip route add default via {router}"),
    ] {
        run(&line)?;
    }
    Ok(keeper)
}

fn inside(keeper: &Process) -> String {
    format!("nsenter --net --target {}", keeper.pid())
}

/// A rule of the router. What is addressed to the router itself, which has the clients, comes before all rules.
fn rule(rule: &str) -> Result<Undo, String> {
    run(&format!("ip rule add {rule}"))?;
    Ok(Undo(format!("ip rule delete {rule}"), None))
}
