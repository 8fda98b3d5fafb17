//! Hosts the share sessions of the node.
//!
//! One shard has them all. No frontend can own a session, because franz-go sends `ShareFetch` and
//! `ShareAcknowledge` on different connections.

use chronik_messages::{SessionReply, SessionRequest, ShardReply, ShareMember, Ticket};
use chronik_model::usage::Usage;
use chronik_share::session::{Sessions, Step};

use crate::ShardOutputs;

/// A session is named by its member, and by whether it is forwarded. A connection is named by its first ticket.
#[derive(Debug, Default)]
pub(crate) struct ShareSessions(Sessions<(ShareMember, bool), Ticket>);

impl ShareSessions {
    pub(crate) fn add_usage(&self, usage: &mut Usage) {
        self.0.add_usage(usage);
    }

    /// A waiting fetch hears of the end of its session first. Otherwise it would acquire the records that are released.
    pub(crate) fn request(&mut self, request: SessionRequest, out: &mut ShardOutputs) {
        let mut tell = |ticket, reply| {
            let reply = Box::new(reply);
            out.replies.push(ShardReply::ShareSession { ticket, reply });
        };
        match request {
            SessionRequest::Step {
                ticket,
                who,
                is_forwarded,
                step,
                limit,
            } => {
                let key = (who, is_forwarded);
                if step == Step::Close
                    && let Some(fetcher) = self.0.fetcher(&key)
                {
                    tell(fetcher, SessionReply::Stop(key.0.clone()));
                }
                let stepped = self.0.step(&key, connection(ticket), step, limit);
                tell(ticket, SessionReply::Stepped(stepped));
            }
            SessionRequest::HangUp(ticket) => {
                for ((who, is_forwarded), fetcher) in self.0.hang_up(connection(ticket)) {
                    tell(fetcher, SessionReply::Stop(who.clone()));
                    tell(ticket, SessionReply::Ended(who, is_forwarded));
                }
            }
        }
    }
}

const fn connection(ticket: Ticket) -> Ticket {
    Ticket {
        request: 0,
        ..ticket
    }
}
