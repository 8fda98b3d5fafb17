//! `produce --delay`: a timestamp in the future, which a share group with a delay waits for.

use chronik_admin::configs::{self, ConfigResource};
use chronik_client::{Client, ClientError, ClientResult, duration_ms};
use chronik_model::TopicName;

const HOUR_MS: i64 = 3_600_000;
/// A hundred years. More is a slip, and would never be due.
const MAX_DELAY_MS: i64 = 36_525 * 24 * HOUR_MS;

/// It needs a unit: some queues count in seconds, and others in milliseconds.
pub(crate) fn parse_delay_ms(text: &str) -> Result<i64, String> {
    match duration_ms(text) {
        Some(ms @ ..=MAX_DELAY_MS) => Ok(ms),
        Some(_) => Err("expected at most 100 years".to_owned()),
        None => Err("expected a time from now with its unit, like 30s, 10m or 7d".to_owned()),
    }
}

/// Refuses a delay that the topic would drop or refuse. Without the right to read its settings, the broker alone judges.
pub(super) fn check(client: &mut Client, topic: &TopicName, delay_ms: i64) -> ClientResult<()> {
    let keys @ [kind, limit] = ["message.timestamp.type", "message.timestamp.after.max.ms"];
    let resource = ConfigResource::Topic(topic.clone());
    let entries = configs::entries(client, &resource, &keys.map(str::to_owned)).unwrap_or_default();
    let value = |key: &str| entries.iter().find(|it| it.key == key)?.value.as_deref();
    let limit_ms = value(limit).and_then(|it| it.parse::<i64>().ok());
    let (why, change) = if value(kind) == Some("LogAppendTime") {
        let why =
            "replaces each timestamp by the time of the append, so --delay would have no effect";
        (why.to_owned(), format!("{kind}=CreateTime"))
    } else if let Some(limit_ms) = limit_ms.filter(|it| *it < delay_ms) {
        // The hour allows for clocks that differ.
        let hours = (delay_ms + HOUR_MS - 1) / HOUR_MS + 1;
        let why = format!("refuses timestamps that are more than {limit_ms} ms ahead");
        (why, format!("{limit}={hours}h"))
    } else {
        return Ok(());
    };
    Err(ClientError::Usage(format!(
        "topic {topic} {why}. Run: chronik config set --topic {topic} {change}"
    )))
}
