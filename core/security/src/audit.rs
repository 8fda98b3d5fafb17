//! The events of the audit log, and how bursts of them are counted.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};

/// Most bytes of a text in an event. Clients choose names of up to 32 KiB.
const MAX_TEXT_BYTES: usize = 512;
/// Different events that one window remembers, of refusals and of the others each.
const MAX_KEPT: usize = 200;
/// First reads and writes that are remembered. With one more all are forgotten, and logged again.
const MAX_FIRSTS: usize = 100_000;

/// The words of a change of a logger's level.
pub const LEVEL_SET: &str = "log level set";

/// A refusal or an administrative change.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct AuditEvent {
    /// What happened.
    pub kind: AuditKind,
    /// Who asked.
    pub principal: String,
    /// From where.
    pub host: String,
    /// The API of the request, where it is known.
    pub api: Option<&'static str>,
    /// The operation and its resource, or the object of a change.
    pub what: String,
    /// The new value of a change, or the groups of a login.
    pub value: Option<String>,
    /// The rule that decided.
    pub rule: Option<String>,
}

/// See [`AuditEvent::kind`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum AuditKind {
    /// An operation was refused.
    Refused,
    /// An operation that creates, deletes or alters was allowed. It may still fail.
    Allowed,
    /// A change was made. The words say which, such as "quota set".
    Changed(&'static str),
    /// A change was asked for, and its answer leaves open whether it was made.
    Unconfirmed,
    /// A user has read a topic or written to it for the first time. The words say which.
    First(&'static str),
    /// A client has logged in.
    LoggedIn,
    /// A login has failed. The principal is the one that the client has claimed.
    LoginFailed,
}

impl AuditEvent {
    /// A text of a client, cut to what an event holds.
    #[must_use]
    pub fn short(text: &str) -> String {
        let mut ends = text.char_indices().map(|(at, _)| at);
        match ends.find(|at| *at >= MAX_TEXT_BYTES) {
            Some(end) => format!("{}...", text.get(..end).unwrap_or_default()),
            None => text.to_owned(),
        }
    }
}

/// The events of one window of time. The first of its kind is written at once, and the others are counted.
#[derive(Debug, Default)]
pub struct Bursts {
    refusals: BTreeMap<AuditEvent, u64>,
    allowed: BTreeMap<AuditEvent, u64>,
    unlisted: u64,
}

impl Bursts {
    /// Whether the event is to be written now. No flood of refusals hides a change.
    pub fn admit(&mut self, event: &AuditEvent) -> bool {
        let kept = match event.kind {
            AuditKind::Refused | AuditKind::LoginFailed => &mut self.refusals,
            AuditKind::Allowed | AuditKind::Unconfirmed | AuditKind::LoggedIn => &mut self.allowed,
            AuditKind::Changed(_) | AuditKind::First(_) => return true,
        };
        if let Some(repeats) = kept.get_mut(event) {
            *repeats += 1;
            return false;
        }
        if kept.len() < MAX_KEPT {
            kept.insert(event.clone(), 0);
        } else if matches!(event.kind, AuditKind::Refused | AuditKind::LoginFailed) {
            self.unlisted += 1;
            return false;
        }
        true
    }

    /// Counts refusals of which there are no events.
    pub const fn add_unlisted(&mut self, count: u64) {
        self.unlisted += count;
    }

    /// Ends the window: the events that were repeated with their repeats, and the number of refusals without a line.
    pub fn close(self) -> (impl Iterator<Item = (AuditEvent, u64)>, u64) {
        let all = self.refusals.into_iter().chain(self.allowed);
        (all.filter(|(_, repeats)| *repeats > 0), self.unlisted)
    }
}

/// The reads and writes that were logged.
#[derive(Debug, Default)]
pub struct Firsts(BTreeSet<u64>);

impl Firsts {
    /// None yet.
    pub const NONE: Self = Self(BTreeSet::new());

    /// Whether this one is new. It is not from now on.
    pub fn admit(&mut self, access: impl Hash) -> bool {
        if self.0.len() > MAX_FIRSTS {
            self.0.clear();
        }
        let mut hasher = DefaultHasher::new();
        access.hash(&mut hasher);
        self.0.insert(hasher.finish())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(kind: AuditKind, number: usize) -> AuditEvent {
        AuditEvent {
            kind,
            principal: "User:ann".to_owned(),
            host: "::1".to_owned(),
            api: None,
            what: format!("Delete on Topic:{number}"),
            value: None,
            rule: None,
        }
    }

    #[test]
    fn every_event_is_written_or_counted() {
        let mut bursts = Bursts::default();
        let refusals = (0..3_000).map(|number| event(AuditKind::Refused, number % 1_000));
        assert_eq!(refusals.filter(|it| bursts.admit(it)).count(), MAX_KEPT);
        assert!((0..1_000).all(|number| bursts.admit(&event(AuditKind::Allowed, number))));
        let (repeated, unlisted) = bursts.close();
        let repeats: u64 = repeated.map(|(_, repeats)| repeats).sum();
        assert_eq!(MAX_KEPT as u64 + repeats + unlisted, 3_000);
    }

    #[test]
    fn long_texts_are_cut_between_characters() {
        assert_eq!(AuditEvent::short("orders"), "orders");
        assert_eq!(AuditEvent::short(&"\u{20ac}".repeat(999)).len(), 513 + 3);
    }
}
