//! The listening side of SASL on one connection.
//!
//! ```text
//! Greeting --SaslHandshake--> Proving --last message--> Open --SaslHandshake--> Proving ...
//! ```
//!
//! Only `Open` lets requests through; `Greeting` lets ApiVersions through. Any failure leads to `Shut`, for good.

use std::sync::Arc;

use bytes::Bytes;
use chronik_model::{ErrorCode, Mono, Now, mutant};
use chronik_protocol::{ApiKey, Reader, RequestHeader};
use chronik_security::groups::Groups;
use chronik_security::sasl::{
    Accounts, Admitted, Checks, Entropy, KeySet, Mechanism, ServerLogin, Step, TokenKey,
};

use super::frames::{self, AUTHENTICATE, HANDSHAKE, SaslAnswer};
use super::{LoginFailure, LoginReport, LoginRules};

/// ApiVersions before SaslHandshake. A client may try several versions.
const MAX_GREETINGS: u8 = 8;
/// Least time between two repeated logins, unless the session is shorter.
const REPEAT_GAP_MS: i64 = 1_000;

/// The SASL server of one connection. It decides which frames are served.
#[derive(Debug)]
pub struct LoginServer {
    rules: Arc<LoginRules>,
    state: State,
    /// Of the last login that succeeded.
    session: Option<Session>,
}

/// What logins are checked against beside the [`LoginRules`].
#[derive(Debug, Clone, Copy)]
pub struct Records<'a> {
    /// The users of SCRAM, and the delegation tokens.
    pub accounts: &'a dyn Accounts,
    /// `delegation.token.secret.key`.
    pub token_key: Option<&'a TokenKey>,
    /// The keys of the issuer of bearer tokens.
    pub keys: &'a KeySet,
}

/// What becomes of a frame.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// It is an ordinary request.
    Serve,
    /// The connection is about to be closed.
    Ignore,
    /// Answer with this frame.
    Reply(Bytes),
    /// The same, and the connection is this client's from now on. A repeated login can change only its groups.
    Admit(Bytes, Admitted),
    /// Wait for [`LoginRules::failure_delay_ms`], answer if there is an answer, and close.
    Refuse(Option<Bytes>),
}

#[derive(Debug)]
enum State {
    /// With the number of ApiVersions so far.
    Greeting(u8),
    Proving(Box<Proving>),
    Open,
    Shut,
}

#[derive(Debug)]
struct Proving {
    login: ServerLogin,
    /// Whether messages come in SaslAuthenticate.
    has_headers: bool,
    /// Its failure is reported already.
    is_doomed: bool,
}

#[derive(Debug)]
struct Session {
    admitted: Admitted,
    mechanism: Mechanism,
    /// The id of its delegation token.
    token: Option<String>,
    until: Option<Mono>,
    /// When a login may begin again.
    repeat_from: Mono,
}

type Judged = (Verdict, Option<LoginReport>);

impl LoginServer {
    /// Of a connection that was just accepted.
    #[must_use]
    pub const fn new(rules: Arc<LoginRules>) -> Self {
        Self {
            rules,
            state: State::Greeting(0),
            session: None,
        }
    }

    /// The rules of its listener.
    #[must_use]
    pub fn rules(&self) -> &LoginRules {
        &self.rules
    }

    /// Whether the frame is an ordinary request within a session. If not, [`LoginServer::take`] decides.
    #[inline]
    #[must_use]
    pub fn lets_pass(&self, now: Mono, frame: &[u8]) -> bool {
        let Some(session) = self
            .session
            .as_ref()
            .filter(|_| matches!(self.state, State::Open))
        else {
            return false;
        };
        if frame.starts_with(&HANDSHAKE.to_be_bytes()) {
            // The handler of the API answers ILLEGAL_SASL_STATE.
            return session.until.is_none() || now < session.repeat_from;
        }
        session.until.is_none_or(|until| now < until)
    }

    /// Judges the next frame of the connection, which comes without its length prefix.
    pub fn take(
        &mut self,
        now: Now,
        frame: &Bytes,
        records: Records<'_>,
        entropy: &mut Entropy,
    ) -> (Verdict, Option<LoginReport>) {
        if self.lets_pass(now.mono, frame) {
            return (Verdict::Serve, None);
        }
        let has_headers = match &self.state {
            State::Shut if mutant!(ServedAfterFailedLogin) => return (Verdict::Serve, None),
            State::Shut => return (Verdict::Ignore, None),
            State::Proving(proving) => proving.has_headers,
            State::Greeting(_) | State::Open => true,
        };
        if !has_headers {
            return self.prove(now, frame, None, records, entropy);
        }
        let Ok((header, body)) = RequestHeader::decode(frame) else {
            return self.refuse(None, LoginFailure::Malformed);
        };
        let (api, version) = (ApiKey::from_i16(header.api_key), header.api_version);
        match (&mut self.state, header.api_key) {
            (State::Greeting(count @ ..MAX_GREETINGS), _) if api == Some(ApiKey::ApiVersions) => {
                *count += 1;
                (Verdict::Serve, None)
            }
            (State::Greeting(_) | State::Open, HANDSHAKE) => self.shake_hands(&header, &body),
            (State::Proving(_), AUTHENTICATE) => match frames::message(&body, version) {
                Ok(message) if (0..=2).contains(&version) => {
                    let to = Some((header.correlation_id, version));
                    self.prove(now, &message, to, records, entropy)
                }
                Ok(_) | Err(_) => self.refuse(None, LoginFailure::Malformed),
            },
            (State::Open, _) => self.refuse(None, LoginFailure::Expired),
            _ => {
                let name = api.map_or("an unknown request", ApiKey::name);
                self.refuse(None, LoginFailure::Unexpected(name))
            }
        }
    }

    /// Ends the session with its credential of SCRAM or its delegation token. A new password leaves it open.
    pub fn review(&mut self, now: Now, accounts: &dyn Accounts) {
        let Some(session) = &mut self.session else {
            return;
        };
        let Mechanism::Scram(hash) = session.mechanism else {
            return;
        };
        let left_ms = match &session.token {
            Some(id) => {
                (accounts.token(hash, id)).map_or(0, |it| it.expiry_ms.saturating_sub(now.wall_ms))
            }
            None if accounts
                .user(hash, &session.admitted.principal.name)
                .is_some() =>
            {
                return;
            }
            None => 0,
        };
        let end = now.mono.plus_ms(left_ms.max(0));
        session.until = Some(session.until.map_or(end, |until| until.min(end)));
    }

    /// Lets nothing through any more. Returns the report of the failure, unless there was one before.
    pub fn shut(&mut self, failure: LoginFailure) -> Option<LoginReport> {
        let is_reported = match &self.state {
            State::Shut => true,
            State::Proving(proving) => proving.is_doomed,
            State::Greeting(_) | State::Open => false,
        };
        let report = self.report(Err(failure));
        self.state = State::Shut;
        (!is_reported).then_some(report)
    }

    fn shake_hands(&mut self, header: &RequestHeader<'_>, body: &Bytes) -> Judged {
        let (Ok(name), 0..=1) = (Reader::new(body, false).string(), header.api_version) else {
            return self.refuse(None, LoginFailure::Malformed);
        };
        let enabled = &self.rules.mechanisms;
        let names: Vec<&str> = enabled.keys().map(|it| it.name()).collect();
        let reply = |error| frames::handshake_reply(header.correlation_id, error, &names);
        let Some(mechanism) = Mechanism::from_name(name).filter(|it| enabled.contains_key(it))
        else {
            let reply = reply(ErrorCode::UnsupportedSaslMechanism);
            return self.refuse(Some(reply), LoginFailure::Mechanism);
        };
        self.state = State::Proving(Box::new(Proving {
            login: ServerLogin::new(mechanism),
            has_headers: header.api_version > 0,
            is_doomed: false,
        }));
        (Verdict::Reply(reply(ErrorCode::None)), None)
    }

    /// `to` has the correlation id and the version of the SaslAuthenticate that the message came in.
    fn prove(
        &mut self,
        now: Now,
        message: &[u8],
        to: Option<(i32, i16)>,
        records: Records<'_>,
        entropy: &mut Entropy,
    ) -> Judged {
        let State::Proving(proving) = &mut self.state else {
            unreachable!("messages follow a handshake")
        };
        let checks = Checks {
            plain: &self.rules.plain,
            accounts: records.accounts,
            token_key: records.token_key,
            jwt: &self.rules.jwt,
            keys: records.keys,
            now_ms: now.wall_ms,
        };
        let mechanism = proving.login.mechanism();
        if (self.session.as_ref()).is_some_and(|it| it.mechanism != mechanism) {
            return self.refuse(failure(to, CHANGED), LoginFailure::Changed);
        }
        match proving.login.step(message, &checks, entropy) {
            Ok(Step::Challenge(challenge)) => (Verdict::Reply(answer(to, &challenge, 0)), None),
            Ok(Step::Doomed(challenge, refusal)) => {
                proving.is_doomed = true;
                let report = self.report(Err(LoginFailure::Refused(refusal)));
                (Verdict::Reply(answer(to, &challenge, 0)), Some(report))
            }
            Ok(Step::Done(last, admitted)) => self.admit(now, mechanism, admitted, &last, to),
            Err(refusal) => {
                let reply = failure(to, &refusal.for_client(mechanism));
                self.refuse(reply, LoginFailure::Refused(refusal))
            }
        }
    }

    fn admit(
        &mut self,
        now: Now,
        mechanism: Mechanism,
        admitted: Admitted,
        last: &[u8],
        to: Option<(i32, i16)>,
    ) -> Judged {
        let before = self.session.as_ref().map(|it| &it.admitted);
        // A token that followed a password would be taken for that password, and could make tokens.
        let is_other = |it: &Admitted| {
            (&it.principal, it.is_token) != (&admitted.principal, admitted.is_token)
        };
        if before.is_some_and(is_other) {
            return self.refuse(failure(to, CHANGED), LoginFailure::Changed);
        }
        let of_token = admitted.until_ms.map(|it| it.saturating_sub(now.wall_ms));
        let of_listener = self.rules.mechanisms.get(&mechanism).copied().flatten();
        let lifetime_ms = of_token.into_iter().chain(of_listener).min();
        let reply = answer(to, last, lifetime_ms.unwrap_or(0));
        let report = LoginReport {
            groups: admitted.groups.clone(),
            ..self.report(Ok(admitted.principal.clone()))
        };
        let gap_ms = before.and(lifetime_ms).unwrap_or(0) / 2;
        let verdict = match before.is_some_and(|it| it.groups == admitted.groups) {
            true => Verdict::Reply(reply),
            false => Verdict::Admit(reply, admitted.clone()),
        };
        let token = if let State::Proving(proving) = &self.state
            && admitted.is_token
        {
            proving.login.claimed().map(str::to_owned)
        } else {
            None
        };
        self.state = State::Open;
        self.session = Some(Session {
            admitted,
            mechanism,
            token,
            until: lifetime_ms.map(|ms| now.mono.plus_ms(ms)),
            repeat_from: now.mono.plus_ms(gap_ms.min(REPEAT_GAP_MS)),
        });
        (verdict, Some(report))
    }

    fn refuse(&mut self, reply: Option<Bytes>, failure: LoginFailure) -> Judged {
        (Verdict::Refuse(reply), self.shut(failure))
    }

    fn report(&self, outcome: Result<chronik_model::Principal, LoginFailure>) -> LoginReport {
        let session = self.session.as_ref();
        let (mechanism, user) = if let State::Proving(proving) = &self.state {
            (Some(proving.login.mechanism()), proving.login.claimed())
        } else {
            let user = session.map(|it| &*it.admitted.principal.name);
            (session.map(|it| it.mechanism), user)
        };
        LoginReport {
            mechanism,
            user: user.map(str::to_owned),
            groups: Groups::None,
            is_repeated: session.is_some(),
            outcome,
        }
    }
}

fn answer(to: Option<(i32, i16)>, bytes: &[u8], lifetime_ms: i64) -> Bytes {
    let answer = SaslAnswer {
        error: None,
        bytes,
        lifetime_ms,
    };
    to.map_or_else(
        || frames::bare(bytes),
        |to| frames::authenticate_reply(to, answer),
    )
}

/// Without headers there is no place for an error.
fn failure(to: Option<(i32, i16)>, words: &str) -> Option<Bytes> {
    let answer = SaslAnswer {
        error: Some((ErrorCode::SaslAuthenticationFailed, words)),
        ..SaslAnswer::default()
    };
    Some(frames::authenticate_reply(to?, answer))
}

const CHANGED: &str = "Authentication failed: the principal and the mechanism can not change during re-authentication";
