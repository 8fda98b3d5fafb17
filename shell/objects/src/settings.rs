//! Where a store is, and as whom to ask it.

use std::collections::BTreeMap;
use std::{env, fmt};

/// The settings of a store. The variables of its cloud give what is left out here.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Settings {
    /// `s3://BUCKET/PREFIX`, the same with `gs:` or `az:`, or a directory, also as `file:///PATH`.
    pub url: String,
    /// What stands before the keys of `storage`, such as `rsm.config.storage.`. Messages name it.
    pub prefix: String,
    /// The values below it, by the rest of their keys, such as `s3.region`.
    pub storage: BTreeMap<String, String>,
    /// Whether the platform is asked for keys if there are none: the token of a pod, or the cloud's metadata address. Otherwise a
    /// bucket without keys is refused, and nothing is sent.
    pub may_ask_platform: bool,
}

impl Settings {
    /// The store at `url`, with all else from the environment.
    #[must_use]
    pub fn at(url: &str) -> Self {
        Self {
            url: url.to_owned(),
            may_ask_platform: env::var("CHRONIK_REMOTE_CREDENTIALS")
                .is_ok_and(|it| it == "platform"),
            ..Self::default()
        }
    }
}

impl fmt::Debug for Settings {
    /// Leaves the keys out.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Settings({})", self.url)
    }
}
