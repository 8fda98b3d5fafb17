//! ACLs (KIP-140, KIP-290).

use std::collections::BTreeSet;

use chronik_model::IntoBTree;
use chronik_protocol::messages::create_acls_request::AclCreation;
use chronik_protocol::messages::delete_acls_request::DeleteAclsFilter;
use chronik_protocol::messages::{CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest};
use serde::{Deserialize, Serialize};

use super::text;
use crate::error::check;
use crate::{Answer, TypedCall};

/// One entry, with Kafka's numbers. Those that deny sort before those that allow.
///
/// Backups store its JSON, and mirrors a digest of that, so the names and the order of the fields must stay.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Acl {
    /// Deny or allow.
    pub permission: i8,
    /// Such as topic or group.
    pub resource_type: i8,
    /// The name of the resource, or its prefix.
    pub name: String,
    /// Literal or prefixed.
    pub pattern: i8,
    /// Such as `User:ann`.
    pub principal: String,
    /// The client's address, or `*`.
    pub host: String,
    /// Such as read or write.
    pub operation: i8,
}

/// All ACLs. Without an authorizer the error is `SECURITY_DISABLED`.
pub fn describe_acls() -> TypedCall<DescribeAclsRequest, Answer<BTreeSet<Acl>>> {
    let request = DescribeAclsRequest::default()
        .with_resource_type_filter(ANY)
        .with_resource_name_filter(None)
        .with_pattern_type_filter(ANY)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(ANY)
        .with_permission_type(ANY);
    TypedCall::new(request, |response| {
        check(response.error_code, response.error_message.as_deref())?;
        let all = response.resources.iter().flat_map(|resource| {
            resource.acls.iter().map(|acl| Acl {
                permission: acl.permission_type,
                resource_type: resource.resource_type,
                name: resource.resource_name.to_string(),
                pattern: resource.pattern_type,
                principal: acl.principal.to_string(),
                host: acl.host.to_string(),
                operation: acl.operation,
            })
        });
        Ok(all.into_btree())
    })
}

/// Creates those that are not there, and answers for each in order.
pub fn create_acls(acls: &[Acl]) -> TypedCall<CreateAclsRequest, Vec<Answer>> {
    let creations = acls.iter().map(|acl| {
        AclCreation::default()
            .with_resource_type(acl.resource_type)
            .with_resource_name(text(&acl.name))
            .with_resource_pattern_type(acl.pattern)
            .with_principal(text(&acl.principal))
            .with_host(text(&acl.host))
            .with_operation(acl.operation)
            .with_permission_type(acl.permission)
    });
    let request = CreateAclsRequest::default().with_creations(creations.collect());
    TypedCall::new(request, |response| {
        let results = response.results.iter();
        Vec::from_iter(results.map(|it| check(it.error_code, it.error_message.as_deref())))
    })
}

/// Deletes exactly these, and answers for each in order.
pub fn delete_acls(acls: &[Acl]) -> TypedCall<DeleteAclsRequest, Vec<Answer>> {
    let filters = acls.iter().map(|acl| {
        DeleteAclsFilter::default()
            .with_resource_type_filter(acl.resource_type)
            .with_resource_name_filter(Some(text(&acl.name)))
            .with_pattern_type_filter(acl.pattern)
            .with_principal_filter(Some(text(&acl.principal)))
            .with_host_filter(Some(text(&acl.host)))
            .with_operation(acl.operation)
            .with_permission_type(acl.permission)
    });
    let request = DeleteAclsRequest::default().with_filters(filters.collect());
    TypedCall::new(request, |response| {
        let answers = response.filter_results.iter().map(|filter| {
            check(filter.error_code, filter.error_message.as_deref())?;
            let mut matching = filter.matching_acls.iter();
            matching.try_for_each(|it| check(it.error_code, it.error_message.as_deref()))
        });
        answers.collect()
    })
}

/// In a filter this number matches every type, pattern, operation and permission.
const ANY: i8 = 1;
