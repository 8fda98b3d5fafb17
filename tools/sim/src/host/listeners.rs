//! What a broker listens on for clients, and how they log in there.

use std::sync::{Arc, Mutex};

use chronik_node::{LoginRules, SharedLedger};
use chronik_security::quotas::Ledger;
use chronik_security::sasl::{JwtRules, LoginModule, Mechanism, PlainUsers, ScramHash};

use super::node::Node;
use super::tunnels;
use crate::actor::Listener;
use crate::history::{Password, User};
use crate::world::Stage;

/// What all frontends of one process count quotas in.
#[derive(Debug, Default)]
struct Shared(Mutex<Ledger>);

impl SharedLedger for Shared {
    fn lend(&self, act: &mut dyn FnMut(&mut Ledger)) {
        act(&mut self.0.lock().expect("a panic ends the run"));
    }
}

impl Node {
    /// Gives the frontends, which have just been opened, their logins and their ledger.
    pub(super) fn guard(&mut self, stage: &mut Stage) {
        let (rules, ledger) = (Arc::new(rules()), Arc::new(Shared::default()));
        let login = |it: Listener| it.has_login().then(|| (Arc::clone(&rules), Arc::default()));
        for frontend in std::mem::take(&mut self.frontends) {
            let seed = frontend.config().seed ^ u64::from(frontend.config().id.0);
            let mut entropy = [0; 32];
            entropy[..8].copy_from_slice(&seed.to_le_bytes());
            let mut frontend = frontend.with_logins(Listener::ALL.map(login).into(), entropy);
            frontend.share_ledger(Arc::<Shared>::clone(&ledger));
            self.frontends.push(frontend);
        }
        if stage.network.brokers() > 1 {
            for name in tunnels::COUNTERS {
                stage.counters.add(name, 0);
            }
        }
    }
}

/// The server's defaults, with one user of PLAIN.
fn rules() -> LoginRules {
    let scram = ScramHash::ALL.map(Mechanism::Scram);
    let mechanisms = scram.into_iter().chain([Mechanism::Plain]);
    let user = format!("user_{}", User::Pat);
    LoginRules {
        mechanisms: mechanisms.map(|it| (it, None)).collect(),
        plain: PlainUsers::of(&LoginModule {
            class: Mechanism::Plain.login_module().to_owned(),
            options: [(user, Password::OF_PLAIN.to_string())].into(),
        }),
        jwt: JwtRules {
            issuer: None,
            audiences: Vec::new(),
            subject_claim: "sub".to_owned(),
            groups_claim: "groups".to_owned(),
            skew_ms: 0,
        },
        max_frame_bytes: 512 << 10,
        failure_delay_ms: 100,
    }
}
