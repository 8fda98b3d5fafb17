//! Which brokers run, as far as the active controller knows. Sessions are soft state: a new controller grants every broker but
//! its predecessor a full one. A wrong verdict costs an election, never a record.

use std::collections::BTreeMap;
use std::time::Duration;

use chronik_model::{Mono, NodeId, Offset, mutant};

use crate::cause::Cause;
use crate::heartbeat::{BrokerWish, Heartbeat};
use crate::image::MetadataImage;

/// A longer time between two looks at the clock means that the controller stood still.
const LONGEST_PAUSE: Duration = Duration::from_millis(300);

/// The former controller has at least this long to greet its successor.
const LEAST_GRACE: Duration = Duration::from_secs(1);

/// When the active controller last heard from each broker.
#[derive(Debug)]
pub(super) struct Sessions {
    timeout: Duration,
    /// When the controller last looked at the clock.
    now: Mono,
    /// How long this controller has been listening, without its own pauses.
    listened: Duration,
    sessions: BTreeMap<NodeId, Session>,
    /// The former controller, and how long it had been silent when this one began.
    predecessor: Option<(NodeId, Duration)>,
}

#[derive(Debug, Clone, Copy)]
enum Session {
    /// The last heartbeat came when the controller had listened for this long.
    Heard {
        at: Duration,
        applied: Offset,
        /// Why the broker asks to be fenced, if it does.
        leaving: Option<Cause>,
    },
    /// The broker's next process has spoken.
    Over(Cause),
}

impl Sessions {
    pub(super) const fn new(now: Mono, timeout: Duration) -> Self {
        Self {
            timeout,
            now,
            listened: Duration::ZERO,
            sessions: BTreeMap::new(),
            predecessor: None,
        }
    }

    /// This node last heard from the former controller at this time. Its session counts from then (rule M6).
    pub(super) fn succeed(&mut self, node_id: NodeId, heard: Mono) {
        if !mutant!(PredecessorGetsWholeSession) {
            self.predecessor = Some((node_id, self.now.since(heard)));
        }
    }

    /// Whether a broker that this controller has never heard of may still greet it.
    fn is_awaited(&self, node_id: NodeId) -> bool {
        let silent = self.predecessor.filter(|(former, _)| *former == node_id);
        let left = self
            .timeout
            .saturating_sub(silent.map_or(Duration::ZERO, |it| it.1));
        self.listened < left.max(LEAST_GRACE.min(self.timeout))
    }

    /// Time passes. A pause of the controller does not count against brokers: their heartbeats wait in its sockets.
    pub(super) fn advance(&mut self, now: Mono) {
        self.listened += now.since(self.now).min(LONGEST_PAUSE);
        self.now = now;
    }

    /// With a shorter timeout every broker gets a full session: its last heartbeat kept to the former interval.
    pub(super) fn set_timeout(&mut self, timeout: Duration) {
        if timeout < std::mem::replace(&mut self.timeout, timeout) {
            for session in self.sessions.values_mut() {
                if let Session::Heard { at, .. } = session {
                    *at = self.listened;
                }
            }
        }
    }

    pub(super) fn heard(&mut self, heartbeat: &Heartbeat) {
        let session = Session::Heard {
            at: self.listened,
            applied: heartbeat.applied,
            leaving: match heartbeat.wish {
                BrokerWish::Fence(cause) => Some(cause),
                BrokerWish::Unfence | BrokerWish::Stay | BrokerWish::StayWithin(_) => None,
            },
        };
        self.sessions.insert(heartbeat.node_id, session);
    }

    pub(super) fn end(&mut self, node_id: NodeId, cause: Cause) {
        self.sessions.insert(node_id, Session::Over(cause));
    }

    /// Whether the broker has acted on the metadata log up to `offset`.
    pub(super) fn has_applied(&self, node_id: NodeId, offset: Offset) -> bool {
        let session = self.sessions.get(&node_id);
        matches!(session, Some(Session::Heard { applied, .. }) if *applied >= offset)
    }

    /// Whether the broker is in a controlled shutdown, and still sends heartbeats.
    pub(super) fn is_stopping(&self, node_id: NodeId) -> bool {
        matches!(
            self.sessions.get(&node_id),
            Some(Session::Heard { at, leaving: Some(Cause::Shutdown), .. }) if !self.is_expired(*at)
        )
    }

    fn is_expired(&self, heard_at: Duration) -> bool {
        heard_at + self.timeout <= self.listened
    }

    /// The live brokers to fence. `gone` has the nodes whose connections have ended.
    ///
    /// There is no verdict before the controller knows of every broker whether it runs. After a power cut they must leave
    /// each ISR together: one that left first would lose its eligibility, although no leader went on without it.
    pub(super) fn verdicts(
        &self,
        image: &MetadataImage,
        gone: &BTreeMap<NodeId, Cause>,
    ) -> Vec<(NodeId, Cause)> {
        let mut verdicts = Vec::new();
        for node_id in image.live_brokers().map(|broker| broker.node_id) {
            let cause = match (self.sessions.get(&node_id), gone.get(&node_id)) {
                (
                    Some(
                        Session::Over(cause)
                        | Session::Heard {
                            leaving: Some(cause),
                            ..
                        },
                    ),
                    _,
                )
                | (_, Some(cause)) => *cause,
                (Some(Session::Heard { at, .. }), None) if !self.is_expired(*at) => continue,
                (None, None) if self.is_awaited(node_id) => return Vec::new(),
                (Some(Session::Heard { .. }) | None, None) => Cause::Silent,
            };
            verdicts.push((node_id, cause));
        }
        verdicts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_session_of_the_former_controller_counts_from_its_last_word() {
        let at = |ms| Mono(0).plus_ms(ms);
        let awaited_ms = |node, silent_ms: i64| {
            let mut sessions = Sessions::new(at(9_000), Duration::from_secs(3));
            sessions.succeed(NodeId(1), at(9_000 - silent_ms));
            (0..).step_by(100).find(|ms| {
                sessions.advance(at(9_000 + ms));
                !sessions.is_awaited(NodeId(node))
            })
        };
        assert_eq!(awaited_ms(1, 1_400), Some(1_600));
        assert_eq!(awaited_ms(1, 8_000), Some(1_000));
        assert_eq!(awaited_ms(2, 1_400), Some(3_000));
    }

    chronik_model::killed_by!(
        PredecessorGetsWholeSession,
        the_session_of_the_former_controller_counts_from_its_last_word
    );
}
