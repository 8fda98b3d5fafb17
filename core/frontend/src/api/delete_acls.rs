//! DeleteAcls (API 31), v1 to v3 (KIP-140): removes rules that match filters.
//!
//! - Each filter is answered with the rules that it has found. The answer leaves when this node has forgotten them.
//! - Without an authorizer every filter is SECURITY_DISABLED.
//! - v1 has pattern types (KIP-290), v2 is flexible, v3 has users as resources.

use bytes::Bytes;
use chronik_controller::{AlterAcls, ControllerRequest, RequestError};
use chronik_protocol::messages::delete_acls_request::DeleteAclsFilter;
use chronik_protocol::messages::delete_acls_response::{
    DeleteAclsFilterResult, DeleteAclsMatchingAcl,
};
use chronik_protocol::messages::{DeleteAclsRequest, DeleteAclsResponse};
use chronik_security::acl::{Acl, AclFields, AclFilter};

use super::create_acls::{changed, invalid, no_authorizer};
use super::support::{Decided, ReplyTo, decode, text, verdict};
use super::{Context, HandlerError, Outcome, Request};

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    if context.view.authorizer.is_none() {
        return refuse(request, &no_authorizer()).map(Outcome::Reply);
    }
    let body: DeleteAclsRequest = decode(request)?;
    let reply_to = ReplyTo::new(request);
    let mut valid = Vec::new();
    let checked = body.filters.iter().map(|filter| {
        valid.push(AclFilter::new(fields(filter)).map_err(invalid)?);
        Ok(())
    });
    let checked: Vec<Decided> = checked.collect();
    let finish = move |_: &Context<'_>, reply| {
        let mut lists = changed(reply)?.map(Vec::into_iter);
        let results = checked.into_iter().map(|checked| {
            checked?;
            let lists = lists.as_mut().map_err(|error| error.clone())?;
            Ok(lists.next().unwrap_or_default())
        });
        respond(reply_to, results)
    };
    let delete = ControllerRequest::Acls(AlterAcls::Delete(valid));
    Ok(Outcome::Controller(delete, Box::new(finish)))
}

/// The same error for every filter.
pub(super) fn refuse(request: &Request<'_>, error: &RequestError) -> Result<Bytes, HandlerError> {
    let body: DeleteAclsRequest = decode(request)?;
    let results = body.filters.iter().map(|_| Err(error.clone()));
    respond(ReplyTo::new(request), results)
}

fn fields(filter: &DeleteAclsFilter) -> AclFields<Option<&str>> {
    AclFields {
        resource: filter.resource_type_filter,
        name: filter.resource_name_filter.as_deref(),
        pattern: filter.pattern_type_filter,
        principal: filter.principal_filter.as_deref(),
        host: filter.host_filter.as_deref(),
        operation: filter.operation,
        permission: filter.permission_type,
    }
}

fn respond(
    reply_to: ReplyTo,
    results: impl Iterator<Item = Result<Vec<Acl>, RequestError>>,
) -> Result<Bytes, HandlerError> {
    let results = results.map(|result| {
        let (code, message) = verdict(&result);
        DeleteAclsFilterResult::default()
            .with_error_code(code)
            .with_error_message(message)
            .with_matching_acls(result.iter().flatten().map(deleted).collect())
    });
    reply_to.encode(&DeleteAclsResponse::default().with_filter_results(results.collect()))
}

fn deleted(acl: &Acl) -> DeleteAclsMatchingAcl {
    let fields = acl.fields();
    DeleteAclsMatchingAcl::default()
        .with_error_message(None)
        .with_resource_type(fields.resource)
        .with_resource_name(text(fields.name))
        .with_pattern_type(fields.pattern)
        .with_principal(text(fields.principal))
        .with_host(text(fields.host))
        .with_operation(fields.operation)
        .with_permission_type(fields.permission)
}
