//! All sources together.

use super::*;

/// A file `server.properties` or `node.toml`, variables and flags.
pub(super) fn loaded(
    file: Option<(&str, &str)>,
    variables: &[(&str, &str)],
    mut flags: ServerFlags,
) -> Result<ServerConfig, ConfigFailure> {
    let variables: Vec<_> = variables
        .iter()
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
        .collect();
    flags.config = flags
        .config
        .or_else(|| file.map(|(path, _)| PathBuf::from(path)));
    load_from(&flags, &variables, &|asked| match file {
        Some((path, text)) if Path::new(path) == asked => Ok(text.as_bytes().to_vec()),
        _ => Err(io::ErrorKind::NotFound.into()),
    })
}

fn properties(text: &str) -> Result<ServerConfig, ConfigFailure> {
    loaded(
        Some(("server.properties", text)),
        &[],
        ServerFlags::default(),
    )
}

#[test]
fn only_the_prefix_changes_whom_a_port_asks_for_a_certificate() {
    let text = "node.id=1\ncontroller.quorum.voters=1@a:1,2@b:1\nssl.client.auth=requested\n\
        listeners=A://a:2,B://a:3,BROKER://a:4,CONTROLLER://a:1\nsearch.listener=a:5\n\
        listener.security.protocol.map=A:SSL,B:SSL,BROKER:SSL,CONTROLLER:SSL,METRICS:SSL\n\
        listener.name.b.ssl.client.auth=none";
    let config = properties(text).unwrap();
    let layers = Layers::of_static(&config.static_broker);
    let found: Vec<String> = (config.tls.iter())
        .map(|it| {
            format!(
                "{:?} {}",
                it.places,
                it.value(&layers, "ssl.client.auth").unwrap()
            )
        })
        .collect();
    let expected = [
        "[Listener(0), Search] requested",
        "[Listener(1)] none",
        "[Listener(2), Brokers] required",
        "[Quorum] required",
        "[Metrics] requested",
    ];
    assert_eq!(found, expected);
}

#[test]
fn nothing_has_to_be_said() {
    let config = loaded(None, &[], ServerFlags::default()).unwrap();
    assert_eq!((config.node_id, config.cluster_id.as_deref()), (None, None));
    assert_eq!(config.data_dir, Path::new("./chronik-data"));
    assert_eq!(config.listeners[0].bind, HostPort::new("localhost", 9092));
    assert!(config.listeners[0].local_only);
    assert_eq!(
        config.listeners[0].advertised,
        HostPort::new("localhost", 9092)
    );
    assert_eq!(config.metrics.address, HostPort::new("localhost", 9990));
    assert_eq!(config.limits.memory_bytes, 96 << 20);
    assert_eq!(config.limits.journal_bytes, 1 << 30);
    assert_eq!(config.log.level, "info");
    assert_eq!(config.log.format, LogFormat::Auto);
    assert!(config.metrics.kafka_names && config.metrics.partitions);
    assert_eq!(config.shutdown_timeout, Duration::from_secs(30));
    assert!(
        config.notes.is_empty() && config.warnings.is_empty(),
        "{config:?}"
    );
}

#[test]
fn flag_beats_environment_beats_file() {
    let file = (
        "server.properties",
        "node.id=1\nlog.dirs=/file\nlog.level=warn\nnum.partitions=1",
    );
    let variables = [
        ("KAFKA_NODE_ID", "2"),
        ("KAFKA_LOG_DIRS", "/env"),
        ("CHRONIK_LOG", "debug"),
    ];
    let flags = ServerFlags {
        node_id: Some(3),
        data_dir: Some("/flag,with comma".into()),
        log_level: Some("trace".to_owned()),
        ..ServerFlags::default()
    };
    let check = |variables: &[_], flags, id: i32, dir: &str, level: &str| {
        let config = loaded(Some(file), variables, flags).unwrap();
        assert_eq!(config.node_id, Some(NodeId(id)));
        assert_eq!(config.data_dir, Path::new(dir));
        assert_eq!(config.log.level, level);
        assert_eq!(config.static_broker["node.id"], id.to_string());
        assert_eq!(config.static_broker["log.dirs"], dir);
        assert_eq!(config.static_broker["num.partitions"], "1");
        assert_eq!(config.static_broker["log.level"], level);
    };
    check(&variables, flags, 3, "/flag,with comma", "trace");
    check(&variables, ServerFlags::default(), 2, "/env", "debug");
    check(&[], ServerFlags::default(), 1, "/file", "warn");
}

#[test]
fn an_older_name_in_a_stronger_source_wins() {
    let file = ("server.properties", "node.id=1\nlog.dirs=/file");
    let variables = [("KAFKA_BROKER_ID", "2"), ("KAFKA_LOG_DIR", "/env")];
    let config = loaded(Some(file), &variables, ServerFlags::default()).unwrap();
    assert_eq!(config.node_id, Some(NodeId(2)));
    assert_eq!(config.data_dir, Path::new("/env"));
}

#[test]
fn kafkas_own_file_works() {
    let config = properties(
        "process.roles=broker,controller\n\
         node.id=1\n\
         controller.quorum.bootstrap.servers=localhost:9093\n\
         listeners=PLAINTEXT://:9092,CONTROLLER://:9093\n\
         inter.broker.listener.name=PLAINTEXT\n\
         advertised.listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093\n\
         controller.listener.names=CONTROLLER\n\
         listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,\
         SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL\n\
         num.network.threads=3\n\
         num.io.threads=8\n\
         socket.send.buffer.bytes=102400\n\
         log.dirs=/tmp/kraft-combined-logs\n\
         num.partitions=1\n\
         offsets.topic.replication.factor=1\n\
         log.retention.hours=168\n\
         log.segment.bytes=1073741824\n",
    )
    .unwrap();
    assert_eq!(config.listeners.len(), 1);
    assert!(!config.listeners[0].local_only);
    assert_eq!(
        config.notes,
        ["accepted without effect: num.io.threads, num.network.threads"]
    );
    let [open] = config.warnings.as_slice() else {
        panic!("{:?}", config.warnings);
    };
    assert!(open.contains("plain text"), "{open}");
}

#[test]
fn a_file_made_for_kafka_3_works() {
    let config = properties(
        "log.message.downconversion.enable=true\n\
         log.message.timestamp.difference.max.ms=9223372036854775807\n\
         password.encoder.secret=x\n",
    )
    .unwrap();
    assert_eq!(
        config.notes,
        [
            "accepted without effect: log.message.downconversion.enable, \
             log.message.timestamp.difference.max.ms, password.encoder.secret"
        ]
    );
    assert!(config.warnings.is_empty(), "{:?}", config.warnings);
}

const PROVIDER: &str = "config.providers=env\n\
     config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider\n";

#[test]
fn config_providers_give_values_to_files_and_to_the_environment() {
    let file = format!("{PROVIDER}broker.rack=${{env:THREE}}\nnum.partitions=${{env:THREE}}");
    let file = Some(("server.properties", file.as_str()));
    let variables = [("THREE", "3"), ("KAFKA_BROKER_RACK", "r${env:THREE}")];
    let config = loaded(file, &variables, ServerFlags::default()).unwrap();
    assert_eq!(config.static_broker["num.partitions"], "3");
    assert_eq!(config.static_broker["broker.rack"], "r3");
    let (notes, warnings) = (config.notes, config.warnings);
    assert!(
        notes.is_empty() && warnings.is_empty(),
        "{notes:?} {warnings:?}"
    );
    let variables = [
        ("THREE", "3"),
        ("KAFKA_CONFIG_PROVIDERS", "env"),
        (
            "KAFKA_CONFIG_PROVIDERS_ENV_CLASS",
            "org.apache.kafka.common.config.provider.EnvVarConfigProvider",
        ),
        ("KAFKA_BROKER_RACK", "${env:THREE}"),
    ];
    let config = loaded(None, &variables, ServerFlags::default()).unwrap();
    assert_eq!(config.static_broker["broker.rack"], "3");
}

#[test]
fn values_of_config_providers_are_not_printed() {
    let check = |name: &str, secret: &str, reason: &str| {
        let text = format!("{PROVIDER}{name}=${{env:SECRET}}");
        let file = Some(("f", text.as_str()));
        let result = loaded(file, &[("SECRET", secret)], ServerFlags::default());
        let message = result.expect_err(name).to_string();
        let expected = format!("f:3: {name}: ${{env:SECRET}}: {reason}");
        assert_eq!(message.lines().next(), Some(expected.as_str()));
        assert!(!message.contains(secret), "{message}");
    };
    check("num.partitions", "hunter2", "Not a number of type INT");
    check(
        "group.consumer.assignors",
        "hunter2",
        "String must be one of: uniform, range, \
         org.apache.kafka.coordinator.group.assignor.UniformAssignor, \
         org.apache.kafka.coordinator.group.assignor.RangeAssignor",
    );
    check(
        "log.dirs",
        "/hunter2,/hunter3",
        "there is one data directory: name one. For more space, tier topics to object storage (chronik.remote.url), or join the disks with RAID or LVM. To lose only one disk at a time, run a node on each, with the machine as broker.rack",
    );
    let hidden = "what this stands for is no value for this key";
    check("listeners", "hunter2", hidden);
    check("metrics.listener", "hunter2", hidden);
    check(
        "log.format",
        "hunter2",
        "String must be one of: auto, text, json",
    );
    check("node.id", "-7", hidden);
}

#[test]
fn requests_are_as_large_as_was_asked_for_or_the_start_says_why_not() {
    let check = |text: &str, expected: Result<usize, &str>| {
        let found = properties(text).map(|config| config.limits.max_request_bytes);
        match (found, expected) {
            (Ok(found), Ok(expected)) => assert_eq!(found, expected, "{text}"),
            (Err(failure), Err(expected)) => {
                let failure = failure.to_string();
                assert!(failure.contains(expected), "{text}: {failure}");
            }
            (found, _) => panic!("{text}: {found:?}"),
        }
    };
    check("#", Ok(100 << 20));
    let large = "socket.request.max.bytes=200000000\n";
    check(
        &format!("{large}message.max.bytes=190000000\n"),
        Ok(200_000_000),
    );
    // Kafka's own file has the default in it.
    let usual = "chronik.memory.bytes=50000000\nsocket.request.max.bytes=104857600\n";
    check(usual, Ok(50_000_000));
    let memory = format!("chronik.memory.bytes=150000000\n{large}");
    check(
        &memory,
        Err("200000000 bytes do not fit into chronik.memory.bytes=150000000"),
    );
    check("message.max.bytes=104857600\n", Ok(100 << 20));
    check(
        "message.max.bytes=104857601\n",
        Err("raise socket.request.max.bytes"),
    );
}

#[test]
fn a_cluster_file_with_one_node_is_a_single_server() {
    let text = "node_id = 1\nreplication_factor = 3\ndata_dir = \"/d\"\n\
                [bind]\nkafka = \"0.0.0.0:9093\"\nmetrics = \"127.0.0.1:9991\"\n\
                [advertise]\nkafka = \"example.org:9093\"\n\
                [config]\nchronik.memory.bytes = 50000000\n";
    let config = loaded(Some(("node.toml", text)), &[], ServerFlags::default()).unwrap();
    assert_eq!(config.node_id, Some(NodeId(1)));
    assert_eq!(
        config.listeners[0].advertised,
        HostPort::new("example.org", 9093)
    );
    assert_eq!(config.metrics.address, HostPort::new("127.0.0.1", 9991));
    assert_eq!(config.limits.memory_bytes, 50_000_000);
    assert_eq!(config.warnings.len(), 1, "{:?}", config.warnings);
    let flags = ServerFlags {
        metrics_port: Some(0),
        ..ServerFlags::default()
    };
    let config = loaded(Some(("node.toml", text)), &[], flags).unwrap();
    assert_eq!(config.metrics.address, HostPort::new("127.0.0.1", 0));
}

#[test]
fn the_letter_case_of_an_extension_does_not_matter() {
    for name in ["node.toml", "node1.TOML", "Node.Toml"] {
        let config = loaded(Some((name, "node_id = 7")), &[], ServerFlags::default());
        assert_eq!(config.unwrap().node_id, Some(NodeId(7)), "{name}");
    }
}

#[test]
fn a_server_is_open_to_other_machines_only_where_it_is_told() {
    let check =
        |file: Option<(&str, &str)>, variable: &str, flags: ServerFlags, hosts: [&str; 2]| {
            let config = loaded(file, &[(variable, "example.org")], flags).unwrap();
            let found = [&config.listeners[0].bind.host, &config.metrics.address.host];
            assert_eq!(found, hosts, "{file:?} {variable}");
        };
    let (local, open) = (["localhost"; 2], [""; 2]);
    let properties = |text| Some(("server.properties", text));
    let cluster = |text| Some(("node.toml", text));
    let port = ServerFlags {
        kafka_port: Some(9192),
        metrics_port: Some(9991),
        ..ServerFlags::default()
    };
    let advertise = ServerFlags {
        advertise: "example.org".parse().ok(),
        ..ServerFlags::default()
    };
    let none = ServerFlags::default;
    check(None, "HOME", none(), local);
    check(None, "HOME", port, local);
    check(properties("num.partitions=3"), "HOME", none(), local);
    check(None, "HOME", advertise, open);
    check(None, "CHRONIK_ADVERTISE", none(), open);
    check(None, "KUBERNETES_SERVICE_HOST", none(), local);
    check(
        properties("chronik.bind.all.enable=true"),
        "HOME",
        none(),
        open,
    );
    for key in ["listeners", "advertised.listeners"] {
        let text = format!("{key}=PLAINTEXT://localhost:9092");
        check(Some(("f", &text)), "HOME", none(), local);
    }
    check(
        properties("listeners=PLAINTEXT://:9092"),
        "HOME",
        none(),
        open,
    );
    let advertised = "advertised.listeners=PLAINTEXT://example.org:9092";
    check(properties(advertised), "HOME", none(), open);
    check(
        cluster("[bind]\nkafka = \"192.0.2.1:1\""),
        "HOME",
        none(),
        ["192.0.2.1", ""],
    );
    check(
        cluster("[bind]\nmetrics = \"192.0.2.1:1\""),
        "HOME",
        none(),
        ["localhost", "192.0.2.1"],
    );
}

#[test]
fn mistakes_are_refused_together() {
    let check = |text: &str, status: u8, parts: &[&str]| {
        let failure = properties(text).expect_err(text);
        assert_eq!(failure.exit_status(), status, "{failure}");
        let message = failure.to_string();
        assert_eq!(message.lines().count(), parts.len(), "{message}");
        for part in parts {
            assert!(message.contains(part), "{message}");
        }
    };
    check(
        "num.partition=1\nnode.id=x",
        78,
        &["num.partitions?", "node.id"],
    );
    check(
        "num.partition=1\nlog.dirs=/a,/b\nlisteners=OTHER://:1",
        78,
        &["num.partitions?", "one data directory", "OTHER"],
    );
    check(
        "listener.name.a.principal.builder.class=a.B",
        2,
        &["ssl.principal.mapping.rules"],
    );
    check("node.id=-2", 78, &["node.id"]);
    check("node.id=1\nbroker.id=2", 78, &["broker.id"]);
    check("group.consumer.assignors=foo", 78, &["uniform, range"]);
    check("log.dirs=/a,/b", 78, &["one data directory"]);
    check(
        "log.dirs=/a\nmetadata.log.dir=/b",
        78,
        &["metadata.log.dir"],
    );
    check("process.roles=broker", 78, &["needs others"]);
    check("controller.quorum.voters=1@a:1,b:1", 78, &["ID@HOST:PORT"]);
    check("controller.quorum.voters=1@a:1,1@b:1", 78, &["of its own"]);
    check(
        "controller.quorum.voters=1@a:1,2@b:1",
        78,
        &["node.id is missing"],
    );
    check(
        "node.id=1\ncontroller.quorum.voters=1@a:1,2@b:1",
        78,
        &["none for the quorum"],
    );
    check(
        "authorizer.class.name=a.b.C",
        2,
        &["no Java class is loaded"],
    );
    check(
        "authorizer.class.name=a.b.C\nnode.id=x",
        78,
        &["authorizer", "node.id"],
    );
    let missing = loaded(None, &[("CHRONIK_CONFIG", "/none")], ServerFlags::default());
    assert!(
        missing
            .expect_err("no such file")
            .to_string()
            .contains("/none")
    );
}

#[test]
fn search_is_off_until_it_has_a_port_and_no_more_open_than_the_first_listener() {
    let check = |file, variables: &[(&str, &str)], search_port, expected: Option<&str>| {
        let flags = ServerFlags {
            search_port,
            ..ServerFlags::default()
        };
        let search = loaded(file, variables, flags).expect("valid").search;
        assert_eq!(search.map(|it| it.to_string()).as_deref(), expected);
    };
    let port = [("CHRONIK_SEARCH_PORT", "1")];
    let listeners = ("KAFKA_LISTENERS", "PLAINTEXT://127.0.0.2:9092");
    let named = ("KAFKA_SEARCH_LISTENER", "127.0.0.3:3");
    check(None, &[], None, None);
    check(None, &port, None, Some("localhost:1"));
    check(None, &port, Some(2), Some("localhost:2"));
    check(None, &[listeners], Some(2), Some("127.0.0.2:2"));
    check(None, &[listeners, named], None, Some("127.0.0.3:3"));
    check(None, &[listeners, named], Some(2), Some("127.0.0.3:2"));
}

#[test]
fn bound_ports_replace_zeros() {
    let flags = ServerFlags {
        kafka_port: Some(0),
        ..ServerFlags::default()
    };
    let mut config = loaded(None, &[], flags).unwrap();
    config.bound(&[4711]);
    assert_eq!(config.listeners[0].bind, HostPort::new("localhost", 4711));
    assert_eq!(
        config.listeners[0].advertised,
        HostPort::new("localhost", 4711)
    );
    assert_eq!(
        config.static_broker["listeners"],
        "PLAINTEXT://localhost:4711"
    );
    assert_eq!(
        config.static_broker["advertised.listeners"],
        "PLAINTEXT://localhost:4711"
    );
    config.settle_node_id(NodeId(7));
    assert_eq!(config.static_broker["node.id"], "7");
}

#[test]
fn nodes_on_one_machine_have_defaults_of_their_own() {
    let peer = |id| {
        format!(
            "[[peers]]\nid = {id}\nkafka = \"localhost:909{id}\"\nwal = \"localhost:929{id}\"\nraft = \"localhost:500{id}\"\n"
        )
    };
    let text = format!("node_id = 3\n{}", [1, 2, 3].map(peer).concat());
    let config = loaded(Some(("node.toml", &text)), &[], ServerFlags::default()).unwrap();
    assert_eq!(config.data_dir, Path::new("./chronik-data-3"));
    assert_eq!(config.metrics.address.port, 9992);
}
