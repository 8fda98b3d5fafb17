//! Quotas of users, client ids and addresses (KIP-546).

use std::collections::BTreeMap;
use std::convert::identity;
use std::fmt;

use chronik_client::shape::Shape;
use chronik_client::{Client, ClientError, ClientResult, KeyValue, described, parse_rate, plain};
use chronik_client_core::calls::{self, QuotaEdits, QuotaEntity};
use chronik_client_core::{Answer, Target, is_transient};
use chronik_security::quotas::{EntityType, Key, Name};
use serde::Serialize;
use serde_json::Number;

use super::{not_found, settle};
use crate::batches::{Results, send_all};

/// Whose quota: a name for `user`, for `client-id`, for both, or for `ip`. `None` is the default of its type.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Entity(pub BTreeMap<String, Option<String>>);

described! {
    /// One limit of one entity.
    #[derive(Debug, Clone, PartialEq, Eq, Serialize)]
    pub struct Quota {
        /// A name for user, for client-id, for both, or for ip. Null is the default.
        pub entity: Entity as Shape::Table(&Shape::OrNull(&Shape::Text)),
        /// Such as producer_byte_rate.
        pub key: String,
        /// Per second and broker.
        pub value: Number,
    }
}

/// The quotas of the entities that have all parts of `wanted`, by entity and key.
///
/// # Errors
/// Those of [`Client::call`], and [`ClientError::Refused`] without DescribeConfigs on the cluster.
pub fn list(client: &mut Client, wanted: &Entity) -> ClientResult<Vec<Quota>> {
    let call = calls::describe_quotas();
    let all = settle(client, "list the quotas", &call, identity)?;
    let (wanted, mut found) = (wanted.canonical(), Vec::new());
    for (entity, values) in all {
        let entity = Entity(entity);
        let known = entity.canonical();
        if wanted
            .0
            .iter()
            .all(|(kind, name)| known.0.get(kind) == Some(name))
        {
            found.extend((values.iter()).filter_map(|(key, value)| entity.quota(key, *value)));
        }
    }
    Ok(found)
}

/// Sets all these values or none, and returns them. Rates of bytes may end in K, M or G.
///
/// # Errors
/// Those of [`Client::call`]; [`ClientError::Usage`] for an empty entity or a value that is no number; [`ClientError::Refused`]
/// for a wrong key, or without AlterConfigs on the cluster.
pub fn set(client: &mut Client, entity: &Entity, values: &[KeyValue]) -> ClientResult<Vec<Quota>> {
    entity.check()?;
    if let Some(Some(user)) = entity.0.get(EntityType::User.name()) {
        super::users::check_name(user)?;
    }
    let (mut quotas, mut changes) = (Vec::new(), Vec::new());
    for KeyValue { key, value } in values {
        let number = parse_value(key, value)
            .map_err(|why| ClientError::Usage(format!("{}={}: {why}", plain(key), plain(value))))?;
        quotas.extend(entity.quota(key, number));
        changes.push((key.clone(), Some(number)));
    }
    alter(client, &[(entity, &changes)], false)?
        .into_iter()
        .collect::<ClientResult<()>>()?;
    Ok(quotas)
}

/// Changes all keys of an entity or none, or only asks whether the cluster would. The entities must differ.
///
/// # Errors
/// Those of [`Client::call`]. For each, [`ClientError::Refused`] for a wrong key, or without AlterConfigs on the cluster.
pub fn alter(
    client: &mut Client,
    changes: &[(&Entity, &QuotaEdits)],
    validate_only: bool,
) -> Results {
    let changes = Vec::from_iter(changes.iter().map(|it| (it.0.0.clone(), it.1.clone())));
    let what = |it: &(QuotaEntity, _)| format!("set the quotas of {}", Entity(it.0.clone()));
    send_all(client, &changes, what, is_transient, |client, some| {
        let mut call = calls::alter_quotas(some);
        call.request_mut().validate_only = validate_only;
        client.call(Target::Any, &call)
    })
}

/// The value of a key, per second. Rates of bytes may end in K, M or G.
///
/// # Errors
/// What was expected.
pub fn parse_value(key: &str, text: &str) -> Result<f64, String> {
    if [Key::ProducerByteRate, Key::ConsumerByteRate]
        .map(Key::name)
        .contains(&key)
    {
        return parse_rate(text).map(|bytes| bytes as f64);
    }
    let number = text
        .parse::<f64>()
        .ok()
        .filter(|it| it.is_finite() && *it > 0.0);
    number.ok_or_else(|| "expected a number above zero".to_owned())
}

/// Removes these keys of exactly this entity, or without keys all of them. Returns what they were.
///
/// # Errors
/// Those of [`list`] and [`set`]; [`ClientError::Usage`] for a key that no quota has; `RESOURCE_NOT_FOUND` if none of them is set.
pub fn delete(client: &mut Client, entity: &Entity, keys: &[String]) -> ClientResult<Vec<Quota>> {
    delete_or_check(client, entity, keys, false)
}

/// The same, but with `dry_run` it only finds them.
pub fn delete_or_check(
    client: &mut Client,
    entity: &Entity,
    keys: &[String],
    dry_run: bool,
) -> ClientResult<Vec<Quota>> {
    entity.check()?;
    let known = Key::ALL.map(Key::name);
    if let Some(wrong) = keys.iter().find(|it| !known.contains(&it.as_str())) {
        let (wrong, known) = (plain(wrong), known.join(", "));
        return Err(ClientError::Usage(format!(
            "there is no quota {wrong}; there are: {known}"
        )));
    }
    let what = format!("delete the quotas of {entity}");
    let mut old = list(client, entity)?;
    old.retain(|it| {
        it.entity.0.len() == entity.0.len() && (keys.is_empty() || keys.contains(&it.key))
    });
    let Some(first) = old.first() else {
        return Err(not_found(
            &what,
            "none is set",
            ". See those that are with: quota list",
        ));
    };
    if dry_run {
        return Ok(old);
    }
    let edits = Vec::from_iter(old.iter().map(|it| (it.key.clone(), None)));
    let call = calls::alter_quotas(&[&(first.entity.0.clone(), edits)]);
    settle(client, &what, &call, |it| {
        it.into_iter().collect::<Answer>()
    })?;
    Ok(old)
}

impl Entity {
    fn check(&self) -> ClientResult<()> {
        if self.0.is_empty() {
            let why = "say whose quota it is. Use --user, --client-id or --ip";
            return Err(ClientError::Usage(why.to_owned()));
        }
        Ok(())
    }

    /// With the usual spelling of an address.
    #[must_use]
    pub fn canonical(&self) -> Self {
        let mut parts = self.0.clone();
        if let Some(ip) = parts.get_mut(EntityType::Ip.name()) {
            let name = Name::new(EntityType::Ip, ip.as_deref());
            *ip = name.as_str().map(str::to_owned);
        }
        Self(parts)
    }

    /// A whole number gets no decimal point. `None` for a value that is not finite.
    fn quota(&self, key: &str, value: f64) -> Option<Quota> {
        Some(Quota {
            entity: self.clone(),
            key: key.to_owned(),
            value: value.to_string().parse().ok()?,
        })
    }
}

/// As `user=ann,client-id=<default>`.
impl fmt::Display for Entity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let part = |(kind, name): (&String, &Option<String>)| {
            format!("{kind}={}", name.as_deref().unwrap_or("<default>"))
        };
        let parts: Vec<_> = self.0.iter().rev().map(part).collect();
        f.write_str(&plain(&parts.join(",")))
    }
}
