//! Who may talk to the listener of the quorum, once there is an authorizer. With SASL the login asks this itself.

use std::sync::Arc;

use chronik_model::rights::Operation::ClusterAction;
use chronik_security::audit::{AuditEvent, AuditKind};
use chronik_security::authorizer::{Authorizer, Decision, Resource, Subject};

use super::connection::Connection;
use crate::hub::Hub;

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
            host: &host,
        };
        let view = hub.view().filter(|view| view.is_current);
        let decision = view.as_ref().map_or(Decision::NotAllowed, |view| {
            authorizer.decide(view.image.acls(), who, ClusterAction, Resource::CLUSTER)
        });
        if decision.is_allowed() {
            return Ok(());
        }
        let name = AuditEvent::short(&principal.to_string());
        let reason = format!("{name} lacks ClusterAction: if it is a node, add it to super.users");
        let event = AuditEvent {
            kind: AuditKind::Refused,
            principal: name,
            host,
            api: None,
            what: format!("ClusterAction on Cluster:{}", Resource::CLUSTER.name),
            rule: Some(AuditEvent::short(&decision.to_string())),
        };
        crate::audit::write(&[event], 0);
        Err(reason)
    }
}
