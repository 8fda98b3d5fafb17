//! What the operator learns of schema validation: counters by topic, and lines that name the client.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use chronik_client::plain;
use chronik_metrics::ValidatedSample;
use chronik_model::TopicName;
use chronik_model::batch::BatchError;
use chronik_model::config::ValidationLevel;
use chronik_node::{ClusterView, SchemaQuestion, SchemaVerdict, UncheckedBatch};
use chronik_runtime::log;
use chronik_runtime::repeats::RepeatLimit;

/// Between two lines about one client and topic, or about batches without a verdict.
const QUIET: Duration = Duration::from_secs(60);
/// Of a `client.id`, in a line.
const MOST_CHARS: usize = 200;

#[derive(Debug)]
pub(super) struct Tally {
    topics: BTreeMap<TopicName, ValidatedSample>,
    clients: RepeatLimit<(TopicName, String)>,
    troubles: RepeatLimit<()>,
}

impl Default for Tally {
    fn default() -> Self {
        Self {
            topics: BTreeMap::new(),
            clients: RepeatLimit::new(QUIET),
            troubles: RepeatLimit::new(QUIET),
        }
    }
}

impl Tally {
    /// Counts a verdict, and returns what the frontend is to do. Under `audit` every batch passes.
    pub(super) fn settle(
        &mut self,
        question: &SchemaQuestion,
        batch: &UncheckedBatch,
        verdict: SchemaVerdict,
    ) -> SchemaVerdict {
        let is_audit = batch.rules.level == ValidationLevel::Audit;
        let counted = self.topics.entry(batch.topic.clone());
        let counted = counted.or_insert_with(|| ValidatedSample::of(batch.topic.clone()));
        match &verdict {
            SchemaVerdict::Passed(_) => {}
            SchemaVerdict::Unchecked => counted.unchecked_batches += 1,
            SchemaVerdict::Refused(error) => {
                let (mut records, mut reason) = (1, None);
                if let BatchError::Refused(all) = error {
                    (records, reason) = (all.count(), all.first_reason());
                }
                match is_audit {
                    true => counted.audited_records += records as u64,
                    false => counted.refused_records += records as u64,
                }
                let reason = reason.map_or_else(|| error.to_string(), str::to_owned);
                self.name_client(question, (&batch.topic, is_audit), &reason);
            }
        }
        match is_audit {
            true => SchemaVerdict::Passed(Default::default()),
            false => verdict,
        }
    }

    pub(super) fn trouble(&mut self, why: &str) {
        if let Some(suppressed) = self.troubles.admit((), Instant::now()) {
            log!(WARN, suppressed, "{why}");
        }
    }

    pub(super) fn sample(&mut self, view: &ClusterView) -> Vec<ValidatedSample> {
        let exists = |name: &TopicName| view.image.topic_by_name(name.as_str()).is_some();
        self.topics.retain(|name, _| exists(name));
        self.topics.values().cloned().collect()
    }

    fn name_client(
        &mut self,
        question: &SchemaQuestion,
        (topic, is_audit): (&TopicName, bool),
        reason: &str,
    ) {
        let client_id: String = question.client_id.chars().take(MOST_CHARS).collect();
        let (host, principal) = (
            &*question.client.host,
            question.client.principal.to_string(),
        );
        let who = (topic.clone(), format!("{host} {principal} {client_id}"));
        let Some(suppressed) = self.clients.admit(who, Instant::now()) else {
            return;
        };
        let does = if is_audit { "would refuse" } else { "refuses" };
        log!(
            WARN,
            topic = topic.as_str(),
            client_id = &*plain(&client_id),
            host,
            principal = &*plain(&principal),
            suppressed,
            "schema validation {does} a batch: {}",
            plain(reason)
        );
    }
}
