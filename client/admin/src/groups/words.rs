//! What `group` and `doctor` both say of a share group.

/// A time in one unit, rounded down.
pub fn age(ms: i64) -> String {
    match ms / 1_000 {
        0 => format!("{ms} ms"),
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7_200 => format!("{} min", seconds / 60),
        seconds @ ..172_800 => format!("{} h", seconds / 3_600),
        seconds => format!("{} days", seconds / 86_400),
    }
}

/// The end of a sentence about a group. A new leader counts no waiting records before a member fetches, so a count of 0 is left out.
pub fn blocked_letters(waiting: u64, why: &str) -> String {
    match waiting {
        0 => format!("can not write its dead letters: {why}"),
        _ => format!("can not write its dead letters ({waiting} wait): {why}"),
    }
}
