//! The data directory on a real disk: segment files by a pool of threads, journal files by direct
//! writes, recovery by plain calls. What is written where is decided elsewhere; here it happens.

mod background;
pub mod durability;
pub mod file_io;
pub(crate) mod file_table;
pub mod filesystem;
pub mod inodes;
pub mod journal_files;
pub mod journal_writers;
mod lease;
pub mod lock;
pub(crate) mod operations;
pub mod os_disk;
pub mod pacing;
pub mod pool;
pub mod pre_writer;
mod reclaimer;
mod reservation;
mod schedule;
pub mod secrets;
pub mod spare;
mod staging;
mod together;
mod write_out;

#[cfg(test)]
mod pool_tests;
