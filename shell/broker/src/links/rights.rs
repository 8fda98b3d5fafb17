//! Who may talk to the listener of the quorum, once there is an authorizer. With SASL the login asks this itself.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use chronik_model::rights::Operation::ClusterAction;
use chronik_model::{Mono, Principal};
use chronik_runtime::sync::lock;
use chronik_security::audit::{AuditEvent, AuditKind};
use chronik_security::authorizer::{Authorizer, Decision, Resource, Subject};
use chronik_security::groups::Groups;
use chronik_status::{MOST_CALLERS, RightsReport};

use super::connection::Connection;
use crate::hub::Hub;

/// A node that is refused calls again much sooner.
const REFUSAL_LASTS: Duration = Duration::from_secs(30);

/// Who this node is to others, and those of its callers that `super.users` lacks.
#[derive(Debug)]
pub(crate) struct Callers {
    own: Principal,
    may_vote: bool,
    /// When each last called, and whether an ACL let it in. No other lock is taken under it.
    last_calls: Mutex<BTreeMap<String, (Mono, bool)>>,
}

impl Callers {
    pub(crate) fn new(own: Principal, may_vote: bool) -> Self {
        Self {
            own,
            may_vote,
            last_calls: Mutex::default(),
        }
    }

    /// Notes a caller that is no super user. One that was refused makes room before one that was let in.
    pub(super) fn note(hub: &Hub, principal: &Principal, is_admitted: bool) {
        let Some(callers) = hub.callers.get() else {
            return;
        };
        let mut calls = lock(&callers.last_calls);
        calls.insert(name_of(principal), (hub.clock.mono(), is_admitted));
        if calls.len() > MOST_CALLERS {
            let least = calls.iter().min_by_key(|(_, it)| (it.1, it.0));
            let least = least.map(|it| it.0.clone()).unwrap_or_default();
            calls.remove(&least);
        }
    }

    /// A refusal has no words: the other node only closes the connection.
    pub(super) fn explain_silence(&self, reason: &str) -> String {
        let own = &self.own;
        format!("{reason} before any answer, as happens if super.users of that node lacks {own}")
    }

    pub(crate) fn report(&self, now: Mono) -> RightsReport {
        let mut report = RightsReport {
            principal: self.may_vote.then(|| name_of(&self.own)),
            ..RightsReport::default()
        };
        for (name, (at, is_admitted)) in &*lock(&self.last_calls) {
            if *is_admitted {
                report.admitted.push(name.clone());
            } else if now < *at + REFUSAL_LASTS {
                report.refused.push(name.clone());
            }
        }
        report
    }
}

fn name_of(principal: &Principal) -> String {
    AuditEvent::short(&principal.to_string())
}

/// The authorizer that checks the callers of the quorum's listener, if there is one.
#[derive(Debug, Default)]
pub(crate) struct NodeRights(pub(crate) Option<Arc<Authorizer>>);

impl NodeRights {
    /// Asked before frames are handed on. Until this node has the metadata of now, only super users get in: an older view
    /// may lack a DENY, or have an ACL that is gone.
    ///
    /// # Errors
    /// The caller lacks ClusterAction. The text is for the operator.
    pub(super) fn check(&self, hub: &Hub, connection: &Connection) -> Result<(), String> {
        let principal = connection.principal();
        let Some(authorizer) = self.0.as_ref().filter(|it| !it.is_super_user(principal)) else {
            return Ok(());
        };
        let address = connection.stream.peer_addr();
        let host = address.map_or_else(|_| String::new(), |it| it.ip().to_canonical().to_string());
        let who = Subject {
            principal,
            groups: &Groups::None,
            host: &host,
        };
        let view = hub.view().filter(|view| view.is_current);
        let decision = view.as_ref().map_or(Decision::NotAllowed, |view| {
            authorizer.decide(view.image.acls(), who, ClusterAction, Resource::CLUSTER)
        });
        Callers::note(hub, principal, decision.is_allowed());
        if decision.is_allowed() {
            return Ok(());
        }
        let name = name_of(principal);
        let reason = format!("{name} lacks ClusterAction: if it is a node, add it to super.users");
        let event = AuditEvent {
            kind: AuditKind::Refused,
            principal: name,
            host,
            api: None,
            what: format!("ClusterAction on Cluster:{}", Resource::CLUSTER.name),
            value: None,
            rule: Some(AuditEvent::short(&decision.to_string())),
        };
        crate::audit::write(&[event], 0);
        Err(reason)
    }
}
