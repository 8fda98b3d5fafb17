//! What logins need of the process: random seeds, the keys of issuers, and the audit log.

pub(crate) mod issuers;

use std::sync::OnceLock;

use chronik_node::LoginReport;
use chronik_security::audit::{AuditEvent, AuditKind};
use chronik_security::groups::Groups;
use chronik_security::sasl::Credentials;

/// The side of logins that all threads see.
#[derive(Debug, Default)]
pub(crate) struct LoginHandle {
    /// What links and tunnels show at the listener for brokers, if it has SASL.
    pub(crate) brokers: OnceLock<Credentials>,
    pub(crate) issuers: issuers::Reminders,
    pub(crate) keys: issuers::KeyStates,
}

/// Bytes from the operating system.
///
/// # Panics
/// It has none. The start has drawn from it before.
pub(crate) fn seed() -> [u8; 32] {
    let mut seed = [0; 32];
    getrandom::fill(&mut seed).expect("the system has random bytes");
    seed
}

/// Writes the one line of a login. A repeated one has a line only if it fails.
pub(crate) fn audit(listener: &str, host: &str, report: &LoginReport) {
    let mut what = match report.mechanism {
        Some(mechanism) => format!("{mechanism} at {listener}"),
        None => format!("at {listener}"),
    };
    let user = report.user.as_deref();
    let (kind, principal, rule) = match &report.outcome {
        Ok(_) if report.is_repeated => return,
        Ok(principal) => {
            if let Some(token) = user.filter(|it| !principal.name.starts_with(it)) {
                what = format!("{what} with DelegationToken:{token}");
            }
            (AuditKind::LoggedIn, principal.to_string(), None)
        }
        Err(failure) => {
            let claimed = format!("User:{}", user.unwrap_or("ANONYMOUS"));
            (AuditKind::LoginFailed, claimed, Some(failure.to_string()))
        }
    };
    let event = AuditEvent {
        kind,
        principal: AuditEvent::short(&principal),
        host: host.to_owned(),
        api: None,
        what,
        value: (report.groups != Groups::None)
            .then(|| AuditEvent::short(&report.groups.to_string())),
        rule,
    };
    crate::audit::write(&[event], 0);
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use chronik_security::sasl::Secret;

    /// CVE-2021-38153. A comparison that ends at the first difference would be a thousand times quicker for one guess.
    #[test]
    fn the_time_of_a_comparison_does_not_tell_how_much_of_a_guess_is_right() {
        const BYTES: usize = 1 << 20;
        let secret = Secret::new(vec![0; BYTES]);
        let quickest = |wrong_at: usize| {
            let mut guess = vec![0; BYTES];
            guess[wrong_at] = 1;
            let once = |_| {
                let began = Instant::now();
                assert!(!secret.matches(&guess));
                began.elapsed()
            };
            (0..10).map(once).min().unwrap()
        };
        assert!(quickest(0) * 20 > quickest(BYTES - 1));
    }
}
