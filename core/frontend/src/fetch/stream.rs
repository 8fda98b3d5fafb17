//! The replication stream of a follower: its reports go to the shards, and their pushes to the connection. Neither takes a
//! slot, as neither answers the other (`core/shard/src/pushing.rs`).

use bytes::Bytes;
use chronik_messages::{ConnectionId, ReplyPieces, ShardId, ShardRequest};
use chronik_model::Now;
use chronik_protocol::ApiKey;
use chronik_protocol::stream::Report;

use crate::{CloseReason, Frontend, FrontendOutput};

impl Frontend {
    /// Whether a follower gets pushes on this connection.
    #[must_use]
    pub fn is_stream(&self, id: ConnectionId) -> bool {
        let follower = self
            .connections
            .peek(id)
            .and_then(|it| it.follower.as_ref());
        follower.is_some_and(|it| it.reports > 0)
    }

    /// Whether another node is known to be at the other end of this connection.
    #[must_use]
    pub fn is_of_node(&self, id: ConnectionId) -> bool {
        let connection = self.connections.peek(id);
        connection.is_some_and(|it| it.is_of_node || it.is_introduced)
    }

    /// # Errors
    /// The sender may not fetch as a follower, or the bytes are no report.
    pub(crate) fn take_report(
        &mut self,
        now: Now,
        id: ConnectionId,
        (body, version): (&Bytes, i16),
        out: &mut Vec<FrontendOutput>,
    ) -> Result<(), CloseReason> {
        let refusal = |why: &dyn std::fmt::Display| {
            CloseReason::Malformed(format!("a replication stream is refused: {why}"))
        };
        if !self.is_from_broker(id) || self.forwards(id) {
            return Err(refusal(&"only the listener for brokers has such streams"));
        }
        if self.env.view.authorizer.is_some()
            && !self.context(now, id, Some(ApiKey::Fetch)).acts_as_node()
        {
            let principal = &self.connections.client(id).principal;
            return Err(refusal(&format_args!(
                "{principal} lacks ClusterAction. If it is a node, add it to super.users"
            )));
        }
        let report = Report::decode(body, version).map_err(|error| refusal(&error))?;
        let shards = (0..self.env.config.shard_count).map(ShardId);
        let connection = self.connections.of_request(id);
        connection.is_of_node = true;
        connection.traffic.exempt();
        let session = connection.follower.get_or_insert_default();
        if session.reports == 0 {
            session.shards.extend(shards.clone());
        }
        session.reports += 1;
        let (number, reports) = (session.reports, std::iter::repeat_n(report, shards.len()));
        let ticket = self.connections.ticket(id, number);
        let ask = |(shard, it)| FrontendOutput::Shard(shard, ShardRequest::Report(ticket, it));
        out.extend(shards.zip(reports).map(ask));
        Ok(())
    }

    /// Sends a shard's push, unless the connection is closed by now.
    pub(crate) fn push(&self, id: ConnectionId, frame: ReplyPieces, out: &mut Vec<FrontendOutput>) {
        if self.is_stream(id) {
            out.push(FrontendOutput::Send(id, frame));
        }
    }
}
