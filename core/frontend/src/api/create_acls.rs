//! CreateAcls (API 30), v1 to v3 (KIP-140): adds rules.
//!
//! - Each rule is checked on its own. The valid ones are added together. To add one that is there is no error.
//! - Unlike in Kafka, a rule that no request can match is INVALID_REQUEST.
//! - A rule for a group is UNSUPPORTED_VERSION while there may be nodes that would ignore it.
//! - The answer leaves when this node obeys the new rules.
//! - Without an authorizer every rule is SECURITY_DISABLED.
//! - v1 has pattern types (KIP-290), v2 is flexible, v3 has users as resources.

use std::collections::BTreeMap;

use bytes::Bytes;
use chronik_controller::{AlterAcls, ControllerReply, ControllerRequest, RequestError};
use chronik_messages::error_code::{of_undecided, refusal};
use chronik_model::rights::AddressRange;
use chronik_model::{ErrorCode, Form, IntoBTree, Principal};
use chronik_protocol::messages::create_acls_request::AclCreation;
use chronik_protocol::messages::create_acls_response::AclCreationResult;
use chronik_protocol::messages::{CreateAclsRequest, CreateAclsResponse};
use chronik_security::acl::{Acl, AclFields, InvalidAcl};
use chronik_security::authorizer::Authorizer;

use super::support::{Decided, NO_AUTHORIZER, ReplyTo, decode, verdict};
use super::{Context, HandlerError, Outcome, Request};

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let Some(authorizer) = &context.view.authorizer else {
        return refuse(request, &no_authorizer()).map(Outcome::Reply);
    };
    let body: CreateAclsRequest = decode(request)?;
    let reply_to = ReplyTo::new(request);
    let mut valid = Vec::new();
    let checked = body.creations.iter().map(|creation| {
        check_host(&creation.host)?;
        let acl = Acl::new(fields(creation)).map_err(invalid)?;
        check_effect(context, authorizer, &acl)?;
        valid.push(acl);
        Ok(())
    });
    let checked: Vec<Decided> = checked.collect();
    let finish = move |_: &Context<'_>, reply| {
        let decided = changed(reply)?.map(drop);
        let results = checked.into_iter();
        respond(
            reply_to,
            results.map(|it| it.and_then(|()| decided.clone())),
        )
    };
    let create = ControllerRequest::Acls(AlterAcls::Create(valid));
    Ok(Outcome::Controller(create, Box::new(finish)))
}

/// Those for which a permission would be refused, each with the reason. CreateAcls itself can not only validate.
pub(super) fn refused_principals(
    context: &Context<'_>,
    principals: &[String],
) -> BTreeMap<String, String> {
    let refused = principals.iter().filter_map(|principal| {
        let acl = Acl::allow_everything(&Principal::ANONYMOUS)
            .into_iter()
            .next()?;
        let acl = Acl::new(AclFields {
            principal: principal.as_str(),
            ..acl.fields()
        })
        .map_err(invalid);
        let authorizer = context.view.authorizer.as_deref()?;
        let error = (acl.and_then(|it| check_effect(context, authorizer, &it))).err()?;
        Some((principal.clone(), error.message))
    });
    refused.into_btree()
}

/// Refuses an ACL that would not do what it says.
fn check_effect(context: &Context<'_>, authorizer: &Authorizer, acl: &Acl) -> Decided {
    if let Some(why) = acl.fields().never_matches(authorizer.has_groups())
        && !authorizer.allows_without_acl()
    {
        return Err(refusal(
            ErrorCode::InvalidRequest,
            format!("this ACL {why}"),
        ));
    }
    if acl.is_of_group() && authorizer.has_groups() {
        groups_hold(context).map_err(|why| refusal(ErrorCode::UnsupportedVersion, why))?;
    }
    Ok(())
}

/// The same error for every rule.
pub(super) fn refuse(request: &Request<'_>, error: &RequestError) -> Result<Bytes, HandlerError> {
    let body: CreateAclsRequest = decode(request)?;
    let results = body.creations.iter().map(|_| Err(error.clone()));
    respond(ReplyTo::new(request), results)
}

/// The lists of the controller's reply. The inner error says why it decided nothing.
pub(super) fn changed(
    reply: ControllerReply,
) -> Result<Result<Vec<Vec<Acl>>, RequestError>, HandlerError> {
    let ControllerReply::Acls(lists) = reply else {
        return of_undecided(&reply)
            .map(Err)
            .ok_or(HandlerError::UnexpectedAnswer);
    };
    Ok(Ok(lists))
}

/// Whether every node reads the groups of tokens.
///
/// # Errors
/// What the operator has to do first.
pub(super) fn groups_hold(context: &Context<'_>) -> Result<(), String> {
    let needed = Form::Field("token groups").level();
    (context.view.image.level()).allows("an ACL for a group", needed)
}

pub(super) fn no_authorizer() -> RequestError {
    refusal(ErrorCode::SecurityDisabled, NO_AUTHORIZER)
}

pub(super) fn invalid(error: InvalidAcl) -> RequestError {
    refusal(ErrorCode::InvalidRequest, error.to_string())
}

/// A node below the level of address ranges would ignore an ACL that has one, also one that denies.
fn check_host(host: &str) -> Decided {
    if !host.contains('/') {
        return Ok(());
    }
    let how = "the host is no range of IP addresses: write it as 10.0.0.0/8 or 2001:db8::/32";
    AddressRange::parse(host).ok_or_else(|| refusal(ErrorCode::InvalidRequest, how))?;
    Ok(())
}

fn fields(creation: &AclCreation) -> AclFields<&str> {
    AclFields {
        resource: creation.resource_type,
        name: &creation.resource_name,
        pattern: creation.resource_pattern_type,
        principal: &creation.principal,
        host: &creation.host,
        operation: creation.operation,
        permission: creation.permission_type,
    }
}

fn respond(
    reply_to: ReplyTo,
    results: impl Iterator<Item = Decided>,
) -> Result<Bytes, HandlerError> {
    let results = results.map(|result| {
        let (code, message) = verdict(&result);
        AclCreationResult::default()
            .with_error_code(code)
            .with_error_message(message)
    });
    reply_to.encode(&CreateAclsResponse::default().with_results(results.collect()))
}
