//! Names of subjects. `:.prod:orders-value` is `orders-value` in the context `.prod`; the default context `.` is not written.

pub(crate) use chronik_schema::subject::{DEFAULT_CONTEXT, split, topic_of};

use crate::Refusal;

/// The scope of settings for all contexts.
pub(crate) const GLOBAL: &str = ":.__GLOBAL:";
/// A prefix that begins so selects subjects of all contexts.
pub(crate) const ANY_CONTEXT: &str = ":*:";
const MAX_SUBJECT_BYTES: usize = 4096;

pub(crate) fn context_of(subject: &str) -> &str {
    split(subject).0
}

/// With its separator, and without the context: `ads.` of `:.prod:ads.clicks-value`.
pub(crate) fn first_word(subject: &str) -> &str {
    let mut words = split(subject)
        .1
        .split_inclusive(|it: char| !it.is_alphanumeric());
    words.next().unwrap_or_default()
}

/// With an empty name it is the scope of a context's settings.
pub(crate) fn join(context: &str, name: &str) -> String {
    match context {
        DEFAULT_CONTEXT => name.to_owned(),
        _ => format!(":{context}:{name}"),
    }
}

/// The one spelling of `subject`. It lies in `context` unless it names its own.
pub(crate) fn within(context: &str, subject: &str) -> String {
    let (own, name) = split(subject);
    let is_qualified = subject.starts_with(":.");
    join(if is_qualified { own } else { context }, name)
}

/// The context that `prod`, `.prod` and `:.prod:` mean.
pub(crate) fn context_named(name: &str) -> String {
    let name = name.trim_matches(':');
    format!(".{}", name.strip_prefix('.').unwrap_or(name))
}

/// Whether `prefix` selects `subject`.
pub(crate) fn has_prefix(subject: &str, prefix: &str) -> bool {
    let (context, name) = split(subject);
    match prefix.strip_prefix(ANY_CONTEXT) {
        Some(start) => name.starts_with(start),
        None => context == context_of(prefix) && name.starts_with(split(prefix).1),
    }
}

/// Refuses what can not name a scope of settings: a subject or a context.
pub(crate) fn check_scope(scope: &str) -> Result<(), Refusal> {
    let name = split(scope).1;
    let why = if scope.len() > MAX_SUBJECT_BYTES {
        format!("it has more than {MAX_SUBJECT_BYTES} bytes")
    } else if scope.contains(char::is_control) {
        "it has a control character".to_owned()
    } else if matches!(name, "__GLOBAL" | "__EMPTY" | "*")
        || name.starts_with(":.")
        || name.starts_with(ANY_CONTEXT)
    {
        "that name is reserved".to_owned()
    } else {
        return Ok(());
    };
    Err(Refusal::new(
        42208,
        format!("The subject is invalid: {why}"),
    ))
}

/// Refuses what can not have versions.
pub(crate) fn check(subject: &str) -> Result<(), Refusal> {
    if split(subject).1.is_empty() || subject.starts_with(GLOBAL) {
        let why =
            "The subject is invalid: give it a name, as in orders-value or :.prod:orders-value";
        return Err(Refusal::new(42208, why));
    }
    check_scope(subject)
}
