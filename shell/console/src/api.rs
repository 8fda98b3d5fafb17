//! The routes, each with its handler.

pub(crate) mod cluster;
mod figures;
pub(crate) mod groups;
pub(crate) mod records;
pub(crate) mod settings;
pub(crate) mod topics;
