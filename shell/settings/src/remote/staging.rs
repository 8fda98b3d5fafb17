//! The bucket of staging: `chronik.staging.url`.

use chronik_model::config::StagingSettings;

use super::{BucketConfig, Plugin};
use crate::ConfigFailure;
use crate::settings::Settings;

/// Its keys are those of tiered storage, unless it has any below `rsm.config.staging.`.
pub(crate) fn staging_bucket(
    settings: &Settings,
    tiered: Option<&BucketConfig>,
    failure: &mut ConfigFailure,
) -> Option<BucketConfig> {
    const KEY: &str = StagingSettings::URL_KEY;
    let url = settings.text(KEY).filter(|it| !it.is_empty())?;
    let is_within = |outer: &str| {
        let rest = url.strip_prefix(outer.trim_end_matches('/'));
        rest.is_some_and(|it| it.is_empty() || it.starts_with('/'))
    };
    let bucket = match tiered.is_some_and(|it| is_within(&it.url)) {
        true => Err(
            "it is within the place of tiered storage. Give staging a bucket of its own, which keeps no deleted objects"
                .to_owned(),
        ),
        false => Plugin::other_bucket(settings, "rsm.config.staging.", url),
    };
    bucket
        .map_err(|why| failure.add(format!("{KEY}: {why}")))
        .ok()
}
