//! What groups with epochs share.

pub(crate) mod metadata_hash;
