//! What an export lacks. Without a word of it, the file would pass for the whole cluster.

use std::collections::{BTreeMap, BTreeSet};

use chronik_admin::acls::{self, Selection};
use chronik_admin::{AT_ONCE, configs, topics};
use chronik_client::{Client, ClientError, ClientResult};
use chronik_model::config::topic_key;
use chronik_model::{ErrorCode, IntoBTree, TopicName};

use super::current::Current;
use super::settings::is_same;
use crate::report::count;

/// Only a permission on all topics covers this name.
const UNLISTED_TOPIC: &str = "0-chronik-export-checks-its-permissions";
const MOST_NAMED: usize = 10;
/// Kafka's default of `flush.messages`, which no broker's file has to set.
const NEVER_FLUSH: (&str, &str) = ("flush.messages", "9223372036854775807");

/// Whether there may be topics that the client does not see. Brokers leave them out of a list without a word, so it asks by name.
///
/// # Errors
/// Those of [`Client::call`].
pub(super) fn may_lack_topics(client: &mut Client) -> ClientResult<bool> {
    let unlisted = TopicName::new(UNLISTED_TOPIC).expect("the name is valid");
    if topics::is_any_hidden(client, &[unlisted])? {
        return Ok(true);
    }
    // An ACL can take away what all others have. A prefix covers itself.
    let acls = match acls::list(client, &Selection::default()) {
        Ok(acls) => acls,
        Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => return Ok(false),
        Err(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => {
            return Ok(true);
        }
        Err(error) => return Err(error),
    };
    let of_topics = acls.iter().filter(|it| it.resource_type == "topic");
    let names = of_topics.filter_map(|it| TopicName::new(&it.name).ok());
    for some in Vec::from_iter(names.into_btree::<BTreeSet<_>>()).chunks(AT_ONCE) {
        if topics::is_any_hidden(client, some)? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Names the values that topics have from these brokers, and would not have from others. It goes by the values, because brokers
/// call one a default if it was set in another unit, as with `log.retention.hours`.
pub(super) fn inherited(current: &Current) -> Option<String> {
    let mut topics = BTreeMap::<_, usize>::new();
    for (key, value) in current.topics.values().flat_map(|it| &it.config.inherited) {
        let default = topic_key(key).and_then(|it| it.default);
        if default.is_some_and(|it| !is_same(it, value)) && (&**key, &**value) != NEVER_FLUSH {
            *topics.entry((key, value)).or_default() += 1;
        }
    }
    let values = topics
        .into_iter()
        .map(|((key, value), topics)| format!("{key}={value} ({})", count(topics, "topic")));
    let values = Vec::from_iter(values).join(", ");
    (!values.is_empty()).then(|| {
        format!(
            "the export lacks what topics inherit from the brokers: {values}. Give another cluster the same defaults before you apply it there, or add them to the file"
        )
    })
}

/// The note for an export that can not have the settings of groups.
///
/// # Errors
/// `error`, if they were asked for by name, or if it is neither about permissions nor about an older broker.
pub(super) fn of_groups(error: ClientError, is_asked: bool) -> ClientResult<Option<String>> {
    let is_denied = matches!(
        error.code(),
        Some(ErrorCode::ClusterAuthorizationFailed | ErrorCode::GroupAuthorizationFailed)
    );
    let is_old = matches!(error, ClientError::Unsupported { .. })
        || error.code() == Some(ErrorCode::UnsupportedVersion);
    if is_asked || !(is_denied || is_old) {
        return Err(error);
    }
    let note = "the export lacks the settings of groups, and you may not list them or read all";
    Ok(is_denied.then(|| note.to_owned()))
}

/// Names the subscriptions to client metrics, for which a file has no section. Older brokers list none.
pub(super) fn subscriptions(client: &mut Client) -> Option<String> {
    let all = configs::resources(client).ok()?;
    let all = Vec::from_iter(all.iter().filter(|it| it.0 != "group"));
    let mut names = Vec::from_iter(all.iter().take(MOST_NAMED).map(|it| it.1.as_str()));
    names.extend((all.len() > MOST_NAMED).then_some("and more"));
    let (kind, names) = (all.first()?.0, names.join(", "));
    Some(format!(
        "the export lacks the {kind} settings of {names}. See them with: config get --{kind} NAME --changed"
    ))
}
