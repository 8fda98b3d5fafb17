//! SASL on a connection between two nodes. No frame of the machine is sent, or handed to it, before the login is over.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_model::rights::Operation::ClusterAction;
use chronik_model::{Mono, Principal};
use chronik_node::{
    ApiKey, Caller, CallerStep, LOGIN_DEADLINE_MS, LoginFailure, LoginReport, LoginRules,
    LoginServer, Logins, Records, ReplyPiece, Verdict,
};
use chronik_runtime::clock::Clock;
use chronik_security::authorizer::{Authorizer, Resource, Subject};
use chronik_security::groups::Groups;
use chronik_security::sasl::{Credentials, Entropy, KeySet};
use mio::net::TcpStream;

use super::Callers;
use crate::event_loop::output::Output;
use crate::hub::Hub;
use crate::logins::{audit, seed};

/// How the connections of one thread log in.
#[derive(Debug, Clone)]
pub(crate) struct LinkLogins {
    /// What this node shows.
    pub(crate) own: Credentials,
    /// What callers must show, if the thread has a listener.
    pub(crate) rules: Option<Arc<LoginRules>>,
    pub(crate) authorizer: Option<Arc<Authorizer>>,
}

/// One SASL exchange with another node, on either side.
pub(crate) struct NodeLogin {
    clock: Clock,
    /// When to give up, while a login is under way or has just failed.
    deadline: Option<Mono>,
    side: Side,
}

enum Side {
    /// With the frames that wait for the end of the login.
    Calling(Caller, Vec<Bytes>),
    Listening(Listening),
}

struct Listening {
    server: LoginServer,
    entropy: Entropy,
    host: String,
    hub: Arc<Hub>,
    authorizer: Option<Arc<Authorizer>>,
    /// The answer to a failed login, which waits for the deadline.
    last_words: Option<Bytes>,
}

impl NodeLogin {
    /// Of a connection that this node has opened. It begins with the first frame that is sent.
    pub(crate) fn calling(own: &Credentials, clock: Clock) -> Box<Self> {
        Box::new(Self {
            clock,
            deadline: None,
            side: Side::Calling(Caller::new(own.clone(), seed()), Vec::new()),
        })
    }

    /// Of a connection that the listener of the quorum has accepted.
    pub(crate) fn listening(logins: &LinkLogins, hub: &Arc<Hub>, stream: &TcpStream) -> Box<Self> {
        let address = stream
            .peer_addr()
            .map(|it| it.ip().to_canonical().to_string());
        let host = address.unwrap_or_default();
        let rules = logins.rules.clone().expect("a listener has rules");
        Box::new(Self {
            clock: hub.clock,
            deadline: Some(hub.clock.mono() + TIMEOUT),
            side: Side::Listening(Listening {
                server: LoginServer::new(rules),
                entropy: Entropy::new(seed()),
                host,
                hub: Arc::clone(hub),
                authorizer: logins.authorizer.clone(),
                last_words: None,
            }),
        })
    }

    pub(crate) const fn deadline(&self) -> Option<Mono> {
        self.deadline
    }

    /// The largest frame in bytes, which is small while the caller is a stranger.
    pub(crate) fn max_frame_bytes(&self) -> u32 {
        match &self.side {
            Side::Listening(side) if self.deadline.is_some() => side.server.rules().max_frame_bytes,
            Side::Listening(_) | Side::Calling(..) => u32::MAX,
        }
    }

    /// Bytes that wait for the end of the login.
    pub(crate) fn held_bytes(&self) -> usize {
        match &self.side {
            Side::Calling(_, held) => held.iter().map(Bytes::len).sum(),
            Side::Listening(_) => 0,
        }
    }

    /// Puts a frame into the output, now or after the login that is due.
    pub(crate) fn send(&mut self, frame: Bytes, output: &mut Output) {
        if let Side::Calling(caller, held) = &mut self.side {
            let now = self.clock.mono();
            if let Some(handshake) = caller.begin(now) {
                self.deadline = Some(now + TIMEOUT);
                output.push(ReplyPiece::Memory(handshake));
            }
            if caller.is_busy() {
                return held.push(frame);
            }
        }
        output.push(ReplyPiece::Memory(frame));
    }

    /// Takes a frame that has come, and returns it unless it belongs to the login.
    ///
    /// # Errors
    /// Why the connection ends.
    pub(crate) fn screen(
        &mut self,
        frame: Bytes,
        output: &mut Output,
    ) -> Result<Option<Bytes>, String> {
        let now = self.clock.now();
        match &mut self.side {
            Side::Calling(caller, held) => match caller.take(now.mono, &frame)? {
                CallerStep::Other => return Ok(Some(frame)),
                CallerStep::Send(next) => output.push(ReplyPiece::Memory(next)),
                CallerStep::LoggedIn => {
                    self.deadline = None;
                    held.drain(..)
                        .for_each(|it| output.push(ReplyPiece::Memory(it)));
                }
            },
            Side::Listening(side) if side.server.lets_pass(now.mono, &frame) => {
                return Ok(Some(frame));
            }
            Side::Listening(side) => {
                let records = Records {
                    accounts: &Logins::default(),
                    token_key: None,
                    keys: &KeySet::default(),
                };
                let (verdict, report) = side.server.take(now, &frame, records, &mut side.entropy);
                side.tell(report);
                match verdict {
                    Verdict::Serve if frame.starts_with(&API_VERSIONS) => return Ok(Some(frame)),
                    Verdict::Serve => {
                        return Err("this listener serves other nodes only".to_owned());
                    }
                    Verdict::Ignore => {}
                    Verdict::Reply(reply) => output.push(ReplyPiece::Memory(reply)),
                    Verdict::Admit(reply, admitted) => {
                        side.authorize(&admitted.principal)?;
                        self.deadline = None;
                        output.push(ReplyPiece::Memory(reply));
                    }
                    Verdict::Refuse(reply) => {
                        side.last_words = reply;
                        self.deadline =
                            Some(now.mono.plus_ms(side.server.rules().failure_delay_ms));
                    }
                }
            }
        }
        Ok(None)
    }

    /// The deadline has passed. The audit log has the cause, if the other node is the caller.
    pub(crate) fn give_up(&mut self, output: &mut Output) {
        if let Side::Listening(side) = &mut self.side {
            let report = side.server.shut(LoginFailure::Late);
            side.tell(report);
            if let Some(reply) = side.last_words.take() {
                output.push(ReplyPiece::Memory(reply));
            }
        }
    }
}

impl std::fmt::Debug for NodeLogin {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Login until {:?}", self.deadline)
    }
}

impl Listening {
    /// Before there is metadata, only super users are nodes.
    fn authorize(&self, principal: &Principal) -> Result<(), String> {
        let Some(authorizer) = self
            .authorizer
            .as_ref()
            .filter(|it| !it.is_super_user(principal))
        else {
            return Ok(());
        };
        let (view, host) = (self.hub.view(), self.host.as_str());
        let is_allowed = view.is_some_and(|view| {
            let (acls, groups) = (view.image.acls(), &Groups::None);
            let who = Subject {
                principal,
                groups,
                host,
            };
            authorizer
                .decide(acls, who, ClusterAction, Resource::CLUSTER)
                .is_allowed()
        });
        Callers::note(&self.hub, principal, is_allowed);
        let refusal =
            || format!("{principal} lacks ClusterAction: if it is a node, add it to super.users");
        is_allowed.then_some(()).ok_or_else(refusal)
    }

    fn tell(&self, report: Option<LoginReport>) {
        if let Some(report) = report {
            audit("the raft listener", &self.host, &report);
        }
    }
}

/// How the one request begins that may come before a login.
const API_VERSIONS: [u8; 2] = ApiKey::ApiVersions.code().to_be_bytes();
const TIMEOUT: Duration = Duration::from_millis(LOGIN_DEADLINE_MS.unsigned_abs());
