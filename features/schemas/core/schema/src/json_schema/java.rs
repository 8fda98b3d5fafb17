//! What the libraries of Java's clients throw on, although validation would not need it. A new schema may not have it.

use super::documents::Draft;
use crate::json::Json;

const COUNTS: [&str; 6] = [
    "minLength",
    "maxLength",
    "minItems",
    "maxItems",
    "minProperties",
    "maxProperties",
];

/// What the value of `keyword` has to be, if `value` is something else.
pub(super) fn expected(keyword: &str, value: &Json, draft: Draft) -> Option<&'static str> {
    let (is_flag, is_modern) = (matches!(value, Json::Bool(_)), draft >= Draft::Of2019);
    let is_uri = || {
        let is_illegal =
            |it: char| it.is_whitespace() || it.is_control() || "\"<>\\^`{|}".contains(it);
        value.as_str().map(|it| !it.contains(is_illegal))
    };
    let members = || value.as_object().unwrap_or_default().iter().map(|it| &it.1);
    let (fits, what) = match (keyword, draft == Draft::Four) {
        ("title" | "description" | "format" | "$schema", _) => {
            (value.as_str().is_some(), "a string")
        }
        ("id", true) | ("$id", false) => (is_uri().unwrap_or(is_modern), "a URI"),
        ("$anchor", _) if is_modern => (is_uri() != Some(false), "a name"),
        ("$dynamicAnchor", _) if is_modern => (is_uri() == Some(true), "a name"),
        ("readOnly" | "writeOnly", _) if draft >= Draft::Seven => (is_flag, "true or false"),
        ("deprecated", _) if is_modern => (is_flag, "true or false"),
        ("exclusiveMinimum" | "exclusiveMaximum", true) => {
            (is_flag, "true or false, as in draft 4")
        }
        ("exclusiveMinimum" | "exclusiveMaximum", false) => {
            (!is_flag, "a number, as since draft 6")
        }
        ("items", true) => (!is_flag, "an object or an array"),
        ("items", _) if draft == Draft::Of2020 => (
            value.as_array().is_none(),
            "a schema, as a tuple is prefixItems",
        ),
        ("dependencies", true) => (
            !members().any(|it| matches!(it, Json::Bool(_))),
            "objects or arrays in it",
        ),
        ("dependentRequired", _) if is_modern => (
            members().all(|it| it.as_array().is_some()),
            "arrays of names in it",
        ),
        ("dependentSchemas", _) if is_modern => {
            (members().all(|it| it.as_array().is_none()), "schemas in it")
        }
        _ if !is_modern && COUNTS.contains(&keyword) => (
            value.as_number().is_none_or(|it| it.parse::<i32>().is_ok()),
            "a number up to 2147483647 without a point",
        ),
        _ => return None,
    };
    (!fits).then_some(what)
}
