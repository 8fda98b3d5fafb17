//! What frontends say to the shard that keeps the node's share sessions. A member may use several connections, so no frontend
//! can keep them.

use chronik_model::ErrorCode;
use chronik_share::session::{Step, Stepped};

use crate::{ShardId, ShareMember, Ticket};

impl ShardId {
    /// The shard that keeps all share sessions, so that their limit is exact. It is not that of the metadata log, if there
    /// is another.
    #[must_use]
    pub const fn of_share_sessions(count: u16) -> Self {
        Self(count.saturating_sub(1))
    }
}

/// What a frontend tells the share sessions.
#[derive(Debug)]
pub enum SessionRequest {
    /// A request has come. One [`SessionReply::Stepped`] answers.
    Step {
        /// The request.
        ticket: Ticket,
        /// Who sends it.
        who: ShareMember,
        /// It came through a tunnel. The member's session at its forwarding node is another one.
        is_forwarded: bool,
        /// What it does to the session.
        step: Step,
        /// `group.share.max.share.sessions`.
        limit: usize,
    },
    /// The connection of this ticket is closed. A [`SessionReply::Ended`] answers for each session that it has opened.
    HangUp(Ticket),
}

/// What the share sessions tell a frontend.
#[derive(Debug)]
pub enum SessionReply {
    /// The session after a step.
    Stepped(Result<Stepped, ErrorCode>),
    /// A session has ended with its connection. The frontend releases what the member holds. The flag says that the connection
    /// was a tunnel.
    Ended(ShareMember, bool),
    /// A session has ended. Its fetches on the connection of the ticket must not acquire any more.
    Stop(ShareMember),
}
