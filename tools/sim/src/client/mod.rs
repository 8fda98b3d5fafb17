//! Clients: they speak the wire format, behave as real ones do, and note all that they do and see.

pub mod access;
pub mod admin;
pub mod catalog;
pub(crate) mod chores;
pub mod connection;
pub mod consumer;
pub mod desk;
pub mod dice;
pub mod fetcher;
pub mod group;
pub mod observer;
pub mod odd;
pub mod offsets;
pub mod producer;
pub mod restore;
pub mod scanner;
mod script;
pub mod shares;
pub(crate) mod steady;
pub mod streams;
pub mod topics;
pub mod transactions;
pub mod values;
pub mod versions;
