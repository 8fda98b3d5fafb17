//! A Kafka client for any Kafka-compatible cluster. Blocking sockets with deadlines, and no threads.
//!
//! It serves the commands, the console, the search port, `backup`, and `chronik-bench` before and after its measurements.
//!
//! **Invariant**: every wait has a deadline, and every failure is one line that says what to do
//! next. The fields of the structs that admin calls return are the JSON keys that users see.

pub mod admin;
mod args;
mod client;
mod connection;
mod coordinator;
mod error;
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
mod writer;

pub use args::{
    Acks, BrokerAddress, CompressionArg, Isolation, KeyValue, parse_duration, parse_node,
    parse_offset, parse_partition, parse_rate, parse_topic,
};
pub use chronik_model::batch::Aborted;
use chronik_protocol::api;
pub use chronik_protocol::api::{Api, Versions};
pub use client::{Client, IfMissing, Partition, Target, Topic, no_such_partition, wire_name};
pub use connection::{Connection, Opened};
pub use coordinator::{call_coordinator, wire_group};
pub use error::{ClientError, ClientResult, check, is_transient, is_unknown_topic};
pub use login::{Login, LoginArgs, RegistryLogin, SaslExchange, SaslStep, TLS_SCRATCH_BYTES, Tls};
pub use member::{Member, Standing};
pub use offsets::{
    EARLIEST, LATEST, ListedOffsets, LogMark, list_offset, list_offset_as, offsets_at_once,
};
pub use output::{plain, plain_json, record_json};
pub use reader::{Fetched, Reader, aborted_in};
pub use retry::Retry;
pub use share::{Lent, ShareMember};
pub use status::{ask_status, ask_turn, name_transactions};
pub use system::now_ms;
pub use writer::{NewRecord, WriteOptions, Writer, Written};
