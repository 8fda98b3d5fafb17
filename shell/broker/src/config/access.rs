//! Checks of the authorizer's settings, and of the ways around it.

use chronik_security::authorizer::{AUTHORIZER_CLASSES, Authorizer};

use super::ServerConfig;
use super::failure::ConfigFailure;
use super::settings::Settings;

const CLASS: &str = "authorizer.class.name";
const QUOTA_CLASS: &str = "client.quota.callback.class";
const SUPER_USERS: &str = "super.users";
const ALLOW_EVERYONE: &str = "allow.everyone.if.no.acl.found";

/// Another class has other rules, which would be missing without a word.
pub(super) fn check_keys(settings: &Settings, failure: &mut ConfigFailure) {
    let is_known = |class: &str| class.is_empty() || AUTHORIZER_CLASSES.contains(&class);
    if let Some(class) = settings.get(CLASS).filter(|it| !is_known(it.value.trim())) {
        let [standard, _] = AUTHORIZER_CLASSES;
        failure.add_not_built(class.problem(&format!(
            "no Java class is loaded here: the authorizer that is built in is {standard}"
        )));
    }
    if let Some(class) = settings
        .get(QUOTA_CLASS)
        .filter(|it| !it.value.trim().is_empty())
    {
        failure.add_not_built(
            class.problem(
                "no Java class is loaded here: remove it, and set quotas with kafka-configs",
            ),
        );
    }
    if let Some(list) = settings.get(SUPER_USERS)
        && let Some(item) = Authorizer::super_users(&list.value).find_map(Result::err)
    {
        failure.add(list.problem(&format!(
            "{item:?} is no principal: write them as User:alice;User:bob"
        )));
    }
}

/// # Errors
/// Something would give out records without asking the authorizer.
pub(super) fn check(config: &mut ServerConfig) -> Result<(), ConfigFailure> {
    if Authorizer::of(&config.static_broker).is_none() {
        let is_set = |key: &&str| config.static_broker.contains_key(*key);
        let idle = [SUPER_USERS, ALLOW_EVERYONE].into_iter().filter(is_set);
        let warnings = idle
            .map(|key| format!("{key} has no effect without {CLASS}: everybody may do everything"));
        config.warnings.extend(warnings);
        return Ok(());
    }
    if config.search.is_some() {
        return Err(ConfigFailure::invalid(format!(
            "the search port has no logins, so it would pass the ACLs: with {CLASS}, close it and use `chronik-server search`"
        )));
    }
    Ok(())
}
