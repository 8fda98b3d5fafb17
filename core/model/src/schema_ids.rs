//! The gap in schema ids. A registry that has lost schemas gives its next ids far above theirs, as records and clients still name those.
//!
//! ```text
//!  |-- known ids --|-- lost ids --|-------- unused --------|-- new ids
//!                known                                   floor
//! ```
//!
//! The floor is a setting, which every catalog and backup holds. A record in `_schemas` would be
//! lost with that topic. If two restores of one snapshot each register 100 schemas, their ids
//! collide once in 5,000 times.

/// The cluster-wide setting above which all new ids lie.
pub const FLOOR_KEY: &str = "chronik.registry.id.floor";

/// A registry loses fewer ids than this. There is room for a thousand gaps.
const LEAST_GAP: i64 = 1_000_000;
/// The gap grows by one id in this time, and begins anew when it has doubled.
const MS_PER_ID: i64 = 10;

/// The floor after a loss. `known` is the highest id or floor that has survived, and `now_ms` the time since the Unix epoch.
///
/// Two clusters that come from one backup know nothing of each other. The time gives them different floors.
#[must_use]
pub fn floor_beyond(known: i32, now_ms: i64) -> i32 {
    let gap = LEAST_GAP + (now_ms / MS_PER_ID).rem_euclid(LEAST_GAP);
    i32::try_from(i64::from(known) + gap).unwrap_or(i32::MAX)
}

/// The floor that a value of [`FLOOR_KEY`] stands for; 0 without one.
#[must_use]
pub fn floor_of(value: Option<&String>) -> i32 {
    value.and_then(|it| it.trim().parse().ok()).unwrap_or(0)
}
