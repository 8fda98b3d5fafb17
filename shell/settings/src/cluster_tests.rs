//! Cluster files with several nodes.

use super::super::cluster_file::{self, ClusterFile};
use super::*;

fn listed(id: i32) -> String {
    format!(
        "[[peers]]\nid = {id}\nkafka = \"n{id}:9092\"\nwal = \"n{id}:9291\"\nraft = \"n{id}:5001\"\n"
    )
}

fn read(text: &str) -> Result<ClusterFile, ConfigFailure> {
    cluster_file::read("n.toml", text, None)
}

fn cluster(text: &str) -> Cluster {
    read(text).unwrap().cluster.expect("several nodes")
}

#[test]
fn a_node_knows_the_others_and_where_to_listen() {
    let list = [1, 2, 3].map(listed).concat();
    let found = cluster(&format!("node_id = 2\n{list}"));
    let ids: Vec<_> = found.list.iter().map(|it| it.node_id.unwrap().0).collect();
    assert_eq!(ids, [1, 2, 3]);
    assert_eq!(
        found.list[0].brokers.as_ref().unwrap().to_string(),
        "n1:9291"
    );
    assert_eq!(found.list[0].quorum.to_string(), "n1:5001");
    assert_eq!(found.quorum, HostPort::new("n2", 5001));
    assert_eq!(found.brokers.bind, HostPort::new("n2", 9291));
    let bind = "[bind]\nwal = \"0.0.0.0:9291\"\nraft = \"0.0.0.0:5001\"\n";
    let found = cluster(&format!("node_id = 2\n{bind}{list}"));
    assert_eq!(found.quorum, HostPort::new("0.0.0.0", 5001));
    assert_eq!(found.brokers.bind, HostPort::new("0.0.0.0", 9291));
    assert_eq!(found.brokers.advertised, HostPort::new("n2", 9291));
}

#[test]
fn the_command_line_says_which_node_of_a_shared_file_this_is() {
    let list = [1, 2].map(listed).concat();
    let found = cluster_file::read("n.toml", &list, Some(2)).unwrap();
    let found = found.cluster.expect("several nodes");
    assert_eq!(found.advertised, HostPort::new("n2", 5001));
}

#[test]
fn nodes_on_one_host_are_counted_by_id() {
    let list = [1, 5, 3].map(listed).concat().replace("n5:5001", "n3:5002");
    let place = |id| {
        cluster(&format!("node_id = {id}\n{list}"))
            .shared_host
            .map(|it| it.place)
    };
    assert_eq!([1, 3, 5].map(place), [None, Some(0), Some(1)]);
}

#[test]
fn all_nodes_arrive_at_one_cluster_id() {
    let [one, two, three] = [1, 2, 3].map(listed);
    let id = cluster_id(&cluster(&format!("node_id = 1\n{one}{two}{three}")).list);
    assert_eq!(
        id,
        cluster_id(&cluster(&format!("node_id = 3\n{three}{one}{two}")).list)
    );
    assert_ne!(
        id,
        cluster_id(&cluster(&format!("node_id = 1\n{one}{two}")).list)
    );
    // Founders of different versions have to agree on it.
    assert_eq!(id, "uHY4WgArfmKvAlH2C4ssdQ");
    let file = read(&format!(
        "node_id = 1\ncluster_id = \"own\"\n{one}{two}{three}"
    ));
    let mut settings = file.unwrap().settings.into_iter();
    let written = settings.find(|setting| setting.name == "cluster.id");
    assert_eq!(written.map(|setting| setting.value).as_deref(), Some("own"));
}

#[test]
fn each_mistake_has_a_line_that_says_what_to_do() {
    let check = |text: &str, expected: &[&str]| {
        let failure = read(text).expect_err(text);
        assert_eq!(failure.exit_status(), 78, "{failure}");
        let message = failure.to_string();
        let lines: Vec<&str> = message.lines().collect();
        assert_eq!(lines.len(), expected.len(), "{message}");
        for (line, part) in lines.iter().zip(expected) {
            assert!(line.starts_with("n.toml: "), "{line}");
            assert!(line.contains(part), "{line}: {part}");
        }
    };
    let (one, two) = (listed(1), listed(2));
    check(
        &format!("{one}{two}"),
        &["write which of the nodes 1, 2 in [[peers]] this one is"],
    );
    check(
        &format!("node_id = 4\n{one}{two}"),
        &["lists the nodes 1, 2: add this node there, or correct node_id"],
    );
    let same_id = two.replace("id = 2", "id = 1");
    check(
        &format!("node_id = 1\n{one}{same_id}"),
        &["give each node an id of its own"],
    );
    let same_address = two.replace("n2:5001", "n1:9291");
    check(
        &format!("node_id = 1\n{one}{same_address}"),
        &["n1:9291 as wal of node 1 and raft of node 2: give each an address of its own"],
    );
    let missing = two.replace("wal", "#").replace("raft", "#");
    check(
        &format!("node_id = 1\n{one}{missing}"),
        &["node 2 in [[peers]] has no wal", "as raft = \"host:port\""],
    );
    let wildcard = two.replace("n2:5001", "0.0.0.0:5001");
    check(
        &format!("node_id = 1\n{one}{wildcard}"),
        &["nobody can connect to 0.0.0.0:5001"],
    );
    let one_port = "[bind]\nwal = \":1\"\nraft = \":1\"\n";
    check(
        &format!("node_id = 1\n{one_port}{one}{two}"),
        &["bind.wal and bind.raft have port 1"],
    );
}
