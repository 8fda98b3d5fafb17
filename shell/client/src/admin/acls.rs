//! Access control lists (KIP-140, KIP-290).

mod selection;

use chronik_protocol::messages::create_acls_request::AclCreation;
use chronik_protocol::messages::delete_acls_request::DeleteAclsFilter;
use chronik_protocol::messages::{CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest};
use serde::Serialize;

use super::words::{Word, Words};
use super::{not_found, settle, text};
use crate::client::Client;
use crate::error::{ClientError, ClientResult};
pub use selection::Selection;

/// Kafka's `AclPermissionType`.
pub const PERMISSIONS: Words = Words {
    first: 2,
    names: &["deny", "allow"],
};
/// Kafka's `ResourceType`.
pub const RESOURCE_TYPES: Words = Words {
    first: 2,
    names: &[
        "topic",
        "group",
        "cluster",
        "transactional-id",
        "delegation-token",
        "user",
    ],
};
/// Kafka's `PatternType`. The first two only find ACLs.
pub const PATTERNS: Words = Words {
    first: 1,
    names: &["any", "match", "literal", "prefixed"],
};
/// Kafka's `AclOperation`.
pub const OPERATIONS: Words = Words {
    first: 2,
    names: &[
        "all",
        "read",
        "write",
        "create",
        "delete",
        "alter",
        "describe",
        "cluster-action",
        "describe-configs",
        "alter-configs",
        "idempotent-write",
        "create-tokens",
        "describe-tokens",
        "two-phase-commit",
    ],
};

/// In a filter this number matches every type, pattern, operation and permission.
const ANY: i8 = 1;
/// Most ACLs of one request.
const AT_ONCE: usize = 1_000;

/// Allows or denies one operation on some resources to a principal at a host.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Acl {
    /// Such as `User:ann`.
    pub principal: String,
    /// One of [`RESOURCE_TYPES`].
    pub resource_type: Word,
    /// The name of the resource, its prefix, or `*`.
    pub name: String,
    /// `literal` or `prefixed`.
    pub pattern: Word,
    /// One of [`PERMISSIONS`].
    pub permission: Word,
    /// One of [`OPERATIONS`].
    pub operation: Word,
    /// An IP address, or `*`.
    pub host: String,
}

/// The ACLs that the selection finds, by principal and resource.
///
/// # Errors
/// Those of [`Client::call`]; [`ClientError::Usage`] for a principal that is none; [`ClientError::Refused`] without an authorizer,
/// or without Describe on the cluster.
pub fn list(client: &mut Client, selection: &Selection) -> ClientResult<Vec<Acl>> {
    selection.check_principals().map_err(ClientError::Usage)?;
    let answer = settle(client, "list the ACLs", &request_for_all(), |it| {
        vec![(it.error_code, it.error_message.clone())]
    })?;
    let all = answer.resources.iter().flat_map(|resource| {
        resource.acls.iter().map(|acl| Acl {
            principal: acl.principal.to_string(),
            resource_type: RESOURCE_TYPES.name(resource.resource_type),
            name: resource.resource_name.to_string(),
            pattern: PATTERNS.name(resource.pattern_type),
            permission: PERMISSIONS.name(acl.permission_type),
            operation: OPERATIONS.name(acl.operation),
            host: acl.host.to_string(),
        })
    });
    let mut found: Vec<_> = all.filter(|it| selection.finds(it)).collect();
    found.sort();
    Ok(found)
}

/// The request that lists every ACL.
#[must_use]
pub fn request_for_all() -> DescribeAclsRequest {
    DescribeAclsRequest::default()
        .with_resource_type_filter(ANY)
        .with_resource_name_filter(None)
        .with_pattern_type_filter(ANY)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(ANY)
        .with_permission_type(ANY)
}

/// Creates the ACLs that the selection spells out, and returns them. One that exists is no error.
///
/// # Errors
/// Those of [`Client::call`]; [`ClientError::Usage`] as [`Selection::acls`]; [`ClientError::Refused`] without an authorizer, or
/// without Alter on the cluster.
pub fn create(client: &mut Client, selection: &Selection) -> ClientResult<Vec<Acl>> {
    let acls = selection.acls().map_err(ClientError::Usage)?;
    for some in acls.chunks(AT_ONCE) {
        let creations = some.iter().map(|acl| {
            AclCreation::default()
                .with_resource_type(RESOURCE_TYPES.code(acl.resource_type))
                .with_resource_name(text(&acl.name))
                .with_resource_pattern_type(PATTERNS.code(acl.pattern))
                .with_principal(text(&acl.principal))
                .with_host(text(&acl.host))
                .with_operation(OPERATIONS.code(acl.operation))
                .with_permission_type(PERMISSIONS.code(acl.permission))
        });
        let request = CreateAclsRequest::default().with_creations(creations.collect());
        settle(client, "create the ACLs", &request, |answer| {
            let results = answer.results.iter();
            results
                .map(|it| (it.error_code, it.error_message.clone()))
                .collect()
        })?;
    }
    Ok(acls)
}

/// Deletes exactly these ACLs, and never another one.
///
/// # Errors
/// Those of [`Client::call`]; [`ClientError::Refused`] without Alter on the cluster, and with `RESOURCE_NOT_FOUND` for an empty list.
pub fn delete(client: &mut Client, acls: &[Acl]) -> ClientResult<()> {
    const WHAT: &str = "delete the ACLs";
    if acls.is_empty() {
        return Err(not_found(
            WHAT,
            "none matches",
            ". See those that are there with: acl list",
        ));
    }
    // The caller may be deleting its own right to delete: that goes last.
    let mut acls: Vec<_> = acls.iter().collect();
    acls.sort_by_key(|it| it.resource_type == "cluster");
    for some in acls.chunks(AT_ONCE) {
        let filters = some.iter().map(|acl| {
            DeleteAclsFilter::default()
                .with_resource_type_filter(RESOURCE_TYPES.code(acl.resource_type))
                .with_resource_name_filter(Some(text(&acl.name)))
                .with_pattern_type_filter(PATTERNS.code(acl.pattern))
                .with_principal_filter(Some(text(&acl.principal)))
                .with_host_filter(Some(text(&acl.host)))
                .with_operation(OPERATIONS.code(acl.operation))
                .with_permission_type(PERMISSIONS.code(acl.permission))
        });
        let request = DeleteAclsRequest::default().with_filters(filters.collect());
        settle(client, WHAT, &request, |answer| {
            let results = answer.filter_results.iter();
            let of_acls = results.clone().flat_map(|it| &it.matching_acls);
            let of_acls = of_acls.map(|it| (it.error_code, it.error_message.clone()));
            let of_filters = results.map(|it| (it.error_code, it.error_message.clone()));
            of_filters.chain(of_acls).collect()
        })?;
    }
    Ok(())
}
