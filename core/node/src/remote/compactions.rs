//! The passes of compaction in the bucket. They take turns, because each has a map of keys.
//!
//! A pass runs here and not in a shard, whose lock it would hold while it unpacks a whole object.

use std::collections::{BTreeSet, VecDeque};

use chronik_model::TopicPartition;
use chronik_storage::compaction::Pass;
use chronik_storage::log::transactions::AbortedTransaction;
use chronik_tier::ask::{Ask, Reply};
use chronik_tier::manifest::Aborted;

use super::context::Context;

#[derive(Debug, Default)]
pub(super) struct Compactions {
    holder: Option<TopicPartition>,
    /// The holder's.
    pass: Option<Pass>,
    /// It may name partitions that have left it.
    line: VecDeque<TopicPartition>,
    lined_up: BTreeSet<TopicPartition>,
}

impl Compactions {
    /// Whether it is the turn of `partition`. If not, it stands in line.
    pub(super) fn take(&mut self, partition: TopicPartition) -> bool {
        let has_turn = *self.holder.get_or_insert(partition) == partition;
        if !has_turn && self.lined_up.insert(partition) {
            self.line.push_back(partition);
        }
        has_turn
    }

    /// `partition` wants no turn any more. The result is the one that gets its turn for that.
    pub(super) fn leave(&mut self, partition: TopicPartition) -> Option<TopicPartition> {
        self.lined_up.remove(&partition);
        self.holder.take_if(|it| *it == partition)?;
        self.pass = None;
        let mut line = std::iter::from_fn(|| self.line.pop_front());
        self.holder = line.find(|it| self.lined_up.remove(it));
        self.holder
    }

    pub(super) fn is_of(&self, partition: TopicPartition) -> bool {
        self.holder == Some(partition)
    }

    /// Answers a question of the holder's round. `wall_ms` is the guarded wall clock of its shard.
    pub(super) fn answer(
        &mut self,
        partition: TopicPartition,
        ask: Ask,
        wall_ms: i64,
        cx: &mut Context<'_>,
    ) -> Reply {
        assert!(self.is_of(partition), "only one partition compacts");
        let result = match (ask, &mut self.pass) {
            (Ask::BeginPass(dirty), pass) => {
                let asked = cx.view.broker.log_cleaner_dedupe_buffer_bytes;
                let map_bytes = asked.min(cx.shared.config.upload_bytes / 2);
                let map_bytes = usize::try_from(map_bytes).unwrap_or(usize::MAX);
                let kept_ms = cx.view.topic_config(partition.topic_id).delete_retention_ms;
                let kept_ms = kept_ms.saturating_add(cx.now.doubt_ms);
                let seed = cx.shared.rng.next_u64();
                *pass = Some(Pass::new(dirty, map_bytes, seed, wall_ms, kept_ms));
                Ok(Reply::Done)
            }
            (Ask::Learn(it), Some(pass)) => {
                (pass.learn(&it.bytes, by_marker(&it.aborted))).map(Reply::Learned)
            }
            (Ask::Filter(it), Some(pass)) => {
                (pass.filter(&it.bytes, by_marker(&it.aborted))).map(Reply::Kept)
            }
            _ => Err("its map of keys is gone".to_owned()),
        };
        result.unwrap_or_else(|why| Reply::Failed(format!("a compaction has failed: {why}")))
    }
}

fn by_marker(aborted: &[Aborted]) -> Vec<AbortedTransaction> {
    let mut list = Vec::from_iter(aborted.iter().map(|it| AbortedTransaction {
        producer_id: it.producer_id,
        first_offset: it.first_offset,
        marker_offset: it.marker_offset,
    }));
    list.sort_by_key(|it| it.marker_offset);
    list
}
