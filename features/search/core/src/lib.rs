//! Finds records in topics, and says for which offsets the answer is complete.
//!
//! A [`Query`] comes from a query string ([`Syntax`]) or from a request in Elasticsearch's form ([`elastic`]). A [`Walk`]
//! reads the partitions that [`Logs`] hands it, and yields the records that match. Its [`Cursor`] holds all that is needed
//! to go on, so no server keeps any state. An [`index`] spares the walk most reads. A record that names a schema is read as
//! its JSON, through a [`Decoding`].
//!
//! **Invariant**: only the matcher says what matches. A cursor moves only over records that were
//! returned, did not match, or were excluded by an index. So all pages together equal one scan.

#![cfg_attr(not(test), warn(clippy::indexing_slicing))]

mod clause;
mod cursor;
mod decoding;
mod doubt;
pub mod elastic;
mod hint;
pub mod index;
mod json;
mod logs;
mod matcher;
mod number;
mod query;
mod syntax;
#[cfg(test)]
mod tests;
mod time;
mod walk;
mod words;

pub use chronik_schema::SchemaId;
pub use cursor::{Cursor, Order};
pub use decoding::{Decoded, Decoding, Fact, Known, Naming, Part, Schemas};
pub use hint::Hints;
pub use logs::{Extent, Failure, HITS_BYTES, Health, Logs, Read, Topic, Upcoming, select};
pub use query::{Query, QueryError};
pub use syntax::{Operator, Syntax};
pub use time::parse_time;
pub use walk::{Coverage, Covered, Hit, Step, Walk};
