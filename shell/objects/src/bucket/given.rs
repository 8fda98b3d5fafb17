//! What the operator has given: the settings, and the environment.
//!
//! The library panics at a value that no header can hold, and at an address that either of its two parsers refuses. So it gets
//! only what was checked here.

use http::Uri;

use crate::Settings;
use crate::store::User;

/// The sources of a bucket's address and keys.
pub(super) struct Given<'a> {
    pub(super) settings: &'a Settings,
    pub(super) user: User,
    /// The value of an environment variable.
    pub(super) environment: &'a dyn Fn(&str) -> Option<String>,
}

/// A value, with the name of its setting or variable. It may be a secret.
#[derive(Clone)]
pub(super) struct Value {
    pub(super) name: String,
    pub(super) text: String,
}

impl Given<'_> {
    /// The value of a key of the settings, with any characters.
    pub(super) fn raw_setting(&self, key: &str) -> Option<Value> {
        Some(Value {
            text: self.settings.storage.get(key)?.clone(),
            name: format!("{}{key}", self.settings.prefix),
        })
    }

    /// The value of a key of the settings.
    pub(super) fn setting(&self, key: &str) -> Result<Option<Value>, String> {
        self.raw_setting(key).map(Value::checked).transpose()
    }

    /// The value of the first of these variables that has one.
    pub(super) fn variable(&self, names: &[&str]) -> Result<Option<Value>, String> {
        let found = names.iter().find_map(|&name| {
            let text = (self.environment)(name).filter(|it| !it.is_empty())?;
            let name = name.to_owned();
            Some(Value { name, text })
        });
        found.map(Value::checked).transpose()
    }

    /// The setting, or else a variable.
    pub(super) fn either(&self, key: &str, names: &[&str]) -> Result<Option<Value>, String> {
        let setting = self.setting(key)?;
        setting.map_or_else(|| self.variable(names), |it| Ok(Some(it)))
    }

    /// To be called where no keys were given, before the library hears of it. `needs` says how to give some.
    ///
    /// # Errors
    /// The operator does not let the platform be asked.
    pub(super) fn allows_platform(&self, needs: &str) -> Result<(), String> {
        match self.user {
            User::Tier | User::Staging | User::Table if self.settings.may_ask_platform => Ok(()),
            User::Tier | User::Staging | User::Table => Err(format!(
                "{needs}. To take the role of the instance or pod, give a command the variable CHRONIK_REMOTE_CREDENTIALS=platform, and a node the setting chronik.remote.credentials=platform"
            )),
            User::Backup(_) => Err(needs.to_owned()),
        }
    }
}

impl Value {
    /// The address of a server, without a slash at its end.
    pub(super) fn endpoint(&self) -> Result<&str, String> {
        let text = self.text.trim_end_matches('/');
        is_address(text).then_some(text).ok_or_else(|| {
            let name = &self.name;
            format!("{name} must begin with http:// or https://, and go on with a host and no user")
        })
    }

    /// A value that becomes a part of an address.
    pub(super) fn word(&self) -> Result<&str, String> {
        let text = self.text.as_str();
        is_word(text).then_some(text).ok_or_else(|| {
            let name = &self.name;
            format!("{name} must be a name of letters, digits, dots and hyphens")
        })
    }

    /// A value that is `true` or `false`.
    pub(super) fn flag(&self) -> Result<bool, String> {
        let flag = self.text.to_ascii_lowercase().parse().ok();
        flag.ok_or_else(|| format!("{} must be true or false", self.name))
    }

    /// The refusal of credentials of which this is only a part.
    pub(super) fn lacks(&self, rest: &str) -> String {
        format!(
            "{} needs {rest}: complete the credentials, or remove it",
            self.name
        )
    }

    fn checked(self) -> Result<Self, String> {
        if self.text.contains(char::is_control) {
            let name = self.name;
            return Err(format!(
                "{name} has a line break or another control character: remove it"
            ));
        }
        Ok(self)
    }
}

/// Whether it can be the name of a bucket, an account or a region.
pub(super) fn is_word(text: &str) -> bool {
    let is_of_word = |it: u8| it.is_ascii_alphanumeric() || matches!(it, b'-' | b'.' | b'_');
    !text.is_empty() && text.bytes().all(is_of_word)
}

/// Whether requests can go to this address and below it.
pub(super) fn is_address(text: &str) -> bool {
    let is_http = |url: Uri| matches!(url.scheme_str(), Some("http" | "https"));
    !text.contains(['@', '?', '#'])
        && reqwest::Url::parse(text).is_ok()
        && text.parse().is_ok_and(is_http)
}
