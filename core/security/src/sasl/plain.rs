//! PLAIN (RFC 4616): one message, `authorization id NUL user NUL password`.

use std::collections::BTreeMap;

use chronik_model::IntoBTree;

use super::{LoginModule, Refusal, Secret};

/// The users of one listener, with their passwords.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PlainUsers(BTreeMap<String, Secret>);

impl PlainUsers {
    /// The options `user_<name>="password"` of a login module.
    #[must_use]
    pub fn of(module: &LoginModule) -> Self {
        let users = module.options.iter().filter_map(|(key, password)| {
            Some((key.strip_prefix("user_")?.to_owned(), Secret::new(password)))
        });
        Self(users.into_btree())
    }

    /// Whether nobody can log in.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn password(&self, user: &str) -> Option<&Secret> {
        self.0.get(user)
    }

    /// Takes as long for a user who does not exist as for one who does.
    pub(super) fn check(&self, message: &Message<'_>) -> Result<(), Refusal> {
        let (known, nobody) = (self.0.get(message.user), Secret::default());
        let is_right = known
            .unwrap_or(&nobody)
            .matches(message.password.as_bytes());
        if known.is_none() {
            Err(Refusal::UnknownUser)
        } else if !is_right {
            Err(Refusal::WrongPassword)
        } else if !["", message.user].contains(&message.identity) {
            Err(Refusal::OtherIdentity)
        } else {
            Ok(())
        }
    }
}

/// The client's message.
pub(super) struct Message<'a> {
    identity: &'a str,
    pub(super) user: &'a str,
    password: &'a str,
}

impl<'a> Message<'a> {
    pub(super) fn parse(text: &'a str) -> Result<Self, Refusal> {
        let mut parts = text.split('\0');
        let (Some(identity), Some(user), Some(password), None) =
            (parts.next(), parts.next(), parts.next(), parts.next())
        else {
            return Err(Refusal::Malformed("it does not have three parts"));
        };
        if user.is_empty() || password.is_empty() {
            return Err(Refusal::Malformed("the user or the password is empty"));
        }
        Ok(Self {
            identity,
            user,
            password,
        })
    }
}

/// What a client sends.
pub(super) fn message(user: &str, password: &Secret) -> Vec<u8> {
    [b"\0", user.as_bytes(), b"\0", password.expose()].concat()
}
