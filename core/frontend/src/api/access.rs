//! What handlers ask the authorizer, and what the audit log hears of it. Without an authorizer everything is allowed.
//!
//! A request is checked against the same view that it is served from, on the node that the client asks.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_controller::{RequestError, TopicImage};
use chronik_messages::error_code::refusal;
use chronik_messages::{LogLevel, Loggers, Permissions};
use chronik_model::rights::Operation::{self, Alter, AlterConfigs, Create, CreateTokens, Delete};
use chronik_model::rights::ResourceType;
use chronik_model::{ErrorCode, IntoBTree};
use chronik_protocol::{ApiKey, TopicRef};
use chronik_security::audit::{AuditEvent, AuditKind, Firsts};
use chronik_security::authorizer::{Decision, Resource};

use super::Context;
use super::support::find_topic;

/// Refusals of one step that get an event. One request may name thousands of topics.
const MAX_REFUSALS: usize = 32;

/// What one step of a frontend has for the audit log.
#[derive(Debug, Default)]
pub struct AuditEvents {
    /// In the order in which they happened.
    pub events: Vec<AuditEvent>,
    /// Refusals beyond those in `events`.
    pub unlisted: u64,
    /// The refusals in `events`.
    pub refusals: usize,
}

/// Gathers the events of a step. Handlers only read their context, so this is a cell.
#[derive(Debug, Default)]
pub(crate) struct Audit {
    events: RefCell<Option<Box<AuditEvents>>>,
    /// Set while the audit log is at the level that has the first reads and writes.
    firsts: Option<RefCell<Firsts>>,
}

/// Where the decisions about one request are noted.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Trail<'a> {
    audit: Option<&'a Audit>,
    /// Unknown once the request waits for answers.
    api: Option<ApiKey>,
}

impl Audit {
    pub(crate) const fn trail(&self, api: Option<ApiKey>) -> Trail<'_> {
        let audit = Some(self);
        Trail { audit, api }
    }

    pub(crate) fn take(&mut self) -> Option<Box<AuditEvents>> {
        self.events.get_mut().take()
    }

    /// Follows the level of the audit log. Every read and write is the first again.
    pub(crate) fn follow(&mut self, loggers: &Loggers) {
        self.firsts = (loggers.audit() >= LogLevel::Debug).then(RefCell::default);
    }
}

impl<'a> Context<'a> {
    /// Whether the client may do this. The audit log gets a refusal, and an allowed change.
    pub(crate) fn allows(&self, operation: Operation, resource: Resource<'_>) -> bool {
        let Some(decision) = self.decide(operation, resource) else {
            return true;
        };
        self.audit_decision(operation, resource, decision);
        decision.is_allowed()
    }

    /// The same without the audit log: for what a list leaves out, and for the first of two ways to be allowed.
    pub(crate) fn has(&self, operation: Operation, resource: Resource<'_>) -> bool {
        let decision = self.decide(operation, resource);
        decision.is_none_or(Decision::is_allowed)
    }

    /// [`Context::allows`] with Kafka's code for a refusal.
    ///
    /// # Errors
    /// The code that belongs to the type of the resource.
    pub(crate) fn require(
        &self,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Result<(), ErrorCode> {
        let is_allowed = self.allows(operation, resource);
        is_allowed
            .then_some(())
            .ok_or_else(|| code_of(resource.kind))
    }

    /// Whether the client may create or delete a topic. The right on the cluster counts for all topics.
    pub(crate) fn allows_by_cluster(&self, operation: Operation, topic: &str) -> bool {
        let topic = Resource::topic(topic);
        match self.decide(operation, Resource::CLUSTER) {
            Some(decision) if decision.is_allowed() => {
                self.audit_decision(operation, topic, decision);
                true
            }
            Some(_) | None => self.allows(operation, topic),
        }
    }

    /// Whether the client may do this to at least one resource of a type.
    pub(crate) fn has_some(&self, operation: Operation, kind: ResourceType) -> bool {
        let (acls, who) = (self.view.image.acls(), self.client.subject());
        let authorizer = self.view.authorizer.as_deref();
        authorizer.is_none_or(|it| it.allows_some(acls, who, operation, kind))
    }

    /// The topic that a request means, if the client may do this to it. A refusal by name does not tell whether it exists.
    ///
    /// # Errors
    /// TOPIC_AUTHORIZATION_FAILED, or why there is no such topic.
    pub(crate) fn topic(
        &self,
        operation: Operation,
        topic: TopicRef<'_>,
    ) -> Result<&'a Arc<TopicImage>, ErrorCode> {
        let found = find_topic(self.view, topic);
        let name = match topic {
            TopicRef::Name(name) => name,
            TopicRef::Id(_) => found?.name.as_str(),
        };
        self.require(operation, Resource::topic(name)).and(found)
    }

    /// See [`Permissions`].
    pub(crate) fn permissions(&self) -> Permissions {
        Permissions::of(self.view, self.client)
    }

    /// Tells the audit log of a change that was made, with its object and the new value.
    pub(crate) fn audit_change(&self, deed: &'static str, object: &str, value: Option<&str>) {
        self.audit(AuditKind::Changed(deed), value, || {
            (object.to_owned(), None)
        });
    }

    /// Puts an event into the audit log. `describe` gives its subject and its rule.
    pub(crate) fn audit(
        &self,
        kind: AuditKind,
        value: Option<&str>,
        describe: impl FnOnce() -> (String, Option<String>),
    ) {
        let Some(audit) = self.trail.audit else {
            return;
        };
        let mut gathered = audit.events.borrow_mut();
        let gathered = gathered.get_or_insert_default();
        if kind == AuditKind::Refused {
            if gathered.refusals == MAX_REFUSALS {
                gathered.unlisted += 1;
                return;
            }
            gathered.refusals += 1;
        }
        let (what, rule) = describe();
        gathered.events.push(AuditEvent {
            kind,
            principal: AuditEvent::short(&self.client.principal.to_string()),
            host: AuditEvent::short(&self.client.host),
            api: self.trail.api.map(ApiKey::name),
            what: AuditEvent::short(&what),
            value: value.map(AuditEvent::short),
            rule: rule.as_deref().map(AuditEvent::short),
        });
    }

    fn decide(&self, operation: Operation, resource: Resource<'_>) -> Option<Decision<'a>> {
        let right = operation.on(resource.kind);
        debug_assert!(
            (self.trail.api.and_then(super::rights)).is_none_or(|row| row.contains(&right)),
            "the row of {:?} lacks {right}",
            self.trail.api
        );
        let (acls, who) = (self.view.image.acls(), self.client.subject());
        let authorizer = self.view.authorizer.as_deref()?;
        Some(authorizer.decide(acls, who, operation, resource))
    }

    fn audit_decision(&self, operation: Operation, resource: Resource<'_>, decision: Decision<'_>) {
        let is_change = matches!(
            operation,
            Create | Delete | Alter | AlterConfigs | CreateTokens
        );
        let kind = match decision.is_allowed() {
            false => AuditKind::Refused,
            true if is_change => AuditKind::Allowed,
            true => match self.trail.audit.and_then(|it| it.firsts.as_ref()) {
                Some(firsts) if let Some(kind) = self.first(firsts, operation, resource) => kind,
                Some(_) | None => return,
            },
        };
        self.audit(kind, None, || {
            (subject(operation, resource), Some(decision.to_string()))
        });
    }

    /// The event, if this is the user's first read or write of a topic's records from its address.
    #[cold]
    fn first(
        &self,
        firsts: &RefCell<Firsts>,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Option<AuditKind> {
        let deed = match (operation, self.trail.api?) {
            (Operation::Write, ApiKey::Produce) => "first write",
            (Operation::Read, ApiKey::Fetch | ApiKey::ShareFetch) => "first read",
            _ => return None,
        };
        let (user, host) = (&self.client.principal, &self.client.host);
        let is_first = resource.kind == ResourceType::Topic
            && !user.is_of_node()
            && (firsts.borrow_mut()).admit((deed, &user.name, host, resource.name));
        is_first.then_some(AuditKind::First(deed))
    }
}

fn subject(operation: Operation, resource: Resource<'_>) -> String {
    format!("{operation:?} on {:?}:{}", resource.kind, resource.name)
}

/// A refusal with Kafka's code, for answers that have room for words. They tell nothing of the ACLs.
pub(super) fn not_allowed(code: ErrorCode) -> RequestError {
    refusal(code, NOT_ALLOWED)
}

/// The results of topics that the client was refused, each once.
pub(super) fn forbidden_topics<T>(
    names: impl Iterator<Item = String>,
) -> impl Iterator<Item = (String, Result<T, RequestError>)> {
    let names: BTreeSet<String> = names.into_btree();
    let refused = |name| (name, Err(not_allowed(ErrorCode::TopicAuthorizationFailed)));
    names.into_iter().map(refused)
}

/// What is said with a refusal.
pub(super) const NOT_ALLOWED: &str =
    "authorization failed: the audit log of the broker names the operation that an ACL must allow";

/// Whether a code says that a right is missing.
pub(super) const fn is_refusal(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::TopicAuthorizationFailed
            | ErrorCode::GroupAuthorizationFailed
            | ErrorCode::TransactionalIdAuthorizationFailed
            | ErrorCode::ClusterAuthorizationFailed
    )
}

const fn code_of(kind: ResourceType) -> ErrorCode {
    match kind {
        ResourceType::Topic => ErrorCode::TopicAuthorizationFailed,
        ResourceType::Group => ErrorCode::GroupAuthorizationFailed,
        ResourceType::TransactionalId => ErrorCode::TransactionalIdAuthorizationFailed,
        // The APIs of tokens have a code of their own, which their handlers choose.
        ResourceType::Cluster | ResourceType::DelegationToken | ResourceType::User => {
            ErrorCode::ClusterAuthorizationFailed
        }
    }
}
