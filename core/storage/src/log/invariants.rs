//! How the ends of a log lie to each other.

use super::PartitionLog;

impl PartitionLog {
    /// Looks at the ends after one of them has moved. Cheap enough for every append.
    ///
    /// # Panics
    /// They contradict each other: nothing that is done with the log from here on could be trusted.
    pub fn invariants(&self) {
        let mut rules = self.rules_of_ends().into_iter();
        // Of a damaged log nothing is known for certain, and nothing is done with it.
        if let Some((rule, _)) = rules.find(|(_, holds)| !holds)
            && self.failed.is_none()
        {
            self.stop(rule);
        }
    }

    /// What holds between any two steps, whatever is under way.
    pub(crate) fn rules_of_ends(&self) -> [(&'static str, bool); 4] {
        [
            (
                "the log start is below the local start, and that below the end",
                self.log_start <= self.local_start && self.local_start <= self.log_end,
            ),
            (
                "synced is below written",
                self.synced_end() <= self.written_end(),
            ),
            (
                "written is below the end",
                self.written_end() <= self.log_end,
            ),
            (
                "committed is below the end",
                self.committed_end() <= self.log_end,
            ),
        ]
    }

    #[cold]
    fn stop(&self, rule: &str) -> ! {
        let Self {
            directory,
            log_start,
            log_end,
            ..
        } = self;
        let (synced_end, written_end, committed_end) =
            (self.synced_end(), self.written_end(), self.committed_end());
        panic!(
            "{directory}: not true that {rule}: start {log_start}, synced {synced_end}, written {written_end}, \
             committed {committed_end}, end {log_end}"
        );
    }
}

#[cfg(test)]
mod tests {
    use chronik_model::{LogId, Offset, PartitionIndex, TopicId, TopicPartition};

    use super::*;
    use crate::log::LogConfig;

    #[test]
    #[should_panic(expected = "not true that synced is below written")]
    fn ends_that_contradict_each_other_stop_the_process() {
        let partition = TopicPartition {
            topic_id: TopicId::ZERO,
            partition: PartitionIndex(0),
        };
        let mut log = PartitionLog::new(LogId(1), partition, "t".into(), LogConfig::UNKNOWN);
        log.invariants();
        log.log_end = Offset(2);
        log.progress.sync(Offset(1));
        log.invariants();
    }
}
