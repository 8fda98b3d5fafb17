//! Tells the audit log who has created, grown or deleted a topic, by whichever request, and with or without an authorizer.

use std::collections::BTreeMap;

use chronik_controller::{ControllerReply, ControllerRequest};
use chronik_messages::{Client, Ticket};
use chronik_model::Now;
use chronik_security::audit::AuditKind;

use crate::environment::Environment;

/// The clients whose changes the controller has not answered yet, one at most for each connection. A client that hangs up
/// meanwhile stays here, as its change is still made.
#[derive(Debug, Default)]
pub(crate) struct TopicAudit(BTreeMap<Ticket, Client>);

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "only these requests of clients change topics"
)]
impl TopicAudit {
    /// Takes note of a request to the controller.
    pub(crate) fn asked(&mut self, ticket: Ticket, client: &Client, request: &ControllerRequest) {
        let is_change = match request {
            ControllerRequest::CreateTopics(it) | ControllerRequest::BeginRestore(it, _) => {
                !it.validate_only
            }
            ControllerRequest::CreatePartitions(it) => !it.validate_only,
            ControllerRequest::DeleteTopics(_) => true,
            _ => false,
        };
        if is_change {
            self.0.insert(ticket, client.clone());
        }
    }

    /// Makes an event for each topic that was changed.
    pub(crate) fn answered(
        &mut self,
        now: Now,
        env: &Environment,
        ticket: Ticket,
        reply: &ControllerReply,
    ) {
        let Some(client) = self.0.remove(&ticket) else {
            return;
        };
        let (kind, names) = match reply {
            ControllerReply::CreateTopics(all) => (AuditKind::TopicCreated, succeeded(all)),
            ControllerReply::CreatePartitions(all) => (AuditKind::PartitionsAdded, succeeded(all)),
            ControllerReply::DeleteTopics(all) => {
                let deleted = all.iter().flat_map(|it| &it.1).map(|it| &it.name);
                (AuditKind::TopicDeleted, deleted.collect())
            }
            _ => return,
        };
        let context = env.context(now, &client, None);
        for name in names {
            context.audit(kind, || (name.clone(), None));
        }
    }
}

fn succeeded<T, E>(results: &[(String, Result<T, E>)]) -> Vec<&String> {
    let done = results.iter().filter(|it| it.1.is_ok());
    done.map(|it| &it.0).collect()
}
