//! What Kafka's users hand to Java in `KAFKA_OPTS` and its like: the JAAS file, and the allowed URLs.

use std::path::Path;

use chronik_security::sasl::{LoginModule, Mechanism};

use super::{ALLOWED_URLS, not_built};
use crate::failure::ConfigFailure;
use crate::providers::World;

const SECTION: &str = "KafkaServer";

/// The Java system properties in the environment.
pub(super) struct JavaOptions<'a> {
    options: chronik_runtime::java::JavaOptions,
    world: &'a World<'a>,
    pub(super) allowed_urls: Option<String>,
}

impl<'a> JavaOptions<'a> {
    pub(super) fn of(world: &'a World<'a>) -> Self {
        let options = chronik_runtime::java::JavaOptions::of(&|name| {
            let found = world.variables.iter().find(|it| it.0 == name);
            found.map(|(_, value)| value.clone())
        });
        Self {
            allowed_urls: options.property(ALLOWED_URLS).map(str::to_owned),
            options,
            world,
        }
    }

    /// The module of this class in the section of a listener, or else in `KafkaServer`.
    ///
    /// # Errors
    /// The JAAS file can not be read, or the section has a module that is not built in.
    pub(super) fn module(
        &self,
        listener: &str,
        class: &str,
    ) -> Result<Option<LoginModule>, ConfigFailure> {
        let read = |path: &Path| (self.world.read_file)(path).map_err(|error| error.to_string());
        let own = format!("{}.{SECTION}", listener.to_ascii_lowercase());
        let modules = self.options.jaas_section(&[&own, SECTION], &read);
        let modules = modules.map_err(ConfigFailure::invalid)?;
        if let Some(other) = modules.iter().find(|it| !is_built_in(it)) {
            return Err(not_built(format!(
                "{}: no Java class is loaded here: remove the login module {}",
                self.options.jaas_file().unwrap_or_default(),
                other.class
            )));
        }
        Ok(modules.into_iter().find(|it| it.class == class))
    }

    /// The end of a sentence about a module that is missing: where else it may stand, if a JAAS file is named.
    pub(super) fn other_place(&self) -> Option<String> {
        let file = self.options.jaas_file()?;
        Some(format!(
            " or that module in the section {SECTION} of {file}"
        ))
    }
}

/// Whether it is Kafka's module of some mechanism.
pub(super) fn is_built_in(module: &LoginModule) -> bool {
    let mut mechanisms = Mechanism::ALL.into_iter();
    mechanisms.any(|it| it.login_module() == module.class)
}
