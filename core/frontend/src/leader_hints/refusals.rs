//! A leader that has resigned names an heir in Metadata, but only to a connection that it has refused (rule L3).
//!
//! The node can not tell whether it is cut off or the last one alive. A client that it refuses loses nothing by trying the
//! heir. All others still find this node, and read what it has.
//!
//! Java's client asks any of its connections for Metadata, by chance and up to a second apart. It would keep the guess of this
//! node, in a leader epoch that the heir refuses. So it loses its connection here (rule L5). Other clients keep theirs: kcat ends
//! when its last one closes.
//!
//! A share group's member with librdkafka can lose a partition between the two leaders that it hears of. It then fetches at one
//! node, has the partition in its session at the other, and gets no error from either. A closed connection makes it ask for
//! Metadata again. So a member that stays away from a refused partition loses its connection here (rule L7).

use chronik_messages::ConnectionId;
use chronik_model::{Mono, Now, TopicPartition, mutant};

use crate::{CloseReason, Frontend, FrontendOutput};

/// How the body of ApiVersions begins that Java's client sends: the name of its software, as a compact string.
const JAVA_CLIENT: &[u8] = b"\x12apache-kafka-java";
/// A client that was not refused for so long has turned to the heir.
const TURNED_AWAY_MS: i64 = 200;
/// How long a refusal counts. A client asks more than once before it is at the heir, and must not be called back.
const REMEMBERED_MS: i64 = 5_000;
/// The timer of rule L7 has this number of a request, which no connection reaches.
pub(crate) const MEMBER_TIMER: u64 = u64::MAX;

/// What one connection was refused of late.
#[derive(Debug, Default)]
pub(crate) struct Refusals {
    /// Sorted. This node led each of them.
    partitions: Vec<TopicPartition>,
    /// When it was last refused.
    at: Mono,
    /// Metadata has named the heirs to it.
    is_told: bool,
    /// When the timer of rule L7 runs out.
    timer: Option<Mono>,
}

impl Refusals {
    fn count(&self, now: Now) -> bool {
        now.mono < self.at.plus_ms(REMEMBERED_MS)
    }
}

impl Frontend {
    /// A Produce or a Fetch has failed for these partitions. The view that names their heirs may still be on its way.
    #[cold]
    pub(crate) fn note_refusals(&mut self, now: Now, id: ConnectionId, failed: &[TopicPartition]) {
        let could_resign = |partition: &TopicPartition| {
            let state = self.env.view.image.partition(*partition);
            state
                .is_some_and(|it| it.leader == Some(self.env.view.node_id) && it.replicas.len() > 1)
        };
        let failed: Vec<_> = failed.iter().copied().filter(could_resign).collect();
        let Some(connection) = self.connections.get(id).filter(|_| !failed.is_empty()) else {
            return;
        };
        connection.refusals.take_if(|it| !it.count(now));
        let refusals = connection.refusals.get_or_insert_default();
        refusals.at = now.mono;
        for partition in failed {
            if let Err(place) = refusals.partitions.binary_search(&partition) {
                refusals.partitions.insert(place, partition);
            }
        }
    }

    /// The partitions whose heirs a connection is told, sorted.
    pub(crate) fn refusals(&mut self, now: Now, id: ConnectionId) -> Vec<TopicPartition> {
        if self.env.view.heirs.is_empty() || mutant!(RefusedClientKept) {
            return Vec::new();
        }
        let refusals = self.connections.get(id).and_then(|it| it.refusals.as_ref());
        let refusals = refusals.filter(|it| it.count(now));
        refusals.map_or_else(Vec::new, |it| it.partitions.clone())
    }

    /// `body` is that of an ApiVersions request.
    pub(crate) fn note_software(&mut self, id: ConnectionId, body: &bytes::Bytes) {
        let connection = self.connections.of_request(id);
        connection.is_java = body.starts_with(JAVA_CLIENT);
        connection.note_software(body);
    }

    /// A Metadata request is due. Returns whether its connection is closed in place of an answer.
    pub(crate) fn send_away(
        &mut self,
        now: Now,
        id: ConnectionId,
        out: &mut Vec<FrontendOutput>,
    ) -> bool {
        if self.env.view.heirs.is_empty() || mutant!(JavaClientKept) {
            return false;
        }
        let connection = self.connections.of_request(id);
        let may_close = connection.is_java && connection.is_idle();
        let may_get_lost = connection.lent.is_some() && !connection.is_java && !connection.forwards;
        let Some(refusals) = connection.refusals.as_mut().filter(|it| it.count(now)) else {
            return false;
        };
        let was_told = std::mem::replace(&mut refusals.is_told, true);
        let closes = may_close && was_told && refusals.at.plus_ms(TURNED_AWAY_MS) <= now.mono;
        out.extend(closes.then_some(FrontendOutput::Close(id, CloseReason::Resigned)));
        if may_get_lost && refusals.timer.is_none() {
            let at = *refusals.timer.insert(refusals.at.plus_ms(REMEMBERED_MS));
            self.timers
                .arm(at, self.connections.ticket(id, MEMBER_TIMER));
        }
        closes
    }

    /// A member fetches these partitions here. It has not lost those that this node serves again.
    pub(crate) fn note_member(&mut self, id: ConnectionId, fetched: &[TopicPartition]) {
        let connection = self.connections.get(id);
        let refusals = connection.and_then(|it| it.refusals.as_mut());
        if let Some(refusals) = refusals.filter(|it| it.timer.is_some()) {
            let heirs = &self.env.view.heirs;
            let is_served = |it: &_| !heirs.contains_key(it) && fetched.binary_search(it).is_ok();
            refusals.partitions.retain(|it| !is_served(it));
        }
    }

    /// A [`MEMBER_TIMER`] has run out. It may have outlived its connection, or the refusals that it was for.
    pub(crate) fn review_member(
        &mut self,
        now: Now,
        id: ConnectionId,
        out: &mut Vec<FrontendOutput>,
    ) {
        let Some(refusals) = self.connections.get(id).and_then(|it| it.refusals.as_mut()) else {
            return;
        };
        if refusals.timer.take_if(|at| *at <= now.mono).is_none() || refusals.partitions.is_empty()
        {
            return;
        }
        if refusals.count(now) {
            let at = *refusals.timer.insert(refusals.at.plus_ms(REMEMBERED_MS));
            self.timers
                .arm(at, self.connections.ticket(id, MEMBER_TIMER));
        } else {
            out.push(FrontendOutput::Close(id, CloseReason::MemberAway));
        }
    }
}
