//! The command line, and the checked plan of a run that it becomes.

use std::path::PathBuf;
use std::time::Duration;

use chronik_client::{
    Acks, BrokerAddress, Client, CompressionArg, Isolation, KeyValue, Login, LoginArgs,
    parse_duration, parse_topic,
};
use chronik_model::TopicName;
use chronik_model::compression::Codec;
use clap::{Parser, ValueEnum};
use serde::Serialize;

use crate::failure::Failure;
use crate::payload::STAMP_BYTES;
use crate::units::{parse_duration_or_zero, parse_latency};

/// Measures any Kafka-compatible cluster: throughput, latency percentiles, and whether it kept what
/// it acknowledged.
#[derive(Debug, Clone, Parser)]
#[command(version, after_help = AFTER_HELP)]
pub(crate) struct Args {
    /// Brokers to start from; without a port, 9092.
    #[arg(
        short,
        long,
        value_delimiter = ',',
        default_value = "localhost:9092",
        value_name = "HOST:PORT"
    )]
    pub(crate) bootstrap_servers: Vec<BrokerAddress>,
    /// TLS and authentication.
    #[command(flatten)]
    pub(crate) login: LoginArgs,
    /// What is measured.
    #[arg(short, long, value_enum, default_value_t)]
    pub(crate) mode: Mode,
    /// The client that makes the load.
    #[arg(long, value_enum, default_value_t)]
    pub(crate) driver: Driver,
    /// Topic to write to or read from.
    #[arg(long, default_value = "chronik-bench", value_parser = parse_topic)]
    pub(crate) topic: TopicName,
    /// Create the topic when it is not there; --partitions and --replication-factor do so too.
    #[arg(long)]
    pub(crate) create_topic: bool,
    /// Partitions of the topic; one that is there must have as many.
    #[arg(long, value_parser = clap::value_parser!(i32).range(1..))]
    pub(crate) partitions: Option<i32>,
    /// Replicas of each partition of a topic that is created.
    #[arg(long, value_parser = clap::value_parser!(i16).range(1..))]
    pub(crate) replication_factor: Option<i16>,
    /// Requests in flight: records of librdkafka; with --driver native, connections unless --connections
    /// and --pipeline say otherwise.
    #[arg(short, long, default_value_t = 64, value_parser = positive)]
    pub(crate) concurrency: usize,
    /// Bytes of a record's value.
    #[arg(short = 's', long, default_value_t = 256, value_name = "BYTES")]
    pub(crate) message_size: usize,
    /// How long to measure (500ms, 10s, 2m, 24h), after the warm-up [default: 10s without
    /// --message-count].
    #[arg(short, long, value_parser = parse_duration)]
    pub(crate) duration: Option<Duration>,
    /// End after this many records, the warm-up not counted; 0 = no limit.
    #[arg(long, default_value_t = 0, value_name = "RECORDS")]
    pub(crate) message_count: u64,
    /// Load before the measurement, not counted [default: 1s; 0 with --message-count or --mode
    /// consume and share].
    #[arg(long, value_parser = parse_duration_or_zero, value_name = "DURATION")]
    pub(crate) warmup: Option<Duration>,
    /// Who must have a record before it is acknowledged: 0 nobody, 1 the leader, all (or -1) every
    /// in-sync replica.
    #[arg(long, value_enum, default_value_t, allow_negative_numbers = true)]
    pub(crate) acks: Acks,
    /// Compression of batches; the records then differ from each other.
    #[arg(long, value_enum, default_value_t)]
    pub(crate) compression: CompressionArg,
    /// How long librdkafka waits for a batch to fill, in milliseconds.
    #[arg(long, default_value_t = 0.0, value_parser = linger, value_name = "MS")]
    pub(crate) linger_ms: f64,
    /// Largest batch in bytes [default: librdkafka's own; with --driver native one record].
    #[arg(long, value_parser = positive, value_name = "BYTES")]
    pub(crate) batch_size: Option<usize>,
    /// Client handles of librdkafka [default: 1], or connections with --driver native [default:
    /// --concurrency].
    #[arg(long, value_parser = positive)]
    pub(crate) connections: Option<usize>,
    /// Requests in flight on one connection [default: librdkafka's own; with --driver native 1].
    #[arg(long, value_parser = positive)]
    pub(crate) pipeline: Option<usize>,
    /// Event loops of --driver native.
    #[arg(long, default_value_t = 1, value_parser = positive)]
    pub(crate) threads: usize,
    /// Open loop: so many records per second, whatever the answers do; latency counts from when a
    /// record should have been sent. At most --concurrency are in flight.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..), value_name = "RECORDS_PER_S")]
    pub(crate) rate: Option<u64>,
    /// Idempotent producers of librdkafka.
    #[arg(long)]
    pub(crate) idempotent: bool,
    /// Records in each transaction of --mode transaction [default: 100].
    #[arg(long, value_parser = positive, value_name = "RECORDS")]
    pub(crate) transaction_records: Option<usize>,
    /// Records that a member of --mode share asks for at a time [default: 500].
    #[arg(long, value_parser = positive, value_name = "RECORDS")]
    pub(crate) poll_records: Option<usize>,
    /// With --mode share: never acquire more than --poll-records. Without it a broker rounds up to the end
    /// of a batch.
    #[arg(long)]
    pub(crate) record_limit: bool,
    /// Which records of transactions are read [default: read_committed, which is librdkafka's own; with
    /// --driver native read_uncommitted].
    #[arg(long, value_enum)]
    pub(crate) isolation_level: Option<Isolation>,
    /// Property of librdkafka, repeatable.
    #[arg(short = 'X', long = "property", value_name = "KEY=VALUE")]
    pub(crate) properties: Vec<KeyValue>,
    /// After the run read everything back: nothing acknowledged may be lost, doubled or out of order.
    #[arg(long)]
    pub(crate) validate: bool,
    /// With --validate: read during the run, so that retention may delete what was read. Memory does not
    /// grow with the run. The reader is load too, and a record that is lost after it was read is not noticed.
    #[arg(long, requires = "validate")]
    pub(crate) read_along: bool,
    /// How long the cluster may take to get ready, and how long a run may go without an answer.
    #[arg(long, default_value = "30s", value_parser = parse_duration, value_name = "DURATION")]
    pub(crate) timeout: Duration,
    /// Exit with 3 below this rate.
    #[arg(long, value_name = "RECORDS_PER_S")]
    pub(crate) min_throughput: Option<f64>,
    /// Exit with 3 above this latency (800us, 5ms).
    #[arg(long, value_parser = parse_latency, value_name = "LATENCY")]
    pub(crate) max_p99: Option<Duration>,
    /// Write settings, machine and results as JSON.
    #[arg(long, value_name = "FILE")]
    pub(crate) json: Option<PathBuf>,
    /// Write a line per second as CSV.
    #[arg(long, value_name = "FILE")]
    pub(crate) csv: Option<PathBuf>,
    /// Write a line per answer as CSV: when it was sent, in seconds after `started_ms` of --json, its latency
    /// and its records.
    #[arg(long, value_name = "FILE")]
    pub(crate) answers: Option<PathBuf>,
    /// Write latencies as an HdrHistogram interval log.
    #[arg(long, value_name = "FILE")]
    pub(crate) hdr: Option<PathBuf>,
    /// Show the ratio to an earlier run's --json file.
    #[arg(long, value_name = "OLD.json")]
    pub(crate) compare: Option<PathBuf>,
}

/// What is measured.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Mode {
    /// Writing; latency from sending a record to its acknowledgement.
    #[default]
    Produce,
    /// Writing in transactions, one after the other in each of --connections producers [default: 1];
    /// latency from the beginning of a transaction to the answer to its commit. librdkafka speaks
    /// transaction protocol 1, --driver native protocol 2.
    Transaction,
    /// Reading what the topic holds, from its start to the end it has at the start.
    Consume,
    /// Reading what the topic holds as a queue, with --connections members [default: 1] of a new share
    /// group; latency from accepting records to the confirmation. Needs --driver native.
    Share,
    /// Writing and reading; latency from sending a record to receiving it.
    RoundTrip,
    /// Asking for the topic's metadata.
    Metadata,
}

/// The client that makes the load.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Driver {
    /// The library under most languages' clients.
    #[default]
    Librdkafka,
    /// Chronik's own codec on bare event loops, with requests that are encoded once: what a client
    /// that costs next to nothing would see.
    Native,
}

/// A command line whose parts fit together.
#[derive(Debug, Clone)]
pub(crate) struct Plan {
    /// What was typed.
    pub(crate) args: Args,
    /// What `--command-config` says.
    pub(crate) login: Login,
    /// Length of the measurement; `None` without a limit.
    pub(crate) duration: Option<Duration>,
    /// Records to measure; `None` without a limit.
    pub(crate) records: Option<u64>,
    /// Load before it.
    pub(crate) warmup: Duration,
}

impl Plan {
    /// A client for what is asked before and after the load.
    pub(crate) fn client(&self) -> Client {
        let (servers, login) = (self.args.bootstrap_servers.clone(), self.login.clone());
        Client::for_brokers(servers, self.args.timeout).with_login(login)
    }

    /// What the load calls itself.
    pub(crate) fn client_id(&self) -> &str {
        self.login.client_id().unwrap_or("chronik-bench")
    }
}

impl Args {
    /// Checks what single arguments can not show.
    ///
    /// # Errors
    /// [`Failure::Usage`] with what to change.
    pub(crate) fn plan(mut self) -> Result<Plan, Failure> {
        if let Some(problem) = self
            .contradiction()
            .or_else(|| self.misplaced_transactions())
            .or_else(|| self.misplaced_shares())
            .or_else(|| self.misplaced_answers())
            .or_else(|| self.impossible_size())
        {
            return Err(Failure::Usage(problem));
        }
        let login = self.login.load()?;
        if self.driver == Driver::Librdkafka && !login.is_plain() {
            return Err(Failure::Usage(format!(
                "{} needs --driver native: the librdkafka in this program is built without OpenSSL",
                login.security_protocol()
            )));
        }
        if let (Driver::Librdkafka, Some(id)) = (self.driver, login.client_id()) {
            let (key, value) = ("client.id".to_owned(), id.to_owned());
            self.properties.insert(0, KeyValue { key, value });
        }
        self.idempotent |= self.mode == Mode::Transaction;
        let records = (self.message_count > 0).then_some(self.message_count);
        let finite = records.is_some() || self.reads_backlog();
        let duration = match self.duration {
            Some(duration) => Some(duration),
            None if finite => None,
            None => Some(DEFAULT_DURATION),
        };
        let warmup = self.warmup.unwrap_or(if finite {
            Duration::ZERO
        } else {
            DEFAULT_WARMUP
        });
        Ok(Plan {
            login,
            duration,
            records,
            warmup,
            args: self,
        })
    }

    fn contradiction(&self) -> Option<String> {
        let native = self.driver == Driver::Native;
        let produces = matches!(self.mode, Mode::Produce | Mode::Transaction);
        let secured = self.properties.iter().any(|property| {
            property.key == "security.protocol" && !property.value.eq_ignore_ascii_case("plaintext")
        });
        let rules = [
            (
                secured,
                "librdkafka measures plaintext listeners only: for TLS and authentication, replace -X by --driver native --command-config FILE",
            ),
            (
                native && self.mode == Mode::Consume && self.pipeline.is_some_and(|it| it > 1),
                "--driver native asks for what follows the last answer: leave out --pipeline",
            ),
            (
                native && self.mode == Mode::RoundTrip,
                "--mode round-trip needs --driver librdkafka",
            ),
            (
                native && !self.properties.is_empty(),
                "-X is for librdkafka; --driver native has no properties",
            ),
            (
                native && self.idempotent,
                "--idempotent needs --driver librdkafka",
            ),
            (
                native && self.linger_ms > 0.0,
                "--driver native does not wait for batches to fill: leave out --linger-ms",
            ),
            (
                native && produces && self.acks == Acks::None,
                "--driver native waits for answers: use --acks 1 or all",
            ),
            (
                !native && self.threads > 1,
                "--threads is for --driver native; librdkafka has --connections",
            ),
            (
                !native
                    && !matches!(self.mode, Mode::Consume | Mode::Transaction)
                    && self.connections() > self.concurrency,
                "--connections is more than --concurrency: each needs a record in flight",
            ),
            (
                self.rate.is_some() && !matches!(self.mode, Mode::Produce | Mode::RoundTrip),
                "--rate is for --mode produce and round-trip",
            ),
            (
                self.mode == Mode::Consume && (self.max_p99.is_some() || self.hdr.is_some()),
                "--mode consume has no latency: leave out --max-p99 and --hdr",
            ),
            (
                self.validate && !produces,
                "--validate is for --mode produce: it reads back what was written",
            ),
            (
                self.validate && self.acks == Acks::None,
                "--validate needs acknowledgements: use --acks 1 or all",
            ),
            (
                self.idempotent && self.acks != Acks::All,
                "--idempotent needs --acks all",
            ),
        ];
        let broken = rules.iter().find(|(broken, _)| *broken);
        broken.map(|(_, problem)| (*problem).to_owned())
    }

    fn misplaced_transactions(&self) -> Option<String> {
        let transacts = self.mode == Mode::Transaction;
        let problem = if self.transaction_records.is_some() && !transacts {
            "--transaction-records is for --mode transaction"
        } else if transacts && self.acks != Acks::All {
            "--mode transaction needs --acks all"
        } else if transacts
            && self.driver == Driver::Native
            && (self.threads > 1 || self.pipeline.is_some())
        {
            "each producer of --mode transaction has a thread and one request: leave out --threads and --pipeline"
        } else if self.isolation_level.is_some()
            && !matches!(self.mode, Mode::Consume | Mode::RoundTrip)
        {
            "--isolation-level is for --mode consume and round-trip"
        } else {
            return None;
        };
        Some(problem.to_owned())
    }

    fn misplaced_shares(&self) -> Option<String> {
        let shares = self.mode == Mode::Share;
        let problem = if !shares && (self.poll_records.is_some() || self.record_limit) {
            "--poll-records and --record-limit are for --mode share"
        } else if shares && self.driver != Driver::Native {
            "--mode share needs --driver native"
        } else if shares && (self.threads > 1 || self.pipeline.is_some()) {
            "each member of --mode share has a thread and one request: leave out --threads and --pipeline"
        } else {
            return None;
        };
        Some(problem.to_owned())
    }

    fn misplaced_answers(&self) -> Option<String> {
        (self.mode == Mode::Consume && self.answers.is_some())
            .then(|| "--mode consume has no latency: leave out --answers".to_owned())
    }

    fn impossible_size(&self) -> Option<String> {
        let stamped = self.validate || self.mode == Mode::RoundTrip;
        if stamped && self.message_size < STAMP_BYTES {
            return Some(format!(
                "--message-size {} is too small: --validate and --mode round-trip put {STAMP_BYTES} \
                 bytes of their own into every record",
                self.message_size
            ));
        }
        (self.message_size > MAX_MESSAGE_BYTES)
            .then(|| format!("--message-size is at most {MAX_MESSAGE_BYTES} bytes"))
    }

    /// Whether a topic that is not there is created.
    pub(crate) const fn creates_topic(&self) -> bool {
        self.create_topic || self.partitions.is_some() || self.replication_factor.is_some()
    }

    /// Whether the run reads what the topic holds at its start, and ends with that.
    pub(crate) const fn reads_backlog(&self) -> bool {
        matches!(self.mode, Mode::Consume | Mode::Share)
    }

    /// The codec of batches.
    pub(crate) const fn codec(&self) -> Codec {
        match self.compression {
            CompressionArg::None => Codec::None,
            CompressionArg::Gzip => Codec::Gzip,
            CompressionArg::Snappy => Codec::Snappy,
            CompressionArg::Lz4 => Codec::Lz4,
            CompressionArg::Zstd => Codec::Zstd,
        }
    }

    /// `acks` as the protocol has it.
    pub(crate) const fn acks_code(&self) -> i16 {
        match self.acks {
            Acks::All => -1,
            Acks::Leader => 1,
            Acks::None => 0,
        }
    }

    /// Client handles, or connections of the native driver.
    pub(crate) fn connections(&self) -> usize {
        self.connections.unwrap_or(match self.driver {
            Driver::Native if !matches!(self.mode, Mode::Transaction | Mode::Share) => {
                self.concurrency
            }
            Driver::Librdkafka | Driver::Native => 1,
        })
    }

    /// Records in each transaction.
    pub(crate) fn transaction_size(&self) -> usize {
        self.transaction_records
            .unwrap_or(DEFAULT_TRANSACTION_RECORDS)
    }

    /// Records that a member of a share group asks for at a time.
    pub(crate) fn poll_size(&self) -> usize {
        self.poll_records.unwrap_or(DEFAULT_POLL_RECORDS)
    }

    /// The isolation level of readers.
    pub(crate) fn isolation(&self) -> Isolation {
        self.isolation_level.unwrap_or(match self.driver {
            Driver::Librdkafka => Isolation::ReadCommitted,
            Driver::Native => Isolation::ReadUncommitted,
        })
    }

    /// Requests that are in flight at most.
    pub(crate) fn in_flight(&self) -> usize {
        match self.driver {
            _ if self.mode == Mode::Transaction => self.connections(),
            Driver::Librdkafka => self.concurrency,
            Driver::Native => self.connections() * self.pipeline.unwrap_or(1),
        }
    }
}

fn positive(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(number) if number > 0 && number <= MAX_COUNT => Ok(number),
        Ok(_) | Err(_) => Err(format!("expected a number from 1 to {MAX_COUNT}")),
    }
}

fn linger(text: &str) -> Result<f64, String> {
    match text.parse() {
        Ok(ms) if (0.0..=900_000.0).contains(&ms) => Ok(ms),
        Ok(_) | Err(_) => Err("expected milliseconds from 0 to 900000".to_owned()),
    }
}

const DEFAULT_DURATION: Duration = Duration::from_secs(10);
const DEFAULT_WARMUP: Duration = Duration::from_secs(1);
const DEFAULT_TRANSACTION_RECORDS: usize = 100;
const DEFAULT_POLL_RECORDS: usize = 500;
const MAX_COUNT: usize = 10_000_000;
const MAX_MESSAGE_BYTES: usize = 64 << 20;

const AFTER_HELP: &str = "\
Exit status:
  0  all went well
  1  records failed, none was measured, or --validate found damage
  2  the arguments are wrong
  3  a bound was missed: --min-throughput, --max-p99
  4  the cluster could not be reached, or gave no answer for --timeout

Figures: records and bytes count when they are answered, those of the warm-up excepted. The time
runs from the end of the warm-up to the last answer, or to the end of --duration if that is later.
Rates are of all that was answered in this time, with what was still in flight when it began.
1 MB is 1,000,000 bytes of record values (--driver native counts the whole batches that it reads).
Latencies are exact to three significant digits and rounded up. Client CPU is that of all threads
of this process. Ctrl-C ends a measurement early, with its report; so it does reading back.";

#[cfg(test)]
#[path = "args_tests.rs"]
mod tests;
