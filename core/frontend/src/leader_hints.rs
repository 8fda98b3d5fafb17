//! What clients are told of leaders while the lead may be changing, and when.

pub(crate) mod departed;
pub(crate) mod misdirected;
pub(crate) mod probes;
pub(crate) mod refusals;
pub(crate) mod suspects;
