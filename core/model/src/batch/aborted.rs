//! How a `read_committed` consumer leaves out the batches of aborted transactions.

use super::BatchHeader;
use crate::{Offset, ProducerId};

/// A transaction whose records do not count.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Aborted {
    /// Whose it was.
    pub producer_id: ProducerId,
    /// Where it began. It ends at the producer's next marker.
    pub first_offset: Offset,
}

impl Aborted {
    /// Whether a batch is of one of the transactions that a Fetch has listed. Batches must come in their order: a marker
    /// takes its transaction off the list.
    pub fn covers(aborted: &mut Vec<Self>, header: &BatchHeader) -> bool {
        let is_own = |it: &Self| {
            it.producer_id == header.producer_id() && it.first_offset <= header.last_offset()
        };
        if header.is_control() {
            aborted.retain(|it| !is_own(it));
        }
        header.is_transactional() && aborted.iter().any(is_own)
    }
}
