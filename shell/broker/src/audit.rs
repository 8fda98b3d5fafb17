//! The audit log: the lines of the logger `chronik_server::audit`.
//!
//! An event is written at once. Its repeats are counted, and written when its window ends. A thread lives only for that long.

use std::sync::Mutex;
use std::time::Duration;

use chronik_runtime::log;
use chronik_runtime::sync::lock;
use chronik_security::audit::{AuditEvent, AuditKind, Bursts, Firsts, LEVEL_SET};

const WINDOW: Duration = Duration::from_secs(5);

/// The events of all threads since the window began; `None` between windows.
static BURSTS: Mutex<Option<Bursts>> = Mutex::new(None);
/// Each event loop has first reads and writes of its own. These are the node's.
static FIRSTS: Mutex<Firsts> = Mutex::new(Firsts::NONE);

/// Writes or counts events. `unlisted` counts refusals without an event.
pub(crate) fn write(events: &[AuditEvent], unlisted: u64) {
    if (events.iter()).any(|it| it.kind == AuditKind::Changed(LEVEL_SET)) {
        // The log may be off when the window ends.
        end_window();
        *lock(&FIRSTS) = Firsts::NONE;
    }
    let mut window = lock(&BURSTS);
    let begins = window.is_none();
    let bursts = window.get_or_insert_default();
    bursts.add_unlisted(unlisted);
    let admitted: Vec<_> = events.iter().filter(|it| bursts.admit(it)).collect();
    drop(window);
    for event in admitted.into_iter().filter(|it| !is_known(it)) {
        line(event, None);
    }
    let wait = || {
        std::thread::sleep(WINDOW);
        end_window();
    };
    let thread = || std::thread::Builder::new().name("audit".to_owned());
    if begins && thread().spawn(wait).is_err() {
        end_window();
    }
}

/// Writes what was counted. The process calls it once more before it ends.
pub(crate) fn end_window() {
    let ended = lock(&BURSTS).take();
    let (repeated, unlisted) = ended.unwrap_or_default().close();
    for (event, repeats) in repeated {
        line(&event, Some(repeats));
    }
    if unlisted > 0 {
        log!(INFO, count = unlisted, "more refusals than are listed");
    }
}

fn is_known(event: &AuditEvent) -> bool {
    matches!(event.kind, AuditKind::First(_))
        && !lock(&FIRSTS).admit((&event.principal, &event.host, &event.what))
}

fn line(event: &AuditEvent, repeats: Option<u64>) {
    let message = match event.kind {
        AuditKind::Refused => "refused",
        AuditKind::Allowed => "allowed",
        AuditKind::Changed(deed) | AuditKind::First(deed) => deed,
        AuditKind::Unconfirmed => "outcome unknown",
        AuditKind::LoggedIn => "logged in",
        AuditKind::LoginFailed => "login failed",
    };
    log!(
        INFO,
        principal = event.principal,
        host = event.host,
        api = event.api,
        what = event.what,
        value = event.value,
        rule = event.rule,
        repeats,
        "{message}"
    );
}
