//! The writer of a table, as a Kafka client that blocks: in a node's thread, or in a command. `chronik_table` makes its decisions.
//!
//! ```text
//! Source --records--> Converter --Parquet files--> Warehouse <--commits-- Table
//! ```
//!
//! **Invariant**: a writer keeps nothing that it could not lose. After any failure it begins again from the table.

mod converter;
mod flush;
mod key_schemas;
mod locations;
mod memory;
mod parquet;
mod recall;
mod remembered;
mod rest;
mod rewritten;
mod schemas;
mod session;
mod source;
mod stored;
mod trial;
mod upserts;
mod warehouse;
mod writer;

pub use self::converter::{Converter, Finished};
pub use self::flush::Flush;
pub use self::parquet::ParquetFile;
pub use self::remembered::Remembered;
pub use self::schemas::Schemas;
pub use self::source::Source;
pub use self::trial::try_parquet;
pub use self::upserts::Upserts;
pub use self::warehouse::Warehouse;
pub use self::writer::{Host, Writer, status_of};
