//! What entitles a mirror to write to a coordinator.

use std::sync::Arc;

use chronik_model::{ErrorCode, mutant};

use crate::topics::Topics;

/// The mirror that asks, as the mirror coordinator knows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Warrant {
    /// Its name.
    pub mirror: Arc<str>,
    /// Its version in the metadata.
    pub version: i64,
    /// Whether idle groups and transactional ids of this cluster give way.
    pub replaces: bool,
}

impl Warrant {
    /// A promotion changes the version before it makes its last copy, so no earlier copy can follow that one.
    pub(crate) fn check(&self, topics: &dyn Topics) -> Result<(), ErrorCode> {
        let version = topics.mirror_version(&self.mirror);
        if version == Some(self.version) || (version.is_some() && mutant!(LateCopyStored)) {
            Ok(())
        } else {
            Err(ErrorCode::InvalidUpdateVersion)
        }
    }
}
