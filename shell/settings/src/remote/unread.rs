//! The keys of a plug-in that have no effect. They are one family, so the check of names does not find a mistyped one.

use std::collections::BTreeSet;

use super::BucketConfig;
use crate::settings::Settings;

/// The keys that name a bucket, unless `chronik.remote.url` does.
const OF_ADDRESS: [&str; 7] = [
    "dir",
    "key.prefix",
    "storage.backend.class",
    "storage.root",
    "storage.s3.bucket.name",
    "storage.gcs.bucket.name",
    "storage.azure.container.name",
];
/// The keys below `storage.` that `chronik_objects` reads, by how the address begins.
const OF_CLOUDS: [(&str, &[&str]); 3] = [
    (
        "s3://",
        &[
            "aws.access.key.id",
            "aws.secret.access.key",
            "aws.session.token",
            "aws.credentials.file",
            "aws.checksum.check.enabled",
            "s3.endpoint.url",
            "s3.path.style.access.enabled",
            "s3.region",
            "s3.sse.key",
            "s3.sse.type",
            "s3.storage.class",
        ],
    ),
    (
        "gs://",
        &[
            "gcs.credentials.json",
            "gcs.credentials.path",
            "gcs.endpoint.url",
        ],
    ),
    (
        "az://",
        &[
            "azure.account.key",
            "azure.account.name",
            "azure.connection.string",
            "azure.endpoint.url",
            "azure.sas.token",
        ],
    ),
];

/// The warning that names the keys which none of a node's `buckets` reads. It has no values, as they may be secrets.
pub(crate) fn unread_keys<'a>(
    settings: &Settings,
    buckets: impl Iterator<Item = &'a BucketConfig>,
) -> Option<String> {
    let (mut given, mut read) = (BTreeSet::new(), BTreeSet::new());
    for bucket in buckets {
        let prefix = bucket
            .prefix
            .strip_suffix("storage.")
            .expect("it is that of the storage");
        for setting in settings.iter().filter(|it| !it.value.is_empty()) {
            if let Some(key) = setting.name.strip_prefix(prefix) {
                given.insert(&*setting.name);
                read.extend(reads(bucket, key).then_some(&*setting.name));
            }
        }
    }
    let unread = Vec::from_iter(given.difference(&read).copied());
    (!unread.is_empty()).then(|| {
        format!(
            "these keys of tiered storage have no effect: {}. Check their spelling, or remove them",
            unread.join(", ")
        )
    })
}

fn reads(bucket: &BucketConfig, key: &str) -> bool {
    if OF_ADDRESS.contains(&key) {
        return bucket.is_of_plugin;
    }
    let has_keys = bucket.storage.contains_key("aws.access.key.id");
    match key.strip_prefix("storage.") {
        None => key == "encryption.enabled",
        Some("aws.credentials.file") if has_keys => false,
        Some("aws.session.token") if !has_keys => false,
        Some(key) => OF_CLOUDS
            .iter()
            .any(|(scheme, keys)| bucket.url.starts_with(scheme) && keys.contains(&key)),
    }
}
