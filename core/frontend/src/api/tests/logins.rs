//! The times of a connection that has to log in.

use std::sync::Arc;

use chronik_messages::{FrontendId, FrontendInput};
use chronik_model::Mono;
use chronik_security::sasl::{Credentials, JwtRules, LoginModule, Mechanism, PlainUsers};

use super::suspects::{CONNECTION, metadata};
use super::*;
use crate::{Caller, CallerStep, Frontend, FrontendConfig, FrontendOutput, LoginRules, Notice};

/// A frontend with one connection, whose sessions last a minute.
fn guarded() -> Frontend {
    let cluster = Cluster::new(&[]);
    let rules = Arc::new(LoginRules {
        mechanisms: [(Mechanism::Plain, Some(60_000))].into(),
        plain: PlainUsers::of(&LoginModule::parse("M required user_bob=secret;").unwrap()),
        jwt: JwtRules {
            issuer: None,
            audiences: Vec::new(),
            subject_claim: String::new(),
            groups_claim: "groups".to_owned(),
            skew_ms: 0,
        },
        max_frame_bytes: 1024,
        failure_delay_ms: 100,
    });
    let listeners = vec![Some((rules, Arc::default())); cluster.identity.listeners.len()];
    let config = FrontendConfig {
        id: FrontendId(0),
        shard_count: 1,
        identity: Arc::new(cluster.identity.clone()),
        max_pipelined: 8,
        seed: 1,
        loggers: Arc::default(),
        memory: chronik_memory::Memory::unlimited(),
        sessions: Arc::default(),
    };
    let mut frontend =
        Frontend::new(config, Arc::clone(&cluster.view)).with_logins(listeners, [0; 32]);
    let client = Client::anonymous(CLIENTS, "client");
    step(
        &mut frontend,
        0,
        FrontendInput::Connected(CONNECTION, client),
    );
    frontend
}

fn step(frontend: &mut Frontend, at_ms: i64, input: FrontendInput) -> Vec<FrontendOutput> {
    let (mono, mut out) = (Mono(0).plus_ms(at_ms), Vec::new());
    frontend.step(Now::new(mono, 0), input, &mut out);
    out
}

#[track_caller]
fn check(frontend: &mut Frontend, at_ms: i64, input: FrontendInput, expected: &[&str]) {
    let told = step(frontend, at_ms, input).into_iter().map(|output| {
        if let FrontendOutput::Notice(_, Notice::Login(_, report)) = output {
            format!("{:?}", report.outcome.unwrap_err())
        } else {
            format!("{output:?}").split('(').next().unwrap().to_owned()
        }
    });
    assert_eq!(told.collect::<Vec<_>>(), expected);
}

/// Whether the login has succeeded at once.
fn log_in(frontend: &mut Frontend, at_ms: i64, password: &str) -> bool {
    let own = Credentials::password(Mechanism::Plain, "bob", password).unwrap();
    let mut caller = Caller::new(own, [0; 32]);
    let mut frame = caller.begin(Mono(0)).unwrap();
    loop {
        let sent = FrontendInput::Frame(CONNECTION, frame.slice(4..));
        let Some(FrontendOutput::Send(_, chronik_messages::ReplyPieces::One(reply))) =
            step(frontend, at_ms, sent).pop()
        else {
            return false;
        };
        match caller.take(Mono(0), &reply.slice(4..)) {
            Ok(CallerStep::Send(next)) => frame = next,
            other => return other == Ok(CallerStep::LoggedIn),
        }
    }
}

#[test]
fn a_login_that_never_ends_is_closed_after_30_seconds() {
    let mut frontend = guarded();
    assert_eq!(frontend.deadline(), Some(Mono(0).plus_ms(30_000)));
    check(&mut frontend, 29_999, FrontendInput::Tick, &[]);
    check(
        &mut frontend,
        30_000,
        FrontendInput::Tick,
        &["Late", "Close"],
    );
    assert!(!log_in(&mut frontend, 30_000, "secret"));
}

#[test]
fn a_failure_is_answered_after_the_delay_and_nothing_else_is() {
    let mut frontend = guarded();
    assert!(!log_in(&mut frontend, 0, "wrong"));
    assert!(!log_in(&mut frontend, 1, "secret"));
    check(&mut frontend, 99, metadata(), &[]);
    check(&mut frontend, 99, FrontendInput::Tick, &[]);
    check(&mut frontend, 100, FrontendInput::Tick, &["Send"]);
    assert!(!log_in(&mut frontend, 150, "secret"));
    check(&mut frontend, 199, metadata(), &[]);
    check(&mut frontend, 200, FrontendInput::Tick, &["Close"]);
}

#[test]
fn a_session_lasts_from_its_last_login() {
    let mut frontend = guarded();
    assert!(log_in(&mut frontend, 0, "secret"));
    assert_eq!(frontend.deadline(), None);
    check(&mut frontend, 59_999, metadata(), &["Send"]);
    assert!(log_in(&mut frontend, 70_000, "secret"));
    assert!(!log_in(&mut frontend, 70_999, "secret"), "once a second");
    check(&mut frontend, 129_999, metadata(), &["Send"]);
    check(&mut frontend, 130_000, metadata(), &["Expired"]);
    check(
        &mut frontend,
        130_001,
        FrontendInput::Closed(CONNECTION),
        &[],
    );
    assert_eq!(frontend.deadline(), None);
}
