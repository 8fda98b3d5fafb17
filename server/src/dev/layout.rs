//! Ports and cluster files of the nodes that `dev` runs.

use std::io;
use std::net::TcpListener;

use chronik_ports::listen::listen;
use chronik_settings::HostPort;

/// The ports of one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Ports {
    pub(super) kafka: u16,
    wal: u16,
    raft: u16,
    pub(super) metrics: u16,
}

/// The ports that the documentation uses, node by node.
pub(super) fn usual_ports(nodes: u16) -> Vec<Ports> {
    let ports = |place| Ports {
        kafka: 9092 + place,
        wal: 9291 + place,
        raft: 5001 + place,
        metrics: 9990 + place,
    };
    (0..nodes).map(ports).collect()
}

/// Free ports, and the sockets that reserve them. The system gives a port that is bound to nobody else. These sockets do not
/// listen, so a node can still bind the port and listen there, also when it starts again.
pub(super) fn free_ports(nodes: u16, host: &str) -> io::Result<(Vec<Ports>, Vec<TcpListener>)> {
    let mut held = Vec::new();
    let mut pick = || -> io::Result<u16> {
        let sockets = listen(&HostPort::new(host, 0), None, false)?;
        let port = sockets[0].local_addr()?.port();
        held.extend(sockets);
        Ok(port)
    };
    let ports = |_| {
        Ok(Ports {
            kafka: pick()?,
            wal: pick()?,
            raft: pick()?,
            metrics: pick()?,
        })
    };
    let ports: io::Result<_> = (0..nodes).map(ports).collect();
    Ok((ports?, held))
}

/// The id of a cluster that keeps its data. It names the number of nodes, so data directories are refused with another
/// number, and accepted with other ports.
pub(super) fn lasting_id(nodes: u16) -> String {
    format!("dev-with-{nodes}-nodes")
}

/// The cluster file of the node with the ports `own`.
pub(super) fn cluster_file(
    cluster_id: &str,
    node_id: u16,
    host: &str,
    own: Ports,
    all: &[Ports],
) -> String {
    let (nodes, metrics) = (all.len(), own.metrics);
    let replicas = nodes.min(3);
    let in_sync = replicas / 2 + 1;
    let peer = |(id, ports)| format!("\n[[peers]]\nid = {id}\n{}", addresses(host, ports));
    let peers: Vec<String> = (1..).zip(all.iter().copied()).map(peer).collect();
    let (bind, peers) = (addresses(host, own), peers.concat());
    format!(
        r#"# Written by `chronik-server dev` at every start.
node_id = {node_id}
cluster_id = "{cluster_id}"
replication_factor = {replicas}
min_insync_replicas = {in_sync}

[bind]
{bind}metrics = "{host}:{metrics}"

[config]
"log.format" = "text"
{peers}"#
    )
}

fn addresses(host: &str, ports: Ports) -> String {
    let named = [
        ("kafka", ports.kafka),
        ("wal", ports.wal),
        ("raft", ports.raft),
    ];
    named
        .map(|(name, port)| format!("{name} = \"{host}:{port}\"\n"))
        .concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn three_nodes_have_the_documented_ports() {
        let ports = usual_ports(3);
        let file = cluster_file("c", 3, "localhost", ports[2], &ports);
        let bind = "[bind]\nkafka = \"localhost:9094\"\nwal = \"localhost:9293\"\nraft = \"localhost:5003\"\nmetrics = \"localhost:9992\"\n";
        assert!(file.contains(bind), "{file}");
        assert_eq!(file.matches("[[peers]]").count(), 3);
    }
}
