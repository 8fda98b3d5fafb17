//! The settings of stores whose values stand in files: by a config provider, or by a variable with `_FILE`. A renewal reads
//! them again.

use std::fmt;
use std::io;
use std::path::Path;

use super::providers::{self, World};
use super::settings::{Setting, Settings};

/// Gives the bytes of a file.
pub(crate) type ReadFile<'a> = &'a dyn Fn(&Path) -> io::Result<Vec<u8>>;

/// Parts of the names of the keys that are read again.
const OF_STORES: [&str; 3] = ["ssl.keystore.", "ssl.truststore.", "ssl.key.password"];

/// What a renewal needs to read provided values again. Its `Debug` shows nothing: variables hold secrets.
#[derive(Default)]
pub(super) struct Provided {
    /// As they were written.
    stores: Settings,
    /// The keys that say what the providers are.
    providers: Settings,
    variables: Vec<(String, String)>,
}

impl Provided {
    /// Of settings whose variables are not resolved yet.
    pub(super) fn of(settings: &Settings, variables: &[(String, String)]) -> Self {
        let mut provided = Self {
            variables: variables.to_vec(),
            ..Self::default()
        };
        for setting in settings.iter() {
            let is_elsewhere = setting.file.is_some() || setting.value.contains("${");
            if setting.name.starts_with("config.providers") {
                provided.providers.set(setting.clone());
            } else if is_elsewhere && OF_STORES.iter().any(|it| setting.name.contains(it)) {
                provided.stores.set(setting.clone());
            }
        }
        provided
    }

    /// The value that a key has now; `None` if it stands in no file of its own.
    ///
    /// # Errors
    /// A file can not be read, or lacks the value.
    pub(super) fn read(
        &self,
        key: &str,
        read_file: ReadFile<'_>,
    ) -> Result<Option<String>, String> {
        let Some(written) = self.stores.get(key) else {
            return Ok(None);
        };
        let mut settings = self.providers.clone();
        settings.set(match &written.file {
            None => written.clone(),
            Some(path) => {
                let unread = |error| format!("can not read {}: {error}", path.display());
                let bytes = read_file(path).map_err(|error| written.problem(&unread(error)))?;
                Setting::new(
                    key,
                    &String::from_utf8_lossy(&bytes),
                    written.origin.clone(),
                )
            }
        });
        let world = World {
            variables: &self.variables,
            read_file,
        };
        providers::resolve(&mut settings, &world).map_err(|failure| failure.to_string())?;
        Ok(settings.get(key).map(|it| it.value.clone()))
    }
}

impl fmt::Debug for Provided {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Provided").finish_non_exhaustive()
    }
}
