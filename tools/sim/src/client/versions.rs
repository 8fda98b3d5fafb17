//! Which version of each API one client speaks: the newest, or an older one that is served.

use chronik_model::{Form, Level};
use chronik_node::api::served_versions;
use chronik_protocol::delete_groups::MESSAGE_VERSION;
use chronik_protocol::offsets::{BY_ID_VERSION, TXN_BY_ID_VERSION};
use chronik_protocol::{ApiKey, ApiVersionRange};

use super::dice::Dice;

/// The versions of one client, of those that the server serves.
#[derive(Debug, Clone)]
pub struct Versions(Vec<(ApiVersionRange, i16)>);

impl Versions {
    /// Draws them.
    #[must_use]
    pub fn draw(dice: &mut Dice) -> Self {
        let is_new = dice.chance(40);
        let mut drawn = Vec::new();
        for range in served_versions() {
            let newest = newest(&range);
            let is_undrawn = is_of_transactions(range.api_key) || is_of_queues(range.api_key);
            let version = if is_new || is_undrawn || dice.chance(30) {
                newest
            } else {
                let (low, high) = (i32::from(range.min_version), i32::from(newest));
                i16::try_from(dice.small(low, high)).unwrap_or(newest)
            };
            drawn.push((range, version));
        }
        Self(drawn)
    }

    /// The version that was drawn.
    #[must_use]
    pub fn of(&self, key: ApiKey) -> (ApiKey, i16) {
        self.within(key, 0, i16::MAX)
    }

    /// The version that was drawn, or the nearest one that is not older.
    #[must_use]
    pub fn from(&self, key: ApiKey, oldest: i16) -> (ApiKey, i16) {
        self.within(key, oldest, i16::MAX)
    }

    /// The version that was drawn, or the nearest one between these.
    ///
    /// # Panics
    /// For an API that is not served.
    #[must_use]
    pub fn within(&self, key: ApiKey, oldest: i16, newest: i16) -> (ApiKey, i16) {
        let found = self.0.iter().find(|(range, _)| range.api_key == key);
        let (_, version) = found.expect("clients use what is served");
        (key, (*version).clamp(oldest, newest))
    }

    /// What the server should say of itself. A listener that `forwards` leaves out the APIs and versions of later levels.
    #[must_use]
    pub fn are_served(&self, told: &[(i16, i16, i16)], forwards: bool) -> bool {
        self.0.iter().all(|(range, _)| {
            let wanted = (range.api_key.code(), range.min_version, range.max_version);
            let is_of_level_0 = |it: &i16| Form::Request(wanted.0, *it).level() == Level::ZERO;
            let at_level_0 = (wanted.1..=wanted.2).rfind(is_of_level_0);
            let is_older = at_level_0.is_none_or(|it| told.contains(&(wanted.0, wanted.1, it)));
            told.contains(&wanted) || (forwards && is_older)
        })
    }
}

/// Transactional clients draw a version for each request. Other clients draw none for their APIs.
const fn is_of_transactions(key: ApiKey) -> bool {
    matches!(
        key,
        ApiKey::AddPartitionsToTxn
            | ApiKey::AddOffsetsToTxn
            | ApiKey::EndTxn
            | ApiKey::WriteTxnMarkers
            | ApiKey::TxnOffsetCommit
            | ApiKey::UpdateFeatures
    )
}

/// The same holds for the APIs of client metrics, share groups and streams groups, and for UnregisterController.
const fn is_of_queues(key: ApiKey) -> bool {
    matches!(key.code(), 71 | 72 | 76..=79 | 83..=94)
}

/// The newest version that clients here speak. They are made of the generated structs, which lack some.
fn newest(range: &ApiVersionRange) -> i16 {
    if matches!(range.api_key, ApiKey::OffsetCommit | ApiKey::OffsetFetch) {
        range.max_version.min(BY_ID_VERSION - 1)
    } else if range.api_key == ApiKey::TxnOffsetCommit {
        TXN_BY_ID_VERSION - 1
    } else if range.api_key == ApiKey::DeleteGroups {
        MESSAGE_VERSION - 1
    } else {
        range.max_version
    }
}
