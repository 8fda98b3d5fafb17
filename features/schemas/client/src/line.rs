//! The one form in which commands and console give a record away, and in which `produce` takes it back.

use chronik_client::record_json;
use chronik_model::batch::RecordView;
use chronik_model::{PartitionIndex, TopicName};
use chronik_search::{Decoded, Part};
use serde_json::json;

/// A record with all its bytes, as one line of JSON. `decoded` has the parts that name a schema.
#[must_use]
pub fn record_line(
    topic: &TopicName,
    partition: PartitionIndex,
    record: &RecordView<'_>,
    decoded: &[(Part, Decoded)],
) -> String {
    // The decoded text is put in as it is: a `Value` would round its numbers and sort its fields.
    let mut line = record_json(topic, partition, record, usize::MAX).to_string();
    line.pop();
    for (part, Decoded { schema, json, .. }) in decoded {
        let part = part.name();
        line += &match json {
            Ok(json) => format!(r#","{part}_schema":{schema},"{part}_decoded":{json}"#),
            Err(why) => format!(r#","{part}_schema":{schema},"{part}_error":{}"#, json!(why)),
        };
    }
    line + "}"
}
