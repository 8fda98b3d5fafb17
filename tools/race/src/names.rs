//! What a figure is of: a system or the ratio of two, and a metric.

use serde::{Deserialize, Serialize};

/// Declares an enum whose variants have a key for files and a title for people.
macro_rules! named {
    ($(#[$doc:meta])* $name:ident { $($(#[$about:meta])* $variant:ident = $key:literal, $title:literal;)* }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        pub(crate) enum $name {
            $($(#[$about])* #[serde(rename = $key)] $variant,)*
        }

        impl $name {
            pub(crate) const ALL: &[Self] = &[$(Self::$variant),*];

            pub(crate) const fn title(self) -> &'static str {
                match self {
                    $(Self::$variant => $title,)*
                }
            }
        }
    };
}

named! {
    /// A server with what it promises.
    System {
        /// With its defaults: nothing is acknowledged before it is on disk.
        Chronik = "chronik", "Chronik";
        /// `flush.messages` at Kafka's default: acknowledged from the page cache.
        ChronikLazy = "chronik-lazy", "Chronik, lazy";
        /// `flush.messages=1`: synced before it is acknowledged.
        KafkaSync = "kafka-sync", "Kafka, syncing";
        /// With its defaults: acknowledged from the page cache.
        Kafka = "kafka", "Kafka";
        /// `chronik-reference`, which syncs.
        Reference = "reference", "reference";
        /// The `chronik-server` of `--before`, with its defaults. It runs whatever Chronik runs.
        Before = "before", "Before";
    }
}

named! {
    /// Whose figure it is: of one system, or of one divided by another's in the same turn.
    Subject {
        Chronik = "chronik", "Chronik";
        ChronikLazy = "chronik-lazy", "Chronik, lazy";
        KafkaSync = "kafka-sync", "Kafka, syncing";
        Kafka = "kafka", "Kafka";
        Reference = "reference", "reference";
        Before = "before", "Before";
        BothSyncing = "chronik / kafka-sync", "both syncing";
        Defaults = "chronik / kafka", "syncing / Kafka's default";
        BothLazy = "chronik-lazy / kafka", "lazy / Kafka's default";
        Share = "chronik / reference", "share of the reference";
        Change = "chronik / before", "Chronik / Before";
        ShareBefore = "before / reference", "Before / reference";
    }
}

named! {
    /// What a value is, with its unit.
    Metric {
        RecordsPerS = "records_per_s", "records/s";
        P50Ms = "p50_ms", "p50, ms";
        P99Ms = "p99_ms", "p99, ms";
        /// The median latency beyond a synchronous write of 4 KiB to the same disk.
        P50AboveSyncMs = "p50_above_sync_ms", "p50 beyond a bare sync, ms";
        CpuPerMillion = "cpu_s_per_million", "server CPU s per million";
        PeakMb = "peak_mb", "peak memory, MB";
        ReadyMs = "ready_ms", "ready, ms";
        FirstRecordMs = "first_record_ms", "first record acknowledged, ms";
        CreateTopicMs = "create_topic_ms", "topic created, ms";
        FirstAckMs = "first_ack_ms", "first record of a new topic, ms";
        GapS = "gap_s", "gap in acknowledgements, s";
        IdleCpuPercent = "idle_cpu_percent", "idle CPU, % of a core";
        WakeUpsPerS = "wake_ups_per_s", "wake-ups/s";
        RssMb = "rss_mb", "memory, MB";
        KibPerConnection = "kib_per_connection", "memory per connection, KiB";
        ColdMbPerS = "cold_mb_per_s", "cold read, MB/s";
        SearchMs = "search_ms", "search, ms";
        DeviceSyncUs = "device_sync_us", "bare synced write of 4 KiB, us";
        /// Values of records, divided by the CPU time of all servers.
        MbPerCpuS = "mb_per_cpu_s", "MB per server CPU s";
        /// Before a node becomes sick.
        HealthyP99Ms = "healthy_p99_ms", "healthy p99, ms";
        /// Of the records that are sent when a node has been sick for 3 s.
        SickP99Ms = "sick_p99_ms", "p99 from 3 s on, ms";
        SickByHealthy = "sick_by_healthy_p99", "p99 from 3 s on / healthy p99";
        /// Of the kills of all rounds together.
        GapP99S = "gap_p99_s", "p99 of all gaps, s";
        /// In multiples of the time by which a slow disk delays a write.
        P50Writes = "p50_writes", "p50, writes";
        P99Writes = "p99_writes", "p99, writes";
        /// What a replica gives to the disk or to the page cache, divided by the values of the records.
        WrittenPerByte = "written_per_byte", "bytes written for each byte";
        /// For a record that is produced, however many groups read it. In a replay, for one that is read.
        CpuUs = "cpu_us", "server CPU for a record, us";
        CallCpuUs = "call_cpu_us", "server CPU for a call, us";
        /// Of the servers' CPU. It shows how far a JVM is from being warm.
        CompilersPercent = "compilers_percent", "CPU of JIT compilers, %";
        WakeUpsPerRecord = "wake_ups_per_record", "wake-ups for a record";
        /// From when a record is due at its producer until a consumer has it.
        ArrivalP50Ms = "arrival_p50_ms", "p50 to the consumer, ms";
        ArrivalP99Ms = "arrival_p99_ms", "p99 to the consumer, ms";
        Minutes = "minutes", "minutes";
        FirstCpuUs = "first_cpu_us", "first minute: server CPU for a record, us";
        LastCpuUs = "last_cpu_us", "last minute: server CPU for a record, us";
        FirstP50Ms = "first_p50_ms", "first minute: p50 to the consumer, ms";
        LastP50Ms = "last_p50_ms", "last minute: p50 to the consumer, ms";
        FirstP99Ms = "first_p99_ms", "first minute: p99 to the consumer, ms";
        LastP99Ms = "last_p99_ms", "last minute: p99 to the consumer, ms";
        WorstP99Ms = "worst_p99_ms", "worst minute: p99 to the consumer, ms";
        DiskMb = "disk_mb", "most on disk, MB";
        DeletedSegments = "deleted_segments", "segments deleted";
    }
}

/// A plan of `plan.toml`, with a table of its own on the page.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Race {
    #[default]
    One,
    Three,
    /// Three nodes under producers with consumers.
    Day,
}

/// The program that a system runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Product {
    Chronik,
    /// An older Chronik.
    Before,
    Reference,
    Kafka,
}

/// The values of one measurement.
pub(crate) type Found = Vec<(Metric, f64)>;

/// The first value of this metric.
pub(crate) fn value(found: &Found, metric: Metric) -> Option<f64> {
    found.iter().find(|it| it.0 == metric).map(|it| it.1)
}

impl Race {
    pub(crate) const fn nodes(self) -> u16 {
        match self {
            Self::One => 1,
            Self::Three | Self::Day => 3,
        }
    }
}

impl System {
    pub(crate) const fn product(self) -> Product {
        match self {
            Self::Chronik | Self::ChronikLazy => Product::Chronik,
            Self::Kafka | Self::KafkaSync => Product::Kafka,
            Self::Reference => Product::Reference,
            Self::Before => Product::Before,
        }
    }

    /// Whether it acknowledges only what is on disk.
    pub(crate) const fn syncs(self) -> bool {
        !matches!(self, Self::ChronikLazy | Self::Kafka)
    }
}

impl Subject {
    /// The system, and for a ratio the one below the line.
    pub(crate) const fn systems(self) -> (System, Option<System>) {
        match self {
            Self::Chronik => (System::Chronik, None),
            Self::ChronikLazy => (System::ChronikLazy, None),
            Self::KafkaSync => (System::KafkaSync, None),
            Self::Kafka => (System::Kafka, None),
            Self::Reference => (System::Reference, None),
            Self::Before => (System::Before, None),
            Self::Change => (System::Chronik, Some(System::Before)),
            Self::ShareBefore => (System::Before, Some(System::Reference)),
            Self::BothSyncing => (System::Chronik, Some(System::KafkaSync)),
            Self::Defaults => (System::Chronik, Some(System::Kafka)),
            Self::BothLazy => (System::ChronikLazy, Some(System::Kafka)),
            Self::Share => (System::Chronik, Some(System::Reference)),
        }
    }
}

impl Metric {
    /// Whether it is a rate. All other metrics are times and costs.
    pub(crate) const fn is_more_better(self) -> bool {
        matches!(self, Self::RecordsPerS | Self::ColdMbPerS | Self::MbPerCpuS)
    }

    /// Whether a value of 0 or less is a measurement. Of other metrics it shows that something was not counted.
    pub(crate) const fn may_be_zero(self) -> bool {
        matches!(
            self,
            Self::P50AboveSyncMs
                | Self::IdleCpuPercent
                | Self::WakeUpsPerS
                | Self::KibPerConnection
        )
    }
}

impl Product {
    /// The system that it is with its defaults.
    pub(crate) const fn with_defaults(self) -> System {
        match self {
            Self::Chronik => System::Chronik,
            Self::Before => System::Before,
            Self::Reference => System::Reference,
            Self::Kafka => System::Kafka,
        }
    }
}
