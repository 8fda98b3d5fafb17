//! Reads and compares the values of a topic's settings.

use std::collections::BTreeSet;

use chronik_client::setting_value;
use chronik_model::IntoBTree;
use chronik_model::config::{ConfigType, topic_key};

use super::yaml::whole_number;

/// A value of a file as brokers take it. The key decides, and not the quotes, because Helm's `quote` puts them around anything.
pub(super) fn for_brokers(key: &str, text: String) -> String {
    let kind = topic_key(key).map(|it| it.kind);
    // Other brokers may have keys that are not known here.
    if matches!(
        kind,
        None | Some(ConfigType::Short | ConfigType::Int | ConfigType::Long)
    ) && text.parse::<i64>().is_err()
        && let Some(number) = whole_number(&text)
    {
        return number.to_string();
    }
    match (kind, &*text.to_ascii_lowercase()) {
        (Some(ConfigType::Boolean), "yes" | "y" | "on") => "true".to_owned(),
        (Some(ConfigType::Boolean), "no" | "n" | "off") => "false".to_owned(),
        _ => setting_value(key, text),
    }
}

/// Whether two texts mean the same. Brokers describe a value as they have parsed it, such as `0.5` for `0.50`.
pub(super) fn is_same(one: &str, other: &str) -> bool {
    let (one, other) = (one.trim(), other.trim());
    if let (Ok(one), Ok(other)) = (one.parse::<i64>(), other.parse::<i64>()) {
        return one == other;
    }
    one.eq_ignore_ascii_case(other)
        || one.parse::<f64>().is_ok_and(|it| other.parse() == Ok(it))
        || items(one) == items(other)
}

/// Whether records may go that would stay under the `old` value. `None` is the broker's default, which may be any value.
pub(super) fn may_delete_records(key: &str, old: &str, new: Option<&str>) -> bool {
    // A negative limit is none.
    let limit = |text: &str| {
        text.trim()
            .parse::<i64>()
            .ok()
            .map(|it| if it < 0 { i64::MAX } else { it })
    };
    match key {
        "retention.ms" | "retention.bytes" | "delete.retention.ms" | "min.compaction.lag.ms" => {
            new.and_then(limit) < limit(old)
        }
        "cleanup.policy" => !items(new.unwrap_or("compact,delete")).is_subset(&items(old)),
        "remote.storage.enable" => {
            is_same(old, "true") && new.is_none_or(|it| !is_same(it, "true"))
        }
        // A partition without a leader then gets one that lacks records.
        "unclean.leader.election.enable" => {
            is_same(old, "false") && new.is_none_or(|it| !is_same(it, "false"))
        }
        _ => false,
    }
}

fn items(list: &str) -> BTreeSet<&str> {
    list.split(',')
        .map(str::trim)
        .filter(|it| !it.is_empty())
        .into_btree()
}
