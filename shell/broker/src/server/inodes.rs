//! Tells the controller how many replicas this node has inodes for, and the journal when they run short (rule J9).

use std::path::PathBuf;

use chronik_disk::inodes::Inodes;
use chronik_node::QuorumInput;

use crate::hub::Hub;

/// A higher limit is none: a node has memory for fewer replicas.
const MOST_REPLICAS: u32 = 1_000_000;
/// A limit is rounded down to so many bits, so that not every new file is news.
const LIMIT_BITS: u32 = 7;

/// Looks at the inodes of the data disk.
pub(super) struct InodeWatch {
    data_dir: PathBuf,
    /// What the controller was told last.
    limit: Option<u32>,
}

impl InodeWatch {
    pub(super) const fn new(data_dir: PathBuf) -> Self {
        Self {
            data_dir,
            limit: None,
        }
    }

    /// The journal looks at the disk only while this node writes, and others take inodes too.
    pub(super) fn look(&mut self, hub: &Hub) {
        let inodes = Inodes::of(&self.data_dir);
        if inodes.is_some_and(|it| it.are_short(hub.replica_count())) {
            hub.journal.look_at_free_space();
        }
        let limit = inodes.and_then(|it| u32::try_from(it.replica_limit()).ok());
        let limit = limit.filter(|it| *it < MOST_REPLICAS).map(|limit| {
            let dropped = (u32::BITS - limit.leading_zeros()).saturating_sub(LIMIT_BITS);
            limit >> dropped << dropped
        });
        if std::mem::replace(&mut self.limit, limit) != limit {
            hub.step_quorum(QuorumInput::ReplicaLimit(limit));
        }
    }
}
