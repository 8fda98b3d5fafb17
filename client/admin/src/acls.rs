//! Access control lists (KIP-140, KIP-290).

mod caller;
mod selection;

use std::collections::BTreeSet;
use std::convert::identity;

use chronik_client::{Client, ClientError, ClientResult};
use chronik_client_core::calls;
use chronik_model::IntoBTree;
use serde::Serialize;

use super::words::{Word, Words};
use super::{not_found, settle};
pub use caller::Caller;
pub use chronik_security::acl::CLUSTER_NAME;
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
    let all = settle(client, "list the ACLs", &calls::describe_acls(), identity)?;
    let all = all.into_iter().map(|acl| Acl {
        principal: acl.principal,
        resource_type: RESOURCE_TYPES.name(acl.resource_type),
        name: acl.name,
        pattern: PATTERNS.name(acl.pattern),
        permission: PERMISSIONS.name(acl.permission),
        operation: OPERATIONS.name(acl.operation),
        host: acl.host,
    });
    let mut found: Vec<_> = all.filter(|it| selection.finds(it)).collect();
    found.sort_unstable();
    Ok(found)
}

/// Creates the ACLs that the selection spells out, and returns them. One that exists is no error.
///
/// # Errors
/// Those of [`Client::call`]; [`ClientError::Usage`] as [`Selection::acls`] and [`check_own_access`]; [`ClientError::Refused`] without an authorizer, or
/// without Alter on the cluster.
pub fn create(client: &mut Client, selection: &Selection) -> ClientResult<Vec<Acl>> {
    let acls = selection.acls().map_err(ClientError::Usage)?;
    for acl in &acls {
        acl.check().map_err(ClientError::Usage)?;
    }
    add(client, &acls).map(|()| acls)
}

/// The [`Acl::warning`] of each, without repetitions.
pub fn warnings(acls: &[Acl]) -> Vec<String> {
    let mut all = Vec::from_iter(acls.iter().filter_map(Acl::warning));
    all.sort_unstable();
    all.dedup();
    all
}

/// Creates exactly these ACLs, in their order.
///
/// # Errors
/// As [`create`].
pub fn add(client: &mut Client, acls: &[Acl]) -> ClientResult<()> {
    check_own_access(client, acls, &[])?;
    for some in acls.chunks(AT_ONCE) {
        let call = calls::create_acls(&Vec::from_iter(some.iter().map(numbered)));
        settle(client, "create the ACLs", &call, Result::<(), _>::from_iter)?;
    }
    Ok(())
}

/// Deletes exactly these ACLs, and never another one.
///
/// # Errors
/// Those of [`check_own_access`]; [`ClientError::Refused`] without Alter on the cluster, and with `RESOURCE_NOT_FOUND` for an empty list.
pub fn delete(client: &mut Client, acls: &[Acl]) -> ClientResult<()> {
    const WHAT: &str = "delete the ACLs";
    if acls.is_empty() {
        return Err(not_found(
            WHAT,
            "none matches",
            ". See those that are there with: acl list",
        ));
    }
    check_own_access(client, &[], acls)?;
    for some in acls.chunks(AT_ONCE) {
        let call = calls::delete_acls(&Vec::from_iter(some.iter().map(numbered)));
        settle(client, WHAT, &call, Result::<(), _>::from_iter)?;
    }
    Ok(())
}

/// Refuses changes after which the caller could not manage ACLs any more. [`add`] and [`delete`] ask this themselves.
///
/// # Errors
/// Those of [`Client::call`] and [`Caller::check`].
pub fn check_own_access(client: &mut Client, new: &[Acl], deleted: &[Acl]) -> ClientResult<()> {
    if !new
        .iter()
        .chain(deleted)
        .any(|it| it.resource_type == "cluster")
    {
        return Ok(());
    }
    let now: BTreeSet<Acl> = match list(client, &Selection::default()) {
        // Who may not list ACLs may not change them, and the broker's refusal of that says more.
        Err(error) if error.code().is_some() && !error.is_transient() => return Ok(()),
        now => now?.into_iter().into_btree(),
    };
    Caller::of(client).check(&now, new, deleted)
}

/// With Kafka's numbers for its words.
fn numbered(acl: &Acl) -> calls::Acl {
    calls::Acl {
        permission: PERMISSIONS.code(acl.permission),
        resource_type: RESOURCE_TYPES.code(acl.resource_type),
        name: acl.name.clone(),
        pattern: PATTERNS.code(acl.pattern),
        principal: acl.principal.clone(),
        host: acl.host.clone(),
        operation: OPERATIONS.code(acl.operation),
    }
}
