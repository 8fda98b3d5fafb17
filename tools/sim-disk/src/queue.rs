//! The order in which a server carries out operations.

use std::collections::VecDeque;

use chronik_storage::request::DiskRequest;

/// Operations that are not carried out yet, as they were asked for. Whose log is first has its turn.
#[derive(Debug, Default)]
pub struct DiskQueue {
    waiting: VecDeque<DiskRequest>,
}

impl DiskQueue {
    /// Whether nothing waits.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Operations that wait.
    #[must_use]
    pub fn len(&self) -> usize {
        self.waiting.len()
    }

    /// Adds an operation behind all others.
    pub fn push(&mut self, request: DiskRequest) {
        self.waiting.push_back(request);
    }

    /// Takes the first operation; or one that may overtake it, if there is one and `overtakes` wants it.
    pub fn take(&mut self, overtakes: impl FnOnce() -> bool) -> Option<DiskRequest> {
        let overtaking = self.overtaking().filter(|_| overtakes());
        self.waiting.remove(overtaking.unwrap_or(0))
    }

    /// What may be under way at once for the log that has its turn.
    pub fn underway(&self) -> impl Iterator<Item = &DiskRequest> {
        let places = [Some(0), self.overtaking()];
        places
            .into_iter()
            .flatten()
            .filter_map(|place| self.waiting.get(place))
    }

    /// Place of the first later operation of the same log that does not have to wait for those before it.
    fn overtaking(&self) -> Option<usize> {
        let log = self.waiting.front()?.op.log_id();
        let mut earlier = Vec::new();
        self.waiting.iter().position(|other| {
            let (class, is_own) = (other.op.class(), other.op.log_id() == log);
            let is_free = !earlier.is_empty() && earlier.iter().all(|it| !class.waits_for(*it));
            if is_own && !earlier.contains(&class) {
                earlier.push(class);
            }
            is_own && is_free
        })
    }
}

impl Extend<DiskRequest> for DiskQueue {
    fn extend<T: IntoIterator<Item = DiskRequest>>(&mut self, requests: T) {
        self.waiting.extend(requests);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use chronik_model::{LogId, Offset};
    use chronik_storage::log::FileKey;
    use chronik_storage::log::SegmentId;
    use chronik_storage::request::{DiskOp, DiskToken};

    use super::*;

    fn file(log: u64) -> FileKey {
        FileKey {
            log_id: LogId(log),
            directory: Arc::from("d"),
            segment: SegmentId::appended(Offset(0)),
        }
    }

    fn write(log: u64) -> DiskOp {
        DiskOp::Write {
            file: file(log),
            position: 0,
            buffers: Vec::new(),
            way: chronik_storage::request::WriteWay::Cached,
        }
    }

    /// The order in which operations are taken, by their places in `ops`.
    fn order(ops: &[DiskOp], overtakes: bool) -> Vec<u64> {
        let mut queue = DiskQueue::default();
        queue.extend((0..).zip(ops).map(|(token, op)| DiskRequest {
            token: DiskToken(token),
            op: op.clone(),
            priority: chronik_storage::request::Priority::Background,
        }));
        std::iter::from_fn(|| queue.take(|| overtakes))
            .map(|request| request.token.0)
            .collect()
    }

    #[test]
    fn writes_overtake_syncs_of_their_log_and_nothing_else() {
        let sync = || DiskOp::Sync { file: file(1) };
        let truncate = DiskOp::Truncate {
            file: file(1),
            length: 0,
        };
        let ops = [
            sync(),
            write(2),
            sync(),
            write(1),
            write(1),
            truncate,
            write(1),
            sync(),
        ];
        assert_eq!(order(&ops, false), [0, 1, 2, 3, 4, 5, 6, 7]);
        assert_eq!(order(&ops, true), [3, 4, 0, 1, 2, 5, 6, 7]);
    }
}
