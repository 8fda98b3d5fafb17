//! The quorum's part of a node's report for the status, and what it tells Kafka's tools.

use bytes::Bytes;
use chronik_model::{Mono, Now};
use chronik_status::{Pace, RaftReport};

use super::Quorum;
use crate::api::controller_endpoint;
use crate::view::ClusterView;

impl Quorum {
    /// The reply to a frame for which [`controller_endpoint::is_asked`] holds.
    ///
    /// # Errors
    /// Why the connection is to be closed.
    pub fn describe(&self, view: &ClusterView, now: Now, frame: &Bytes) -> Result<Bytes, String> {
        controller_endpoint::answer((view, now), &self.controller.log_ends(), frame)
    }

    /// Raft as this node sees it. The caller keeps `pace`, and asks at least once a second.
    #[must_use]
    pub fn report(&self, now: Mono, pace: &mut Pace) -> RaftReport {
        let member = self.member.as_ref();
        RaftReport {
            leader: self.leader().map(|id| id.0),
            term: self.term(),
            decides: self.deciding_term().is_some() && !self.offline,
            leaves: member.is_some_and(|member| member.session.leaving().is_some()),
            committed: self.controller.image().offset().0.unsigned_abs(),
            due: pace.note(now, self.controller.last_entry()),
            unreachable: self.controller.unreachable().map(|id| id.0).collect(),
        }
    }
}
