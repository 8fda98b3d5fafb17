//! Refuses a parameter that asks for something which would not happen.
//!
//! Two kinds pass, as at Confluent. A foreign name is meant for a gateway or a cache. The name of another route comes from
//! clients such as franz-go, which add the options of an operation to each of its requests.

use chronik_model::spelling::resembles;

use crate::Refusal;
use crate::api::Route;

#[derive(Clone, Copy)]
enum Takes {
    /// The handler checks the value.
    Any,
    OneOf(&'static [&'static str]),
    /// Any value is refused, with this advice.
    Nothing(&'static str),
}

const FLAG: Takes = Takes::OneOf(&["true", "false"]);
const ASSOCIATION: Takes = Takes::Nothing("there are no associations, so leave it out");
const DRY_RUN: Takes = Takes::Nothing("check a schema under /compatibility");

const PARAMETERS: &[(&str, Takes)] = &[
    ("aliases", FLAG),
    ("associationType", ASSOCIATION),
    ("contextPrefix", Takes::Any),
    ("defaultToGlobal", FLAG),
    ("deleted", FLAG),
    ("deletedAsNegative", FLAG),
    ("deletedOnly", FLAG),
    ("dryRun", DRY_RUN),
    ("fetchMaxId", FLAG),
    ("findTags", Takes::Any),
    ("force", FLAG),
    (
        "format",
        Takes::OneOf(&["default", "resolved", "serialized", "ignore_extensions"]),
    ),
    ("import", FLAG),
    ("key", Takes::Any),
    ("latestOnly", FLAG),
    ("lifecycle", ASSOCIATION),
    ("limit", Takes::Any),
    ("normalize", FLAG),
    ("offset", Takes::Any),
    ("permanent", FLAG),
    ("recursive", FLAG),
    ("referenceFormat", Takes::OneOf(&["default", "qualified"])),
    ("resourceType", ASSOCIATION),
    ("ruleType", Takes::Any),
    ("stale", FLAG),
    ("subject", Takes::Any),
    ("subjectPrefix", Takes::Any),
    ("validateOnly", DRY_RUN),
    ("value", Takes::Any),
    ("verbose", FLAG),
];

/// With one of these a caller means to limit a change. To ignore it would change or delete more than was meant.
const SCOPES: [&str; 5] = ["context", "id", "subject", "subjectPrefix", "version"];

/// How clients print an option that is not set.
const UNSET: [&str; 6] = ["", "false", "0", "none", "null", "undefined"];

/// The name and the value as handlers spell them.
///
/// # Errors
/// 400 for a misspelled or unsupported name, and for a value that the name does not take.
pub(super) fn checked(
    route: &Route,
    name: String,
    value: String,
) -> Result<(String, String), Refusal> {
    // Confluent's client for Python spells these two so.
    let name = match name.as_str() {
        "deleted_only" => "deletedOnly".to_owned(),
        "reference_format" => "referenceFormat".to_owned(),
        _ => name,
    };
    let exact = PARAMETERS.iter().find(|it| it.0 == name);
    let meant = exact.or_else(|| PARAMETERS.iter().find(|it| resembles(&name, it.0)));
    let word = value.to_ascii_lowercase();
    // The lists of associations are empty under every filter.
    let asks = !UNSET.contains(&word.as_str()) && !route.path.starts_with("associations");
    let limits_change =
        matches!(route.method, "PUT" | "DELETE") && SCOPES.iter().any(|it| resembles(&name, it));
    let why = match meant.filter(|_| asks) {
        _ if asks && limits_change => {
            "has no effect here: only the path says what is changed".to_owned()
        }
        Some((_, Takes::Nothing(advice))) => format!("is not supported: {advice}"),
        Some((known, _)) if exact.is_none() => format!("is unknown: write {known}"),
        Some((_, Takes::OneOf(words))) if words.contains(&word.as_str()) => {
            return Ok((name, word));
        }
        Some((_, Takes::OneOf(words))) => format!("must be {}", words.join(" or ")),
        Some((_, Takes::Any)) | None => return Ok((name, value)),
    };
    Err(Refusal::new(400, format!("The parameter {name} {why}")))
}
