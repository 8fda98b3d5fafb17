//! Objects in a directory or in a bucket of S3, Google or Azure, for backups, tables, tiered storage and staging.
//!
//! A backup or a table calls a [`Store`], which waits and repeats. A node hands the requests of `chronik_tier` to [`Objects`], which tries each
//! once, on threads of its own.
//!
//! **Invariant**: a node asks the platform for keys only with
//! `chronik.remote.credentials=platform`. A backup takes its keys from the environment, so
//! `--every` ends when they expire.

mod bucket;
mod directory;
mod pool;
mod settings;
mod spooled;
mod store;
#[cfg(test)]
mod tests;

pub use pool::{Objects, give_way};
pub use settings::Settings;
pub use spooled::Spooled;
pub use store::{Archived, MAX_FILE_BYTES, Store, Stored, of_backup, of_table, of_tier};
