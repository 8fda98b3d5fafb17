//! The transactions that a promotion waits for. Their timeout ends the wait, but it is not harmless: a sink with a two-phase
//! commit, such as Flink's, has promised its transaction at a checkpoint, and does not write those records again.

use std::collections::{BTreeMap, BTreeSet};

use chronik_client_core::calls::{self, TransactionState};
use chronik_model::IntoBTree;

use super::{describe, list, open_in};
use crate::runtime::{Cluster, Failure, Target};

/// How the lines about aborted transactions begin.
pub(crate) const ABORTED: &str = "The transaction of ";

/// The transactions that were open in the promotion's topics at the last look, by transactional id.
#[derive(Debug, Clone, Default)]
pub(crate) struct Ongoing(BTreeMap<String, Seen>);

#[derive(Debug, Clone)]
struct Seen {
    /// In ms since 1970, by the source's clock.
    started_ms: i64,
    topic: String,
}

impl Ongoing {
    pub(crate) fn ids(&self) -> Vec<String> {
        self.0.keys().map(|id| format!("{id:?}")).collect()
    }

    /// Looks again. Returns a line for each transaction that was aborted since the last look.
    pub(crate) async fn look(
        &mut self,
        source: &Cluster,
        topics: &BTreeSet<String>,
    ) -> Result<Vec<String>, Failure> {
        let (mut ids, _) = list(source, &calls::list_transactions(&[], &["Ongoing"])).await?;
        let listed: BTreeSet<_> = ids.iter().map(|it| it.1.clone()).into_btree();
        for id in self.0.keys().filter(|it| !listed.contains(*it)) {
            let target = Target::Transaction(id.clone());
            source.forget(&target);
            ids.extend(source.locate(&target).await?.map(|it| (it, id.clone())));
        }
        ids.sort_unstable();
        let states = describe(source, &ids).await?;
        Ok(self.take(&states, topics, source.handle().now().wall_ms))
    }

    fn take(
        &mut self,
        states: &[TransactionState],
        topics: &BTreeSet<String>,
        now_ms: i64,
    ) -> Vec<String> {
        let (before, mut lines) = (std::mem::take(&mut self.0), Vec::new());
        for state in states {
            let (id, started_ms) = (
                state.transactional_id.as_str(),
                state.transaction_start_time_ms,
            );
            let name = state.transaction_state.as_str();
            if let Some(topic) = open_in(state, topics)
                .filter(|_| name == "Ongoing")
                .cloned()
            {
                self.0.insert(id.to_owned(), Seen { started_ms, topic });
            }
            // A producer that has begun anew, or has begun another transaction, knows how the last one ended.
            let same = before.get(id).filter(|it| it.started_ms == started_ms);
            if let Some(Seen { topic, .. }) = same.filter(|_| name.ends_with("Abort")) {
                let age_ms = now_ms
                    .saturating_sub(started_ms)
                    .saturating_add(CLOCK_SKEW_MS);
                lines.push(match age_ms >= state.transaction_timeout_ms.into() {
                    true => format!(
                        "{ABORTED}{id:?} in {topic} has timed out at the source. Its records are lost unless the application writes them again, which Flink does not do."
                    ),
                    false => format!("{ABORTED}{id:?} in {topic} was aborted at the source."),
                });
            }
        }
        lines
    }
}

/// The source's clock may be ahead by this much.
const CLOCK_SKEW_MS: i64 = 1_000;

#[cfg(test)]
mod tests {
    use super::*;

    fn state(name: &'static str, topic: &'static str, started_ms: i64) -> TransactionState {
        let mut state = TransactionState::default()
            .with_transaction_state(name.into())
            .with_transaction_start_time_ms(started_ms)
            .with_transaction_timeout_ms(60_000)
            .with_topics(vec![Default::default()]);
        (state.transactional_id.0, state.topics[0].topic.0) = ("t".into(), topic.into());
        state
    }

    #[test]
    fn an_abort_of_a_transaction_that_was_waited_for_is_reported_once() {
        let report = |topic, end, started_ms, now_ms| {
            let (mut ongoing, topics) = (Ongoing::default(), ["orders".to_owned()].into());
            let ended = state(end, topic, started_ms);
            let states = [state("Ongoing", topic, 0), ended.clone(), ended];
            states
                .map(|it| ongoing.take(&[it], &topics, now_ms))
                .concat()
        };
        for (end, now_ms, words) in [
            ("PrepareAbort", 60_000, "timed out"),
            ("CompleteAbort", 9, "was aborted"),
        ] {
            assert!(
                matches!(&report("orders", end, 0, now_ms)[..], [line] if line.contains(words))
            );
        }
        assert!(report("orders", "CompleteCommit", 0, 60_000).is_empty());
        assert!(report("orders", "CompleteAbort", 5, 60_000).is_empty());
        assert!(report("other", "CompleteAbort", 0, 60_000).is_empty());
    }
}
