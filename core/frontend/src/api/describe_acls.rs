//! DescribeAcls (API 29), v1 to v3 (KIP-140): the rules that a filter finds, by resource pattern.
//!
//! - Without an authorizer there are no rules: SECURITY_DISABLED, which clients know.
//! - v1 has pattern types (KIP-290), v2 is flexible, v3 has users as resources.

use chronik_controller::RequestError;
use chronik_protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use chronik_protocol::messages::{DescribeAclsRequest, DescribeAclsResponse};
use chronik_security::acl::{Acl, AclFields, AclFilter};

use super::create_acls::{invalid, no_authorizer};
use super::support::{ReplyTo, decode, text, verdict};
use super::{Context, HandlerError, Outcome, Request};

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let found = find(context, &decode(request)?);
    let (code, message) = verdict(&found);
    let response = DescribeAclsResponse::default()
        .with_error_code(code)
        .with_error_message(message)
        .with_resources(found.unwrap_or_default());
    Ok(Outcome::Reply(ReplyTo::new(request).encode(&response)?))
}

fn find(
    context: &Context<'_>,
    body: &DescribeAclsRequest,
) -> Result<Vec<DescribeAclsResource>, RequestError> {
    if context.view.authorizer.is_none() {
        return Err(no_authorizer());
    }
    let filter = AclFilter::new(AclFields {
        resource: body.resource_type_filter,
        name: body.resource_name_filter.as_deref(),
        pattern: body.pattern_type_filter,
        principal: body.principal_filter.as_deref(),
        host: body.host_filter.as_deref(),
        operation: body.operation,
        permission: body.permission_type,
    });
    let filter = filter.map_err(invalid)?;
    let found = context.view.image.acls().matching(&filter);
    let found: Vec<_> = found.map(Acl::fields).collect();
    let by_resource = found.chunk_by(|one, next| {
        (one.resource, one.pattern, one.name) == (next.resource, next.pattern, next.name)
    });
    Ok(by_resource.map(resource).collect())
}

fn resource(acls: &[AclFields<&str>]) -> DescribeAclsResource {
    let first = acls.first().expect("a chunk is not empty");
    let acls = acls.iter().map(|acl| {
        AclDescription::default()
            .with_principal(text(acl.principal))
            .with_host(text(acl.host))
            .with_operation(acl.operation)
            .with_permission_type(acl.permission)
    });
    DescribeAclsResource::default()
        .with_resource_type(first.resource)
        .with_resource_name(text(first.name))
        .with_pattern_type(first.pattern)
        .with_acls(acls.collect())
}
