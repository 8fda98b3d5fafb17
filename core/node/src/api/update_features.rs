//! UpdateFeatures (API 57), v0 to v2 (KIP-584): changes the level of `transaction.version`.
//!
//! - The other features have one level each. Asking for that level succeeds and changes nothing.
//! - One refused feature refuses the whole request, with INVALID_UPDATE_VERSION at the top of the answer.
//! - v1 replaces `allow_downgrade` by a type of upgrade, and can validate only. v2 has no results per feature.

use std::cmp::Ordering;

use chronik_controller::{ControllerRequest, RequestError, TransactionVersion};
use chronik_model::ErrorCode;
use chronik_protocol::messages::update_features_request::FeatureUpdateKey;
use chronik_protocol::messages::update_features_response::UpdatableFeatureResult;
use chronik_protocol::messages::{UpdateFeaturesRequest, UpdateFeaturesResponse};

use super::api_versions::{TRANSACTION_VERSION, features};
use super::support::{ReplyTo, decode, partition_results, verdict};
use super::{Context, HandlerError, Outcome, Request};
use crate::error_code::refusal;

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let body: UpdateFeaturesRequest = decode(request)?;
    let (reply_to, updates) = (ReplyTo::new(request), body.feature_updates);
    let decided = updates.iter().try_fold(None, |earlier, update| {
        let version = check(context, update, reply_to.version).map_err(|it| invalid(update, &it));
        version.map(|version| version.or(earlier))
    });
    let respond = move |result| reply_to.encode(&response(reply_to.version, updates, &result));
    match decided {
        Ok(Some(version)) if !body.validate_only => Ok(Outcome::Controller(
            ControllerRequest::SetTransactionVersion(version),
            Box::new(move |_context, reply| respond(partition_results(reply, 1)?.map(drop))),
        )),
        Ok(_) => respond(Ok(())).map(Outcome::Reply),
        Err(error) => respond(Err(error)).map(Outcome::Reply),
    }
}

/// The new transaction version, if the update is about it. The error says why the update is refused.
fn check(
    context: &Context<'_>,
    update: &FeatureUpdateKey,
    api_version: i16,
) -> Result<Option<TransactionVersion>, String> {
    let (name, level) = (update.feature.as_str(), update.max_version_level);
    let is_downgrade = match update.upgrade_type {
        _ if api_version == 0 => update.allow_downgrade,
        UPGRADE => false,
        SAFE_DOWNGRADE | UNSAFE_DOWNGRADE => true,
        _ => return Err("The type of upgrade is not known.".to_owned()),
    };
    let known = features(context.view)
        .into_iter()
        .find(|it| it.name == name);
    let current = match known {
        Some(feature) => feature.level,
        None if ABSENT.contains(&name) => 0,
        None => return Err("There is no such feature.".to_owned()),
    };
    if name != TRANSACTION_VERSION {
        return (level == current).then_some(None).ok_or_else(|| {
            format!("It stays at level {current}: only {TRANSACTION_VERSION} can be changed.")
        });
    }
    let version = TransactionVersion::of_level(level)
        .ok_or_else(|| format!("Its levels are 0-{}.", TransactionVersion::NEWEST.level()))?;
    match (level.cmp(&current), is_downgrade) {
        (Ordering::Less, false) => Err(format!("The level is {current}: ask for a downgrade.")),
        (Ordering::Greater, true) => Err(format!("The level is {current}: ask for an upgrade.")),
        _ => Ok(Some(version)),
    }
}

fn invalid(update: &FeatureUpdateKey, reason: &str) -> RequestError {
    let (name, level) = (update.feature.as_str(), update.max_version_level);
    let message = format!("Invalid update version {level} for feature {name:.100}. {reason}");
    refusal(ErrorCode::InvalidUpdateVersion, message)
}

fn response(
    version: i16,
    updates: Vec<FeatureUpdateKey>,
    result: &Result<(), RequestError>,
) -> UpdateFeaturesResponse {
    let (code, message) = verdict(result);
    let told = updates
        .into_iter()
        .filter(|_| result.is_ok() && version < 2);
    let results = told.map(|update| {
        UpdatableFeatureResult::default()
            .with_feature(update.feature)
            .with_error_message(None)
    });
    UpdateFeaturesResponse::default()
        .with_error_code(code)
        .with_error_message(message)
        .with_results(results.collect())
}

const UPGRADE: i8 = 1;
const SAFE_DOWNGRADE: i8 = 2;
const UNSAFE_DOWNGRADE: i8 = 3;

/// Features of Kafka 4.3 that ApiVersions does not report. Tools take them for level 0.
const ABSENT: [&str; 4] = [
    "eligible.leader.replicas.version",
    "kraft.version",
    "share.version",
    "streams.version",
];
