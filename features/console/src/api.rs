//! The routes, each with its handler.

pub(crate) mod acls;
pub(crate) mod clients;
pub(crate) mod cluster;
pub(crate) mod decoded;
mod figures;
pub(crate) mod groups;
mod mirrored;
pub(crate) mod queues;
pub(crate) mod quotas;
pub(crate) mod records;
pub(crate) mod settings;
pub(crate) mod subjects;
pub(crate) mod topics;
pub(crate) mod transactions;
pub(crate) mod users;
pub(crate) mod whole;
