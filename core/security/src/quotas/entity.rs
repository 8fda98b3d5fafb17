//! Whom a quota is for, and the filters that find entities.

use core::net::IpAddr;
use std::fmt;

use super::{Invalid, Key};
use crate::groups::GROUP_PREFIX;

/// What a part of an entity names. The numbers are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum EntityType {
    /// The name of a principal.
    User = 0,
    /// The `client.id` of a request.
    ClientId = 1,
    /// The address of a connection.
    Ip = 2,
}

/// One part of an entity.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Name {
    /// Everybody who has no entry by name.
    Default,
    /// One user, client id or address.
    Of(Box<str>),
}

/// A user, a client id, both, or an address.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entity([Option<Name>; EntityType::ALL.len()]);

/// Which entities DescribeClientQuotas asks for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Filter {
    /// What an entity must have; each type at most once.
    pub parts: Vec<(EntityType, Wanted)>,
    /// The entity must have nothing else.
    pub is_strict: bool,
}

/// What one part of an entity must be.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Wanted {
    /// This name, or the default.
    Exactly(Name),
    /// Any name, the default included.
    Any,
}

impl EntityType {
    /// Every type, by its number.
    pub const ALL: [Self; 3] = [Self::User, Self::ClientId, Self::Ip];

    /// Kafka's name.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::User => "user",
            Self::ClientId => "client-id",
            Self::Ip => "ip",
        }
    }

    /// The type with Kafka's name.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|known| known.name() == name)
    }
}

impl Name {
    /// A name as a request has it, with `None` for the default. An address gets its usual spelling.
    #[must_use]
    pub fn new(entity_type: EntityType, name: Option<&str>) -> Self {
        match (entity_type, name, name.and_then(address)) {
            (_, None, _) => Self::Default,
            (EntityType::Ip, _, Some(address)) => Self::Of(address.to_string().into()),
            (_, Some(name), _) => Self::Of(name.into()),
        }
    }

    /// `None` for the default.
    #[must_use]
    pub fn as_str(&self) -> Option<&str> {
        match self {
            Self::Default => None,
            Self::Of(name) => Some(name),
        }
    }
}

impl Entity {
    /// The entity of these types and names; `None` names the default.
    ///
    /// # Errors
    /// No parts, an unknown or repeated type, an empty name, or an address that is none or is not alone.
    pub fn parse<'a>(
        parts: impl IntoIterator<Item = (&'a str, Option<&'a str>)>,
    ) -> Result<Self, Invalid> {
        let mut names = [None, None, None];
        for (type_name, name) in parts {
            let entity_type = EntityType::parse(type_name).ok_or_else(|| {
                Invalid(format!(
                    "there is no entity type {type_name}: use user, client-id or ip"
                ))
            })?;
            if name == Some("") {
                return Err(Invalid(format!("the name of the {type_name} is empty")));
            }
            if let (EntityType::Ip, Some(name)) = (entity_type, name)
                && address(name).is_none()
            {
                return Err(Invalid(format!(
                    "{name} is no IP address: give the address, not a host name"
                )));
            }
            let name = Name::new(entity_type, name);
            if names[entity_type as usize].replace(name).is_some() {
                return Err(Invalid(format!(
                    "entity type {type_name} is there more than once"
                )));
            }
        }
        match names {
            [None, None, None] => Err(Invalid("the entity is empty".to_owned())),
            [None, None, Some(_)] | [_, _, None] => Ok(Self(names)),
            [_, _, Some(_)] => Err(Invalid(
                "addresses have quotas of their own, not with users or clients".to_owned(),
            )),
        }
    }

    /// `None` without both.
    pub(super) fn of_client(user: Option<Name>, client_id: Option<Name>) -> Option<Self> {
        (user.is_some() || client_id.is_some()).then_some(Self([user, client_id, None]))
    }

    pub(super) const fn of_address(address: Name) -> Self {
        Self([None, None, Some(address)])
    }

    /// One part, if the entity has it.
    #[must_use]
    pub const fn name(&self, entity_type: EntityType) -> Option<&Name> {
        self.0[entity_type as usize].as_ref()
    }

    /// One or two parts.
    pub fn parts(&self) -> impl Iterator<Item = (EntityType, &Name)> {
        let all = EntityType::ALL.into_iter();
        all.filter_map(|entity_type| Some((entity_type, self.name(entity_type)?)))
    }

    /// If its name is meant as a pattern or a principal, so that no client has it: how to correct that.
    #[must_use]
    pub fn never_matches(&self) -> Option<&'static str> {
        let name = |entity_type| {
            self.name(entity_type)
                .and_then(Name::as_str)
                .unwrap_or_default()
        };
        let user = name(EntityType::User);
        if user.ends_with('*') || name(EntityType::ClientId).ends_with('*') {
            Some("* is no wildcard here: name one user or client id, or set the default for all")
        } else if user.starts_with("User:") || user.starts_with(GROUP_PREFIX) {
            Some("a quota is for one user, without User: before its name, and not for a group")
        } else {
            None
        }
    }

    /// Whether it can have a quota with this key.
    #[must_use]
    pub fn takes(&self, key: Key) -> bool {
        self.name(EntityType::Ip).is_some() == (key == Key::ConnectionCreationRate)
    }
}

/// As `user=ann,client-id=<default>`.
impl fmt::Display for Entity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let part = |(entity_type, name): (EntityType, &Name)| {
            format!(
                "{}={}",
                entity_type.name(),
                name.as_str().unwrap_or("<default>")
            )
        };
        f.write_str(&Vec::from_iter(self.parts().map(part)).join(","))
    }
}

impl Filter {
    /// Whether the entity is asked for.
    #[must_use]
    pub fn matches(&self, entity: &Entity) -> bool {
        let has = |(entity_type, wanted): &(EntityType, Wanted)| {
            entity.name(*entity_type).is_some_and(|name| match wanted {
                Wanted::Exactly(wanted) => wanted == name,
                Wanted::Any => true,
            })
        };
        self.parts.iter().all(has)
            && (!self.is_strict || entity.parts().count() == self.parts.len())
    }
}

fn address(text: &str) -> Option<IpAddr> {
    let bare = text.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
    let address: IpAddr = bare.unwrap_or(text).parse().ok()?;
    Some(address.to_canonical())
}
