//! The buckets of other clusters that a node may read. Only who starts the node chooses them, and their keys.

use chronik_model::tier::Source;

use super::{BucketConfig, Plugin};
use crate::ConfigFailure;
use crate::settings::Settings;

/// One for each address in `chronik.remote.attach.urls`, in its order.
///
/// Their keys are those of the node's own bucket, unless it has any below `rsm.config.attach.`.
pub(crate) fn attachable(settings: &Settings, failure: &mut ConfigFailure) -> Vec<BucketConfig> {
    let Some(list) = settings.get(Source::URLS_KEY) else {
        return Vec::new();
    };
    let bucket = |url: &str| Plugin::other_bucket(settings, "rsm.config.attach.", url);
    let buckets: Result<_, _> = Source::urls_in(&list.value).map(bucket).collect();
    buckets.unwrap_or_else(|why| {
        failure.add(format!("{}: {why}", Source::URLS_KEY));
        Vec::new()
    })
}

#[cfg(test)]
mod tests {
    use crate::{ServerFlags, load_from};

    #[test]
    fn a_bucket_to_attach_has_the_nodes_keys_or_a_whole_set_of_its_own() {
        let load = |text: &str| {
            let flags = ServerFlags {
                config: Some("server.properties".into()),
                ..ServerFlags::default()
            };
            load_from(&flags, &[], &|path| match path.to_str() {
                Some("server.properties") => Ok(text.into()),
                _ => Err(std::io::ErrorKind::NotFound.into()),
            })
        };
        let own = "chronik.remote.attach.urls=s3://a/, /b
            rsm.config.storage.aws.access.key.id=id
            rsm.config.storage.aws.secret.access.key=hunter2\n";
        let config = load(own).unwrap();
        let urls = config.attachable.iter().map(|it| it.url.as_str());
        assert!(urls.eq(["s3://a", "/b"]) && config.bucket.is_none());
        assert_eq!(config.attachable[0].storage["aws.access.key.id"], "id");
        let apart = load(&format!("{own}rsm.config.attach.storage.s3.region=r")).unwrap();
        let bucket = &apart.attachable[0];
        assert_eq!(bucket.storage, [("s3.region".into(), "r".into())].into());
        let refusal = load("chronik.remote.attach.urls=s3://id:hunter2@a").unwrap_err();
        let refusal = refusal.to_string();
        assert!(refusal.contains("may not hold keys") && !refusal.contains("hunter2"));
    }
}
