//! What a server becomes under Kafka's keys for a cluster.

use super::*;

const LISTENERS: &str = "node.id=1\nlisteners=PLAINTEXT://:9092,CONTROLLER://:9093\n";

fn on_a_pod(text: &str, variables: &[(String, String)]) -> Result<ServerConfig, ConfigFailure> {
    let flags = ServerFlags {
        config: Some("f".into()),
        ..ServerFlags::default()
    };
    load_from(&flags, variables, &|path| match path.to_str() {
        Some("f") => Ok(format!("{LISTENERS}{text}").into()),
        Some("/proc/sys/kernel/hostname") => Ok("pod\n".into()),
        Some("/etc/hosts") => Ok("::1 localhost # pod\n192.0.2.7\tpod.example pod\n".into()),
        _ => Err(io::ErrorKind::NotFound.into()),
    })
}

#[track_caller]
fn check(text: &str, expected: &str) {
    let found = match on_a_pod(text, &[]) {
        Err(failure) => format!("refused: {failure}"),
        Ok(config) => {
            let kind = match (&config.cluster, &config.alone) {
                (None, _) => format!("standalone {:?}", config.warnings),
                (Some(it), None) => format!("node at {}", it.advertised),
                (Some(it), Some(_)) => format!("only voter at {}", it.advertised),
            };
            let clients = config.listeners.first().map(|it| it.advertised.to_string());
            let (clients, data) = (clients.unwrap_or_default(), config.data_dir.display());
            format!("{kind}, {clients}, {data}, {}", config.metrics.address.port)
        }
    };
    assert!(found.contains(expected), "{found}");
}

#[test]
fn the_only_voter_is_a_cluster_with_the_defaults_of_a_single_server() {
    let own = "only voter at localhost:9093, localhost:9092, ./chronik-data, 9990";
    let text = "controller.quorum.voters=1@localhost:9093";
    check(text, own);
    check("controller.quorum.bootstrap.servers=127.0.0.1:9093", own);
    assert_eq!(on_a_pod(text, &[]).unwrap().first_cluster_id(), None);
    check(
        "controller.quorum.bootstrap.servers=A:1\nadvertised.listeners=PLAINTEXT://a:2,CONTROLLER://a:1",
        "only voter at a:1",
    );
}

#[test]
fn a_node_whose_list_names_another_never_serves_alone() {
    let listing = |address| format!("controller.quorum.bootstrap.servers={address}\n");
    check(
        &listing("localhost:9193"),
        "node at localhost:9093, localhost:9092, ./chronik-data, 9991",
    );
    check(&listing("192.0.2.1:9093"), "node at pod.example:9093");
    let beside = "listeners=PLAINTEXT://127.0.0.2:9092,CONTROLLER://127.0.0.2:9093";
    check(&(listing("127.0.0.1:9093") + beside), "node at 127.0.0.2");
    check("controller.quorum.voters=2@a:9093", "it names only node 2");
}

#[test]
fn the_only_voter_says_why_it_stays_standalone() {
    let voter = |rest| format!("controller.quorum.voters=1@localhost:9093\n{rest}");
    let alone = "standalone [\"this server runs standalone, and no other node can join it: ";
    check(
        &voter("listeners=PLAINTEXT://:9092"),
        &format!("{alone}listeners has none for the quorum"),
    );
    check(
        "controller.quorum.voters=1@a:9093",
        &format!("{alone}advertised.listeners"),
    );
    check(
        &voter(
            "listeners=BROKER://:9092,CONTROLLER://:9093\nlistener.security.protocol.map=BROKER:SSL",
        ),
        &format!("{alone}say with listener.name.broker.ssl.client.auth"),
    );
}

#[test]
fn a_listener_without_a_host_is_advertised_under_the_name_of_the_machine() {
    check(
        "advertised.listeners=PLAINTEXT://:19092",
        "pod.example:19092",
    );
    check(
        "controller.quorum.voters=1@a:9093,2@b:9093",
        "pod.example:9092",
    );
    check(
        "process.roles=controller\nlisteners=CONTROLLER://:9093\ncontroller.quorum.bootstrap.servers=a:1,b:1",
        "node at pod.example:9093",
    );
}

#[test]
fn what_a_failed_template_leaves_is_refused() {
    check("controller.quorum.voters=", "it is empty");
    check("controller.quorum.bootstrap.servers=,", "it names no node");
    let empty = |variables: &[(String, String)]| {
        let flags = ServerFlags {
            config: Some("server.properties".into()),
            ..ServerFlags::default()
        };
        load_from(&flags, variables, &|_| Ok(Vec::new())).map(drop)
    };
    assert!(empty(&[]).unwrap_err().to_string().contains("is empty"));
    assert_eq!(
        empty(&[(
            "KAFKA_PROCESS_ROLES".to_owned(),
            "broker,controller".to_owned()
        )]),
        Ok(())
    );
    check("log.dirs=", "log.dirs: it is empty");
    check(
        "controller.quorum.voters=\ncontroller.quorum.bootstrap.servers=localhost:9093",
        "only voter",
    );
}

#[test]
fn founders_wait_for_their_whole_list() {
    let timeout = |rest: &str| {
        let text = format!("controller.quorum.voters=1@a:1,2@b:1\n{rest}");
        let timeout = on_a_pod(&text, &[]).unwrap().cluster.unwrap().timeout;
        timeout.map(|it| it.as_millis())
    };
    assert_eq!(timeout(""), None);
    assert_eq!(timeout("formation.timeout.ms=5"), Some(5));
}
