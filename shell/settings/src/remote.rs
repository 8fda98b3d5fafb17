//! The bucket of tiered storage: `chronik.remote.url`, or the keys of a plug-in for Kafka.
//!
//! Earlier versions took those keys without effect. So keys of a plug-in that name no usable bucket do not stop a start: the
//! node warns, and has none.

mod attach;
mod staging;
mod unread;

use std::collections::BTreeMap;
use std::fmt;

pub(super) use self::unread::unread_keys;
use chronik_model::IntoBTree;

use crate::settings::Settings;
use crate::{ConfigFailure, ServerConfig, parsed};

const URL: &str = "chronik.remote.url";
const ENABLE: &str = "remote.log.storage.system.enable";
const CLASS: &str = "remote.log.storage.manager.class.name";
const AIVEN: &str = "io.aiven.kafka.tieredstorage.RemoteStorageManager";

/// Where the bucket is, and as whom to ask it. The variables of its cloud give what is left out here.
#[derive(Clone, PartialEq, Eq)]
pub struct BucketConfig {
    /// `s3://BUCKET/PREFIX`, the same with `gs:` or `az:`, or a directory.
    pub url: String,
    /// What stands before the keys of `storage`, such as `rsm.config.storage.`.
    pub prefix: String,
    /// The values below it, by the rest of their keys. Some are secrets.
    pub storage: BTreeMap<String, String>,
    /// `chronik.remote.credentials=platform`.
    pub may_ask_platform: bool,
    /// `chronik.remote.memory.bytes`.
    pub memory_bytes: u64,
    /// The keys of a plug-in have named it, and not `chronik.remote.url`.
    pub is_of_plugin: bool,
}

/// What the settings say about a bucket.
#[derive(Debug, Default)]
pub(super) struct Remote {
    pub(super) bucket: Option<BucketConfig>,
    pub(super) warning: Option<String>,
}

/// The keys below `remote.log.storage.manager.impl.prefix`.
struct Plugin<'a> {
    settings: &'a Settings,
    prefix: &'a str,
}

impl Remote {
    /// Of settings that were checked. `failure` gets what is wrong beside `chronik.remote.url`.
    pub(super) fn of(settings: &Settings, failure: &mut ConfigFailure) -> Self {
        let own = settings.get(URL).filter(|it| !it.value.is_empty());
        let is_on = (settings.text(ENABLE)).map(|it| it.eq_ignore_ascii_case("true"));
        if !is_on.unwrap_or_else(|| own.is_some()) {
            let warning = own.map(|_| without_bucket(&format!("{ENABLE} is false")));
            return Self {
                bucket: None,
                warning,
            };
        }
        let prefix = settings.text("remote.log.storage.manager.impl.prefix");
        let prefix = prefix.unwrap_or("rsm.config.");
        let plugin = Plugin { settings, prefix };
        let url = own.map_or_else(|| plugin.url(), |it| Ok(it.value.clone()));
        match (url.and_then(|url| plugin.bucket(url, own.is_none())), own) {
            (Ok(bucket), _) => Self {
                bucket: Some(bucket),
                warning: None,
            },
            (Err(why), Some(own)) => {
                failure.add(own.problem(&why));
                Self::default()
            }
            (Err(why), None) => Self {
                bucket: None,
                warning: Some(without_bucket(&why)),
            },
        }
    }

    /// The buckets that topics may be attached to, and that of staging.
    pub(super) fn other_buckets(
        &self,
        settings: &Settings,
        failure: &mut ConfigFailure,
    ) -> (Vec<BucketConfig>, Option<BucketConfig>) {
        let attachable = attach::attachable(settings, failure);
        (
            attachable,
            staging::staging_bucket(settings, self.bucket.as_ref(), failure),
        )
    }

    /// What the bucket takes beside the budget.
    pub(super) fn memory_bytes(&self) -> u64 {
        self.bucket.as_ref().map_or(0, |it| it.memory_bytes)
    }

    /// Tells the machines whether there is a bucket.
    pub(super) fn add_to(&self, values: &mut BTreeMap<String, String>) {
        if self.bucket.is_some() || values.contains_key(ENABLE) {
            values.insert(ENABLE.to_owned(), self.bucket.is_some().to_string());
        }
    }
}

impl ServerConfig {
    /// Goes on without the bucket, which can not be opened for this reason. The result is the warning.
    pub fn give_up_bucket(&mut self, why: &str) -> String {
        self.bucket = None;
        Remote::default().add_to(&mut self.static_broker);
        without_bucket(why)
    }
}

impl Plugin<'_> {
    /// A bucket beside that of tiered storage, with the keys of that one unless there are any below `apart`. The two sets are
    /// never mixed, or a secret of one could go to the endpoint of the other.
    fn other_bucket(settings: &Settings, apart: &str, url: &str) -> Result<BucketConfig, String> {
        // Clients and other nodes see the address.
        if url.contains("://") && url.contains(['@', '?']) {
            return Err(format!("an address may not hold keys: set {apart}*"));
        }
        let own = settings.text("remote.log.storage.manager.impl.prefix");
        let has_apart = settings.iter().any(|it| it.name.starts_with(apart));
        let prefix = match has_apart {
            true => apart,
            false => own.unwrap_or("rsm.config."),
        };
        Plugin { settings, prefix }.bucket(url.to_owned(), false)
    }

    fn text(&self, name: &str) -> Option<&str> {
        self.settings.text(&format!("{}{name}", self.prefix))
    }

    fn needed(&self, name: &str) -> Result<&str, String> {
        let missing = || format!("{}{name} is not set", self.prefix);
        self.text(name).ok_or_else(missing)
    }

    fn url(&self) -> Result<String, String> {
        match self.settings.text(CLASS) {
            Some(AIVEN) => self.url_of_aiven(),
            Some(class) if simple_name(class) == "LocalTieredStorage" => {
                self.needed("dir").map(str::to_owned)
            }
            Some(_) => Err(format!(
                "{CLASS} is neither Aiven's plug-in nor LocalTieredStorage. Set {URL}"
            )),
            None => Err(format!("{URL} is not set")),
        }
    }

    fn url_of_aiven(&self) -> Result<String, String> {
        const BACKEND: &str = "storage.backend.class";
        let top = match simple_name(self.needed(BACKEND)?) {
            "S3Storage" => format!("s3://{}", self.needed("storage.s3.bucket.name")?),
            "GcsStorage" => format!("gs://{}", self.needed("storage.gcs.bucket.name")?),
            "AzureBlobStorage" => format!("az://{}", self.needed("storage.azure.container.name")?),
            "FileSystemStorage" => self.needed("storage.root")?.to_owned(),
            _ => return Err(format!("{}{BACKEND} is unknown. Set {URL}", self.prefix)),
        };
        match self
            .text("key.prefix")
            .unwrap_or_default()
            .trim_matches('/')
        {
            "" => Ok(top),
            folder => Ok(format!("{}/{folder}", top.trim_end_matches('/'))),
        }
    }

    fn bucket(&self, url: String, is_of_plugin: bool) -> Result<BucketConfig, String> {
        const KEYS: [&str; 2] = ["storage.aws.access.key.id", "storage.aws.secret.access.key"];
        let encrypts = self.text("encryption.enabled");
        if encrypts.is_some_and(|it| it.eq_ignore_ascii_case("true")) {
            return Err(format!(
                "{}encryption.enabled is true, and Chronik does not encrypt objects. Let the store encrypt them, and remove that key",
                self.prefix
            ));
        }
        if KEYS.iter().any(|name| self.text(name).is_some()) {
            KEYS.iter().try_for_each(|it| self.needed(it).map(drop))?;
        }
        let (settings, prefix) = (self.settings, format!("{}storage.", self.prefix));
        let storage = settings.iter().filter_map(|it| {
            let key = it.name.strip_prefix(&prefix)?;
            (!it.value.is_empty()).then(|| (key.to_owned(), it.value.clone()))
        });
        Ok(BucketConfig {
            url,
            storage: storage.into_btree(),
            prefix,
            may_ask_platform: settings.text_or_default("chronik.remote.credentials") == "platform",
            memory_bytes: parsed(settings, "chronik.remote.memory.bytes").unwrap_or_default(),
            is_of_plugin,
        })
    }
}

impl fmt::Debug for BucketConfig {
    /// Leaves the keys out.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "BucketConfig({})", self.url)
    }
}

fn simple_name(class: &str) -> &str {
    class.rsplit('.').next().unwrap_or(class)
}

fn without_bucket(why: &str) -> String {
    format!("this node has no bucket, so it tiers no topic: {why}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ServerFlags, load_from};

    const OF_AIVEN: &str = "
        remote.log.storage.system.enable=true
        remote.log.storage.manager.class.name=io.aiven.kafka.tieredstorage.RemoteStorageManager
        remote.log.storage.manager.class.path=/plugins/*
        rlmm.config.remote.log.metadata.topic.replication.factor=1
        rsm.config.chunk.size=4194304
        rsm.config.key.prefix=kafka/
        rsm.config.storage.backend.class=io.aiven.kafka.tieredstorage.storage.s3.S3Storage
        rsm.config.storage.s3.bucket.name=records
        rsm.config.storage.s3.region=eu-west-1
        rsm.config.storage.s3.endpoint.url=http://127.0.0.1:9000
        rsm.config.storage.aws.access.key.id=id
        rsm.config.storage.aws.secret.access.key=hunter2
    ";

    fn load(text: &str) -> Result<ServerConfig, ConfigFailure> {
        let flags = ServerFlags {
            config: Some("server.properties".into()),
            ..ServerFlags::default()
        };
        load_from(&flags, &[], &|path| match path.to_str() {
            Some("server.properties") => Ok(text.into()),
            _ => Err(std::io::ErrorKind::NotFound.into()),
        })
    }

    /// The address of the bucket, or the warning.
    fn check(text: &str, expected: Result<&str, &str>) {
        let config = load(text).unwrap();
        let told = config.static_broker.get(ENABLE).map(String::as_str);
        assert_eq!(told == Some("true"), expected.is_ok(), "{text}");
        assert_eq!(config.bucket.as_ref().map(|it| &*it.url), expected.ok());
        let warnings = config.warnings.concat();
        assert_eq!(warnings.contains("no bucket"), expected.is_err(), "{text}");
        assert!(
            warnings.contains(expected.err().unwrap_or("")),
            "{warnings}"
        );
    }

    #[test]
    fn a_node_has_no_bucket_unless_it_is_told() {
        let config = load("# The defaults.").unwrap();
        assert_eq!(
            (config.bucket, config.static_broker.get(ENABLE)),
            (None, None)
        );
        check("chronik.remote.url=/mnt/b", Ok("/mnt/b"));
        check(&format!("{URL}=/mnt/b\n{ENABLE}=false"), Err("is false"));
    }

    #[test]
    fn a_file_for_aivens_plugin_names_the_bucket() {
        let bucket = load(OF_AIVEN).unwrap().bucket.unwrap();
        let expected = BucketConfig {
            url: "s3://records/kafka".to_owned(),
            prefix: "rsm.config.storage.".to_owned(),
            storage: bucket.storage.clone(),
            may_ask_platform: false,
            memory_bytes: 64 << 20,
            is_of_plugin: true,
        };
        assert_eq!(bucket, expected);
        assert_eq!(bucket.storage["s3.region"], "eu-west-1");
        assert_eq!(bucket.storage["aws.secret.access.key"], "hunter2");
        let of_google = OF_AIVEN.replace("S3Storage", "GcsStorage");
        check(&of_google.replace("s3.", "gcs."), Ok("gs://records/kafka"));
        let of_azure = OF_AIVEN.replace("S3Storage", "AzureBlobStorage");
        let of_azure = of_azure.replace("s3.bucket", "azure.container");
        check(&of_azure, Ok("az://records/kafka"));
        assert!(!format!("{bucket:?}").contains("hunter2"));
        check(&format!("{OF_AIVEN}{URL}=s3://other"), Ok("s3://other"));
        let local = "org.apache.kafka.server.log.remote.storage.LocalTieredStorage";
        let of_kafka = format!("{ENABLE}=true\n{CLASS}={local}\nrsm.config.dir=/mnt/b");
        check(&of_kafka, Ok("/mnt/b"));
    }

    #[test]
    fn keys_of_a_plugin_that_can_not_be_followed_do_not_stop_a_start() {
        check(&format!("{ENABLE}=true"), Err("chronik.remote.url is not"));
        check(&format!("{ENABLE}=true\n{CLASS}=a.B"), Err("is neither"));
        let without = |name: &str| OF_AIVEN.replace(name, "other");
        check(&without("bucket.name"), Err("s3.bucket.name is not set"));
        check(&without("secret.access"), Err("secret.access.key is not"));
        let encrypted = format!("{OF_AIVEN}rsm.config.encryption.enabled=true\n");
        check(&encrypted, Err("does not encrypt"));
        let refused = load(&format!("{encrypted}{URL}=s3://other")).unwrap_err();
        assert!(refused.to_string().contains("does not encrypt"));
    }
}
