//! What schema validation finds.

use crate::family::{Family, counters};

pub(super) const SCHEMAS: &[Family] = &[
    counters(
        "chronik_schema_invalid_records_total",
        "Records that have failed schema validation; the action is refused, or audited for those that were stored all the same",
        &["topic", "action"],
        |s, out| {
            for it in &s.store.validated {
                let topic = it.topic.as_str();
                out.put(&[topic.into(), "refused".into()], it.refused_records);
                out.put(&[topic.into(), "audited".into()], it.audited_records);
            }
        },
    ),
    counters(
        "chronik_schema_unchecked_batches_total",
        "Batches that could not be validated because the schema registry did not answer, or the check took too long",
        &["topic"],
        |s, out| {
            for it in &s.store.validated {
                out.put(&[it.topic.as_str().into()], it.unchecked_batches);
            }
        },
    ),
];
