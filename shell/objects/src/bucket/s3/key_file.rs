//! `aws.credentials.file`: keys in a file of properties, which may change while the node runs.

use std::fs;
use std::sync::Arc;

use async_trait::async_trait;
use chronik_runtime::java::read_properties;
use object_store::CredentialProvider;
use object_store::aws::AwsCredential;

use crate::bucket::failure::Failure;
use crate::bucket::given::Value;

/// A name in the file may begin with this, whatever the prefix of the node's settings is.
const PREFIX: &str = "rsm.config.storage.";

/// It is read for each request, on the thread that waits for the answer. That costs far less than the request.
#[derive(Debug)]
pub(super) struct KeyFile {
    setting: String,
    path: String,
}

impl KeyFile {
    /// # Errors
    /// The file can not be read, or lacks a key.
    pub(super) fn open(Value { name, text }: Value) -> Result<Self, String> {
        let file = Self {
            setting: name,
            path: text,
        };
        file.read().map(|_| file)
    }

    fn read(&self) -> Result<AwsCredential, String> {
        let bytes = fs::read(&self.path).map_err(|why| why.to_string());
        let keys = bytes.and_then(|it| keys_in(&it));
        keys.map_err(|why| format!("cannot read {}, {}: {why}", self.setting, self.path))
    }
}

#[async_trait]
impl CredentialProvider for KeyFile {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        // The next try may find the file whole.
        self.read()
            .map(Arc::new)
            .map_err(|said| object_store::Error::Generic {
                store: "keys",
                source: Box::new(Failure::new(said, true)),
            })
    }
}

fn keys_in(bytes: &[u8]) -> Result<AwsCredential, String> {
    let properties = read_properties(bytes).map_err(|why| why.to_string())?;
    let value = |key: &str| {
        let last = properties
            .iter()
            .rfind(|it| it.key.trim_start_matches(PREFIX) == key);
        match last.map(|it| it.value.trim()).filter(|it| !it.is_empty()) {
            Some(text) if !text.bytes().all(|it| it.is_ascii_graphic()) => {
                Err(format!("{key} has a character that no key has"))
            }
            text => Ok(text.map(str::to_owned)),
        }
    };
    let needed = |key| value(key)?.ok_or_else(|| format!("it lacks {key}"));
    Ok(AwsCredential {
        key_id: needed("aws.access.key.id")?,
        secret_key: needed("aws.secret.access.key")?,
        token: value("aws.session.token")?,
    })
}
