//! The feature versions of a cluster (KIP-584).

use std::convert::identity;

use chronik_client::{Client, ClientError, ClientResult, KeyValue, described};
use chronik_client_core::calls;
use chronik_model::Level;
use serde::Serialize;

use super::settle;

described! {
    /// A feature, as one broker knows it.
    #[derive(Debug, Serialize)]
    pub struct Feature {
        /// Its name.
        pub feature: String,
        /// The version in effect.
        pub version: i16,
        /// The lowest that the broker supports.
        pub min: i16,
        /// The highest.
        pub max: i16,
    }
}

/// All features, by name.
///
/// # Errors
/// Those of [`Client::call`].
pub fn list(client: &mut Client) -> ClientResult<Vec<Feature>> {
    let mut all = client.ask_any(&calls::features())?;
    all.sort_unstable_by(|a, b| a.name.cmp(&b.name));
    let all = all.into_iter().map(|it| Feature {
        feature: it.name,
        version: it.version,
        min: it.supported.0,
        max: it.supported.1,
    });
    Ok(all.collect())
}

/// Sets one version, and returns the feature with it. With `dry_run` the controller only checks that.
///
/// # Errors
/// Those of [`Client::call`], and [`ClientError::Refused`]. [`ClientError::Usage`] for an unknown feature, for `chronik.version`,
/// and for a lower version unless it `may_downgrade`.
pub fn set(
    client: &mut Client,
    KeyValue { key, value }: &KeyValue,
    may_downgrade: bool,
    dry_run: bool,
) -> ClientResult<Feature> {
    let refuse = |why: &str| Err(ClientError::Usage(format!("{key}={value}: {why}")));
    if key == Level::FEATURE {
        return refuse("raise this one with: cluster upgrade --finalize");
    }
    let Ok(version) = value.parse() else {
        return refuse("a version is a number");
    };
    let Some(feature) = list(client)?.into_iter().find(|it| it.feature == *key) else {
        return refuse("there is no such feature. See them with: cluster features");
    };
    let is_downgrade = version < feature.version;
    if is_downgrade && !may_downgrade {
        return refuse("that lowers the version. Add --downgrade if you mean it");
    }
    let timeout_ms = client.broker_timeout_ms();
    let call = calls::update_feature(key, version, is_downgrade, dry_run, timeout_ms);
    settle(client, &format!("set {key}"), &call, identity)?;
    Ok(Feature { version, ..feature })
}
