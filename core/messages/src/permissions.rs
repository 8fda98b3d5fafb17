//! The rights of a client, for a machine that has no connection with it.

use std::sync::Arc;

use chronik_model::rights::Operation::{
    self, Alter, AlterConfigs, ClusterAction, Create, Delete, Describe, DescribeConfigs,
    IdempotentWrite, Read, Write,
};
use chronik_model::rights::ResourceType;
use chronik_security::acl::Acls;
use chronik_security::authorizer::{Authorizer, Resource};

use crate::{Client, ClusterView};

/// What one client may do, as one view had it: for those who decide later and have no `Context`. Nothing is audited.
#[derive(Debug, Clone, Default)]
pub struct Permissions(Option<Arc<(Arc<Authorizer>, Acls, Client)>>);

impl Permissions {
    /// What the client may do as this view has it.
    #[inline]
    pub fn of(view: &ClusterView, client: &Client) -> Self {
        let with = |authorizer| Arc::new((authorizer, view.image.acls().clone(), client.clone()));
        Self(view.authorizer.clone().map(with))
    }

    /// What the same client may do as another view has it.
    pub fn in_view(&self, view: &ClusterView) -> Self {
        let client = self.0.as_deref().map(|(_, _, client)| client);
        client.map_or_else(Self::default, |client| Self::of(view, client))
    }

    /// The client's name, if there is an authorizer.
    pub fn user(&self) -> Option<&str> {
        self.0
            .as_deref()
            .map(|(_, _, client)| &*client.principal.name)
    }

    /// Whether the client may do this.
    pub fn has(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.0.as_deref().is_none_or(|(authorizer, acls, client)| {
            let decision = authorizer.decide(acls, client.subject(), operation, resource);
            decision.is_allowed()
        })
    }

    /// `authorized_operations` (KIP-430): a bit for the number of each operation that the client may do.
    pub fn operations(&self, resource: Resource<'_>) -> i32 {
        let possible = operations_of(resource.kind).iter().copied();
        let allowed = possible.filter(|operation| self.has(*operation, resource));
        allowed.fold(0, |field, operation| field | 1 << operation as u8)
    }
}

/// The operations that answers tell of.
const fn operations_of(kind: ResourceType) -> &'static [Operation] {
    match kind {
        ResourceType::Topic => &[
            Read,
            Write,
            Create,
            Delete,
            Alter,
            Describe,
            DescribeConfigs,
            AlterConfigs,
        ],
        ResourceType::Group => &[Read, Delete, Describe, DescribeConfigs, AlterConfigs],
        ResourceType::Cluster => &[
            Create,
            Alter,
            Describe,
            ClusterAction,
            DescribeConfigs,
            AlterConfigs,
            IdempotentWrite,
        ],
        ResourceType::TransactionalId | ResourceType::DelegationToken | ResourceType::User => &[],
    }
}
