//! What Kafka's users hand to Java in `KAFKA_OPTS`: the JAAS file, and the allowed URLs.

use std::collections::BTreeMap;
use std::path::Path;

use chronik_security::sasl::{LoginModule, Mechanism, jaas_sections};

use super::{ALLOWED_URLS, not_built};
use crate::config::failure::ConfigFailure;
use crate::config::providers::World;

/// See the module.
#[derive(Debug, Default)]
pub(super) struct JavaOptions {
    file: String,
    sections: BTreeMap<String, Vec<LoginModule>>,
    pub(super) allowed_urls: Option<String>,
}

impl JavaOptions {
    /// # Errors
    /// The JAAS file can not be read.
    pub(super) fn read(world: &World<'_>) -> Result<Self, ConfigFailure> {
        let options = world
            .variables
            .iter()
            .find(|(name, _)| name == "KAFKA_OPTS");
        let property = |name: &str| {
            let (prefix, words) = (format!("-D{name}="), options?.1.split_whitespace());
            words.rev().find_map(|word| word.strip_prefix(&prefix))
        };
        let mut found = Self {
            allowed_urls: property(ALLOWED_URLS).map(str::to_owned),
            ..Self::default()
        };
        if let Some(file) = property("java.security.auth.login.config") {
            let problem = |reason: &dyn std::fmt::Display| {
                ConfigFailure::invalid(format!("KAFKA_OPTS: the JAAS file {file}: {reason}"))
            };
            let bytes = (world.read_file)(Path::new(file)).map_err(|error| problem(&error))?;
            let sections = jaas_sections(&String::from_utf8_lossy(&bytes));
            found.sections = sections.map_err(|error| problem(&error))?;
            file.clone_into(&mut found.file);
        }
        Ok(found)
    }

    /// The module of this class in the section of a listener, or else in `KafkaServer`.
    ///
    /// # Errors
    /// The section has a module that is not built in.
    pub(super) fn module(
        &self,
        listener: &str,
        class: &str,
    ) -> Result<Option<LoginModule>, ConfigFailure> {
        let own = format!("{}.KafkaServer", listener.to_ascii_lowercase());
        let section = self.sections.get(&own);
        let Some(modules) = section.or_else(|| self.sections.get("KafkaServer")) else {
            return Ok(None);
        };
        if let Some(other) = modules.iter().find(|it| !is_built_in(it)) {
            return Err(not_built(format!(
                "{}: no Java class is loaded here: remove the login module {}",
                self.file, other.class
            )));
        }
        Ok(modules.iter().find(|it| it.class == class).cloned())
    }
}

/// Whether it is Kafka's module of some mechanism.
pub(super) fn is_built_in(module: &LoginModule) -> bool {
    let mut mechanisms = Mechanism::ALL.into_iter();
    mechanisms.any(|it| it.login_module() == module.class)
}
