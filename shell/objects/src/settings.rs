//! Where a store is, and as whom to ask it.

use std::fmt;

/// The settings of a store. For S3, AWS's environment variables give what is `None` here.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Settings {
    /// `s3://BUCKET/PREFIX`, or a directory, also as `file:///PATH`.
    pub url: String,
    /// The address of a server that is not AWS's.
    pub endpoint: Option<String>,
    /// The region of the bucket.
    pub region: Option<String>,
    /// The keys that sign requests.
    pub keys: Option<Keys>,
    /// Whether the platform is asked for keys if there are none: the token of a pod, or the cloud's metadata address. Otherwise a
    /// bucket without keys is refused, and nothing is sent.
    pub may_ask_platform: bool,
}

/// An access key of S3.
#[derive(Clone, PartialEq, Eq)]
pub struct Keys {
    /// The access key id.
    pub id: String,
    /// The secret access key.
    pub secret: String,
}

impl Settings {
    /// The store at `url`, with all else from the environment.
    #[must_use]
    pub fn at(url: &str) -> Self {
        Self {
            url: url.to_owned(),
            ..Self::default()
        }
    }
}

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Keys")
    }
}
