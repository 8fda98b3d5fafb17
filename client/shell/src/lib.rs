//! The Kafka client of [`chronik_client_core`] on blocking sockets, with TLS and logins. It starts threads only to connect to
//! several brokers at once.
//!
//! It serves the commands, the console, the search port, `backup`, and `chronik-bench` before and after its measurements.
//!
//! **Invariant**: every wait has a deadline, and every failure is one line that says what to do
//! next.

mod args;
mod client;
mod connection;
mod coordinator;
mod error;
mod leaders;
mod login;
mod member;
mod offsets;
mod output;
mod partitioner;
mod reader;
mod retry;
pub mod shape;
mod share;
mod socket;
mod status;
mod stream;
pub mod system;
mod table;
mod time;
mod transport;
mod writer;

pub use args::{
    Acks, CompressionArg, Isolation, KeyValue, parse_node, parse_offset, parse_partition,
    parse_rate, parse_topic,
};
pub use chronik_client_core::calls::{
    self, EARLIEST, IfMissing, LATEST, Partition, Topic, aborted_in, wire_group, wire_name,
};
pub use chronik_client_core::{
    AheadLimits, Answer, BrokerAddress, BrokerError, BrokerVersions, Call, ErrorClass, ReadAhead,
    Target, Upcoming, is_transient, is_unknown_topic,
};
pub use chronik_model::batch::Aborted;
pub use chronik_protocol::api::{Api, Versions};
pub use client::{Client, no_such_partition};
pub use connection::{Connection, InFlight, Opened};
pub use coordinator::{assigned_partitions, call_coordinator, committed_by_id};
pub use error::{ClientError, ClientResult, OrRefused, check};
pub use leaders::Unanswered;
pub use login::{Login, LoginArgs, RegistryLogin, SaslExchange, SaslStep, TLS_SCRATCH_BYTES, Tls};
pub use member::{Member, Standing};
pub use offsets::{
    KnownOffsets, LogMark, list_offset, list_offset_as, list_offsets, offsets_at_once,
};
pub use output::{plain, plain_json, quoted, record_fields, record_json};
pub use reader::{Fetched, Reader};
pub use retry::Retry;
pub use share::{Lent, ShareMember};
pub use status::{ask_status, ask_turn, name_transactions};
pub use system::now_ms;
pub use time::{
    duration_ms, parse_age_ms, parse_ago_ms, parse_duration, parse_period_ms, parse_setting,
    parse_time_ms, parse_timestamp_ms, parse_when, setting_value,
};
pub use writer::{NewRecord, WriteOptions, Writer, Written};
