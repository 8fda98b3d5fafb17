//! Hosts the share sessions of the node.
//!
//! One shard has them all. No frontend can own a session, because franz-go sends `ShareFetch` and
//! `ShareAcknowledge` on different connections.

use chronik_messages::{SessionReply, SessionRequest, ShardReply, ShareMember, Ticket};
use chronik_model::usage::Usage;
use chronik_share::session::{Sessions, Step, Stepped};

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
                let has_successor = step == Step::Close && self.has_successor(&key);
                let mut stepped = self.0.step(&key, connection(ticket), step, limit);
                if has_successor {
                    stepped = Ok(Stepped {
                        has_successor,
                        ..stepped.unwrap_or_default()
                    });
                }
                tell(ticket, SessionReply::Stepped(stepped));
            }
            SessionRequest::HangUp(ticket) => {
                for (key, fetcher) in self.0.hang_up(connection(ticket)) {
                    tell(fetcher, SessionReply::Stop(key.0.clone()));
                    if !self.has_successor(&key) {
                        tell(ticket, SessionReply::Ended(key.0, key.1));
                    }
                }
            }
        }
    }

    /// A member may come here itself after a follower of a staged topic has forwarded for it. The end of that older
    /// session must not release what it holds by then.
    fn has_successor(&self, (who, is_forwarded): &(ShareMember, bool)) -> bool {
        *is_forwarded && self.0.fetcher(&(who.clone(), false)).is_some()
    }
}

const fn connection(ticket: Ticket) -> Ticket {
    Ticket {
        request: 0,
        ..ticket
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::ticket;

    /// Each connection has one session of the member. That of connection 1 is forwarded.
    fn ticket_of(index: u32) -> Ticket {
        let mut ticket = ticket(0);
        ticket.connection.index = index;
        ticket
    }

    fn step(index: u32, step: Step) -> SessionRequest {
        SessionRequest::Step {
            ticket: ticket_of(index),
            who: ShareMember {
                group: "group".into(),
                member: "member".into(),
            },
            is_forwarded: index == 1,
            step,
            limit: 10,
        }
    }

    /// Whether a frontend releases the member's records at this end of a session.
    fn releases(open: &[u32], end: SessionRequest) -> bool {
        let (mut sessions, mut out) = (ShareSessions::default(), ShardOutputs::default());
        for index in open {
            let opening = step(*index, Step::Open(Vec::new()));
            sessions.request(opening, &mut ShardOutputs::default());
        }
        sessions.request(end, &mut out);
        out.replies.iter().any(|reply| {
            let ShardReply::ShareSession { reply, .. } = reply else {
                return false;
            };
            match &**reply {
                SessionReply::Stepped(it) => !it.as_ref().is_ok_and(|it| it.has_successor),
                SessionReply::Ended(..) => true,
                SessionReply::Stop(_) => false,
            }
        })
    }

    #[test]
    fn a_member_that_has_come_from_a_follower_to_the_leader_keeps_its_records() {
        let ends: [fn(u32) -> SessionRequest; 2] = [
            |index| step(index, Step::Close),
            |index| SessionRequest::HangUp(ticket_of(index)),
        ];
        for end in ends {
            assert!(releases(&[1], end(1)));
            assert!(!releases(&[1, 0], end(1)));
            assert!(releases(&[1, 0], end(0)));
        }
        assert!(!releases(&[0], step(1, Step::Close)));
    }
}
