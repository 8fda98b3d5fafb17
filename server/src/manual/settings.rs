//! `docs/reference/settings.md`, made of the tables of keys.

use chronik_model::config::{
    ConfigKey, ConfigType, Counts, Effect, UpdateMode, Validator, broker_keys, group_keys,
    process_keys, topic_keys,
};

use super::{check_page, plain, quoted, table};

#[test]
fn the_page_lists_every_key() {
    let works = |key: &&ConfigKey| key.effect == Effect::Honoured;
    let mut of_nodes: Vec<_> = broker_keys().chain(process_keys()).filter(works).collect();
    of_nodes.sort_by_key(|key| key.name);
    let mut page = HEAD.to_owned();
    let mut section = |title: &str, keys: Vec<&ConfigKey>| {
        let head = "Key | Default | A change takes effect | Meaning";
        page += &table(&format!("\n## {title}\n"), head, keys.into_iter().map(row));
    };
    section(TOPICS, topic_keys().filter(works).collect());
    section(GROUPS, group_keys().filter(works).collect());
    for (title, _) in SUBJECTS {
        let keys = of_nodes.iter().copied();
        section(title, keys.filter(|it| subject(it.name) == title).collect());
    }
    let idle = |keys: Vec<&ConfigKey>| {
        let idle = keys.into_iter().filter(|key| !works(key) && !key.internal);
        quoted(idle.map(|key| key.name))
    };
    page += &format!(
        "{IDLE}\n- **Topics:** {}\n- **Groups:** {}\n- **Brokers:** {}\n",
        idle(topic_keys().collect()),
        idle(group_keys().collect()),
        idle(broker_keys().collect())
    );
    check_page("settings.md", &page);
}

/// The subject with the longest beginning of this name.
fn subject(name: &str) -> &'static str {
    let beginnings = SUBJECTS.iter().flat_map(|(title, beginnings)| {
        let fitting = beginnings.split(' ').filter(|it| name.starts_with(it));
        fitting.map(move |it| (it.len(), *title))
    });
    let longest = beginnings.max();
    let (_, title) = longest.unwrap_or_else(|| panic!("add {name} to SUBJECTS in {}", file!()));
    title
}

fn row(key: &ConfigKey) -> String {
    let when = match (key.counts, key.update) {
        (Counts::Restart | Counts::Never, _) => "**after a restart**".to_owned(),
        (counts, UpdateMode::PerBroker) => format!("{}, per broker", counts.words()),
        (counts, _) => counts.words().to_owned(),
    };
    let inherited = key.synonym().filter(|_| key.update == UpdateMode::PerTopic);
    let inherited = inherited.map(|name| format!(" Broker key: `{name}`."));
    let (name, default, doc) = (key.name, default(key), plain(key.doc));
    let (values, inherited) = (values(key), inherited.unwrap_or_default());
    format!("`{name}` | {default} | {when} | {doc}{values}{inherited}")
}

fn default(key: &ConfigKey) -> String {
    if let Some((_, text)) = OWN_DEFAULTS.iter().find(|(name, _)| *name == key.name) {
        return (*text).to_owned();
    }
    let value = match key.default.unwrap_or_default() {
        "" => return "unset".to_owned(),
        "2147483647" | "9223372036854775807" | "1.7976931348623157E308" => {
            return "no limit".to_owned();
        }
        value => value,
    };
    let units = UNITS.iter().filter(|(end, ..)| key.name.ends_with(end));
    let mut readable = units.filter_map(|(_, size, unit)| {
        let number = value.parse::<u64>().ok()?;
        (number >= *size && number % size == 0).then(|| format!(" ({} {unit})", number / size))
    });
    let value = quoted(value.split(','));
    format!("{value}{}", readable.next().unwrap_or_default())
}

/// What a value must be, as a sentence.
fn values(key: &ConfigKey) -> String {
    match key.validator {
        _ if key.kind == ConfigType::Password => " Secret.".to_owned(),
        Validator::Range { min, max: i64::MAX } if min > 1 => format!(" At least {min}."),
        Validator::Range { min, max } | Validator::RangeOr { min, max, .. } if max < 1 << 31 => {
            format!(" From {min} to {max}.")
        }
        Validator::Fraction { min, max } => format!(" From {min} to {max}."),
        Validator::OneOf(words) | Validator::OneOfIgnoreCase(words) => {
            format!(" One of {}.", quoted(words))
        }
        Validator::ListOf(words) => format!(" A list of {}.", quoted(words)),
        Validator::Any
        | Validator::Range { .. }
        | Validator::RangeOr { .. }
        | Validator::Limit
        | Validator::NotEmpty
        | Validator::PartitionSpec
        | Validator::RackNetworks
        | Validator::ThrottledReplicas => String::new(),
    }
}

/// The sections about brokers, each with how the names of its keys begin.
#[rustfmt::skip] // A table has one line for each row.
const SUBJECTS: [(&str, &str); 20] = [
    ("Node and cluster", "broker. chronik.cores chronik.removed. chronik.standalone. chronik.version. cluster. config. controller. formation. node. process. shutdown."),
    ("Listeners and connections", "advertised. chronik.bind. chronik.forwarding. chronik.max.connections. connections. controller.listener. fetch. inter. listener max. security. socket."),
    ("Disk and memory", "chronik.disk. chronik.journal. chronik.memory. cordoned. log.dir log.flush. metadata."),
    ("New topics and records", "auto.create. compression. default. delete. log.message. message. num."),
    ("Retention and segments", "chronik.clock. log.cleanup. log.index. log.retention. log.roll. log.segment."),
    ("Compaction", "log.cleaner."),
    ("Tiered storage", "chronik.remote. follower.fetch.last. log.local. log.segment.delete. remote."),
    ("Staging", "chronik.rack. chronik.staging."),
    ("Replication and leaders", "auto.leader. chronik.balance. chronik.slow. follower. leader. min. replica. unclean."),
    ("Consumer groups and offsets", "chronik.coordinator. chronik.offsets. group. offset"),
    ("Share groups", "errors.deadletterqueue. group.share. share."),
    ("Transactions and producers", "add. producer. transaction"),
    ("TLS", "ssl."),
    ("Authentication (SASL)", "chronik.oauthbearer. connection.failed. connections.max.reauth. delegation. http. org.apache.kafka.sasl. principal. sasl."),
    ("ACLs and quotas", "allow. authorizer. client.quota. controller.quota. quota. super."),
    ("Logging, metrics and console", "console. log.format log.level metrics. telemetry."),
    ("Search", "chronik.search. search."),
    ("Schema registry and REST", "chronik.registry. registry. rest."),
    ("Mirrors", "chronik.mirror."),
    ("Tables", "catalog. chronik.table."),
];

/// Where a server starts with something else than the default of the table, which is the one that Kafka reports.
#[rustfmt::skip] // A table has one line for each row.
const OWN_DEFAULTS: [(&str, &str); 10] = [
    ("broker.heartbeat.interval.ms", "`500` in a cluster"),
    ("broker.session.timeout.ms", "`3000` (3 s) in a cluster"),
    ("chronik.memory.bytes", "a sixteenth of the machine's memory, or a quarter of a [memory limit](limits.md#memory), from 96 MiB to 4 GiB"),
    ("default.replication.factor", "`1`; `3` with three brokers or more"),
    ("listeners", "`PLAINTEXT://localhost:9092`; all interfaces if an address for other machines is advertised"),
    ("log.dir", "`./chronik-data`"),
    ("max.connections", "no limit; under a memory limit, [as many as fit](limits.md#buffers-of-sockets)"),
    ("metrics.listener", "`localhost:9990`; all interfaces if a listener serves other machines"),
    ("min.insync.replicas", "`1`; `2` with three brokers or more"),
    ("socket.listen.backlog.size", "`1024`"),
];

/// How a name ends, a multiple of its unit, and what that is called. The largest comes first.
const UNITS: [(&str, u64, &str); 10] = [
    (".ms", 86_400_000, "d"),
    (".ms", 3_600_000, "h"),
    (".ms", 60_000, "min"),
    (".ms", 1_000, "s"),
    (".minutes", 1_440, "d"),
    (".hours", 24, "d"),
    (".bytes", 1 << 30, "GiB"),
    (".bytes", 1 << 20, "MiB"),
    (".bytes", 1 << 10, "KiB"),
    (".buffer.size", 1 << 20, "MiB"),
];

const HEAD: &str = "\
# Settings

This page lists every setting of topics, groups and brokers. Those that Kafka has too have Kafka's names. You can change most of them without a restart:

```sh
chronik config set --topic orders retention.ms=86400000   # one topic
chronik config set --broker-default num.partitions=6      # all brokers; --broker 1 for one
chronik config get --broker 1 num.partitions              # the value, and where it comes from
```

Put a broker's keys into `server.properties`, a cluster file or a variable such as `KAFKA_NUM_PARTITIONS`. [Configure](../operate/configure.md) says which source wins, and which values are refused at run time.
To set a key of TLS or SASL for one listener, put `listener.name.<listener>.` in front of it.

- **after a restart** marks the keys that are read only at the start. You can set all others while the server runs.
- *per broker* marks the keys that you set at run time with `--broker ID`, and not with `--broker-default`.
- *Secret* marks the values that `config get` never shows.
";

const TOPICS: &str = "\
Topics

Set these with `--topic NAME`. A topic without a value of its own takes that of the broker key.";

const GROUPS: &str = "\
Groups

Set these with `--group NAME`, for a group with `group.protocol=consumer`. A group without a value of its own takes that of the broker key.";

const IDLE: &str = "
## Keys without effect

Chronik accepts these keys of Kafka, so that your files and tools keep working. They change nothing. The same holds for [`zookeeper.*`](../start/from-kafka.md#a-file-for-zookeeper) and for the keys that only earlier versions of Kafka had.
The log names those that a broker was started with. Most tune threads, buffers and timers that Chronik does not have. A value that would protect something in Kafka is refused, such as a policy, a limit of connections or a security provider. For others that you would miss, such as a metrics reporter, a warning says what to use instead.
";
