//! How far a cluster has deleted, for the checker of the cluster that mirrors it.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use chronik_storage::log::PartitionLog;

use super::Violation;
use crate::world::{ShardStep, Watch};

/// The highest log start that any replica of each partition has had. Clones share what they know.
#[derive(Debug, Clone, Default)]
pub(crate) struct LogStarts(Rc<RefCell<BTreeMap<String, i64>>>);

impl LogStarts {
    pub(super) fn note(&self, step: &ShardStep<'_>) {
        let store = step.machine.store();
        for log in store.slots().filter_map(|slot| store.log(slot)) {
            if log.log_start.0 > 0 && log.log_start.0 > self.of(log) {
                let name = name_of(log).to_owned();
                self.0.borrow_mut().insert(name, log.log_start.0);
            }
        }
    }

    /// For the partition with the same topic name and index as that of `log`, which may be of another cluster.
    pub(super) fn of(&self, log: &PartitionLog) -> i64 {
        self.0.borrow().get(name_of(log)).copied().unwrap_or(0)
    }
}

/// Watches a cluster of which nothing is checked.
impl Watch for LogStarts {
    fn after_shard_step(&mut self, step: &ShardStep<'_>) -> Result<(), Violation> {
        self.note(step);
        Ok(())
    }
}

/// The log's directory without its two ids, which differ between clusters.
fn name_of(log: &PartitionLog) -> &str {
    log.directory.rsplitn(3, '.').last().unwrap_or_default()
}
