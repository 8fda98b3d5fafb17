//! Reads and compares the values of the settings of topics and groups.

use std::collections::BTreeSet;

use chronik_client::setting_value;
use chronik_model::IntoBTree;
use chronik_model::config::{ConfigType, group_key, topic_key};

use super::yaml::whole_number;

/// A value of a file as brokers take it. The key decides, and not the quotes, because Helm's `quote` puts them around anything.
pub(super) fn for_brokers(key: &str, text: String) -> String {
    let kind = topic_key(key).or_else(|| group_key(key)).map(|it| it.kind);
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

fn items(list: &str) -> BTreeSet<&str> {
    list.split(',')
        .map(str::trim)
        .filter(|it| !it.is_empty())
        .into_btree()
}
