//! Kafka's client quotas: who has which limit (KIP-13, KIP-55, KIP-124, KIP-599, KIP-612).
//!
//! [`Quotas`] is a part of the metadata and the same on all brokers. What clients have used is in each broker's [`Ledger`].

mod entity;
mod ledger;
#[cfg(test)]
mod tests;

use core::net::IpAddr;
use std::collections::BTreeMap;

pub use entity::{Entity, EntityType, Filter, Name, Wanted};
pub use ledger::{Account, Ledger, Limit, Throttled, Windows};

/// What a quota limits. The numbers are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Key {
    /// Bytes of Produce requests per second.
    ProducerByteRate = 0,
    /// Bytes of fetched batches per second.
    ConsumerByteRate = 1,
    /// Percent of the time of one thread.
    RequestPercentage = 2,
    /// Partitions that are created or deleted per second.
    ControllerMutationRate = 3,
    /// New connections of one address per second.
    ConnectionCreationRate = 4,
}

/// The value of a quota, in the unit of its key: finite and above zero.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Rate(f64);

/// One quota is set or removed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    /// Whose quota.
    pub entity: Entity,
    /// Which one.
    pub key: Key,
    /// `None` removes it.
    pub rate: Option<Rate>,
}

/// Why an entity or a value is refused. Kafka's code for all of them is INVALID_REQUEST.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Invalid(pub String);

/// All quotas of a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Quotas {
    /// No inner map is empty.
    entries: BTreeMap<Entity, BTreeMap<Key, Rate>>,
    /// How many entities have each key, by its number.
    counts: [usize; Key::ALL.len()],
}

impl Key {
    /// Every key, by its number.
    pub const ALL: [Self; 5] = [
        Self::ProducerByteRate,
        Self::ConsumerByteRate,
        Self::RequestPercentage,
        Self::ControllerMutationRate,
        Self::ConnectionCreationRate,
    ];

    /// Kafka's name.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::ProducerByteRate => "producer_byte_rate",
            Self::ConsumerByteRate => "consumer_byte_rate",
            Self::RequestPercentage => "request_percentage",
            Self::ControllerMutationRate => "controller_mutation_rate",
            Self::ConnectionCreationRate => "connection_creation_rate",
        }
    }

    /// The largest value, if the key takes whole numbers only.
    const fn largest_whole(self) -> Option<f64> {
        match self {
            Self::ProducerByteRate | Self::ConsumerByteRate => Some(i64::MAX as f64),
            Self::ConnectionCreationRate => Some(i32::MAX as f64),
            Self::RequestPercentage | Self::ControllerMutationRate => None,
        }
    }
}

impl Rate {
    /// `None` unless the value is finite and above zero.
    #[must_use]
    pub fn new(value: f64) -> Option<Self> {
        (value.is_finite() && value > 0.0).then_some(Self(value))
    }

    /// The number.
    #[must_use]
    pub const fn get(self) -> f64 {
        self.0
    }
}

/// A rate is never NaN.
impl Eq for Rate {}

impl Change {
    /// What a request asks for one entity: keys by name, each with its value or `None` for a removal. To remove a key that
    /// the entity can not have is no error, as in Kafka.
    ///
    /// # Errors
    /// The first key or value that is wrong. Then nothing of the entity is to change.
    pub fn parse(entity: &Entity, asked: &[(&str, Option<f64>)]) -> Result<Vec<Self>, Invalid> {
        let mut names: Vec<&str> = asked.iter().map(|(name, _)| *name).collect();
        names.sort_unstable();
        if let Some([name, _]) = names.array_windows().find(|[one, next]| one == next) {
            return Err(Invalid(format!("the key {name} is there more than once")));
        }
        if let Some(how) = entity.never_matches()
            && asked.iter().any(|(_, value)| value.is_some())
        {
            return Err(Invalid(format!("this quota would limit nobody: {how}")));
        }
        let keys = Key::ALL.into_iter().filter(|key| entity.takes(*key));
        let mut changes = Vec::new();
        for (name, value) in asked {
            let (key, rate) = match (keys.clone().find(|key| key.name() == *name), value) {
                (Some(key), Some(value)) => (key, Some(check_value(key, *value)?)),
                (Some(key), None) => (key, None),
                (None, None) => continue,
                (None, Some(_)) => {
                    let known = keys.map(Key::name).collect::<Vec<_>>().join(", ");
                    let message = format!("this entity has no quota {name}; it takes {known}");
                    return Err(Invalid(message));
                }
            };
            let entity = entity.clone();
            changes.push(Self { entity, key, rate });
        }
        Ok(changes)
    }
}

impl Quotas {
    /// Whether nobody has a quota.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Whether anybody has a quota with this key.
    #[must_use]
    pub const fn has(&self, key: Key) -> bool {
        self.counts[key as usize] > 0
    }

    /// The quota of exactly this entity.
    #[must_use]
    pub fn get(&self, entity: &Entity, key: Key) -> Option<Rate> {
        self.entries.get(entity)?.get(&key).copied()
    }

    /// All entities with their quotas.
    pub fn entries(&self) -> impl Iterator<Item = (&Entity, &BTreeMap<Key, Rate>)> {
        self.entries.iter()
    }

    /// Sets or removes a quota.
    pub fn apply(&mut self, change: &Change) {
        let rates = self.entries.entry(change.entity.clone()).or_default();
        let before = match change.rate {
            Some(rate) => rates.insert(change.key, rate),
            None => rates.remove(&change.key),
        };
        if rates.is_empty() {
            self.entries.remove(&change.entity);
        }
        let count = &mut self.counts[change.key as usize];
        *count = *count + usize::from(change.rate.is_some()) - usize::from(before.is_some());
    }

    /// The limit of a client, from the most specific entity that has the key: the user by name, the default user, no user;
    /// and within each of these the client id by name, the default client id, no client id.
    ///
    /// Clients share an account if they agree in the parts that the entity has. So the default user gives each user an
    /// account of its own, and a client id without a user has one account for all users.
    #[must_use]
    pub fn of_client(&self, key: Key, user: &str, client_id: &str) -> Option<Limit> {
        if !self.has(key) {
            return None;
        }
        let choices = |name: &str| [Some(Name::Of(name.into())), Some(Name::Default), None];
        let client_ids = choices(client_id);
        let pairs = choices(user).into_iter().flat_map(|user| {
            let client_ids = client_ids.clone().into_iter();
            client_ids.filter_map(move |client_id| Entity::of_client(user.clone(), client_id))
        });
        self.first_of(pairs, key, |entity_type| match entity_type {
            EntityType::User => user,
            EntityType::ClientId | EntityType::Ip => client_id,
        })
    }

    /// The limit for new connections of an address.
    #[must_use]
    pub fn of_address(&self, address: IpAddr) -> Option<Limit> {
        let address = address.to_canonical().to_string();
        let entities = [Name::Of(address.as_str().into()), Name::Default].map(Entity::of_address);
        let key = Key::ConnectionCreationRate;
        self.first_of(entities.into_iter(), key, |_| &address)
    }

    fn first_of<'a>(
        &self,
        mut entities: impl Iterator<Item = Entity>,
        key: Key,
        name_of: impl Fn(EntityType) -> &'a str,
    ) -> Option<Limit> {
        let (rate, entity) = entities.find_map(|entity| Some((self.get(&entity, key)?, entity)))?;
        let name = |entity_type| entity.name(entity_type).map(|_| name_of(entity_type));
        let is_named = entity.parts().all(|(_, name)| *name != Name::Default);
        let account = Account::new(key, EntityType::ALL.map(name));
        Some(Limit::new(account, rate, is_named))
    }
}

fn check_value(key: Key, value: f64) -> Result<Rate, Invalid> {
    let invalid = |rule: &str| Invalid(format!("{} must be {rule}, not {value}", key.name()));
    let rate = Rate::new(value).ok_or_else(|| invalid("a number above 0"))?;
    match key.largest_whole() {
        Some(largest) if value > largest => Err(invalid(&format!("at most {largest}"))),
        Some(_) if value.fract() > ROUNDING || value < 1.0 => Err(invalid("a whole number")),
        Some(_) | None => Ok(rate),
    }
}

/// Values travel as doubles. Kafka takes one for whole if it is no further above a whole number than this.
const ROUNDING: f64 = 1e-6;
