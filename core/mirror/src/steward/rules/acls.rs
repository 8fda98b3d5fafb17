//! ACLs.

use std::collections::BTreeSet;

use chronik_model::{ErrorCode, mutant};
use chronik_protocol::messages::create_acls_request::AclCreation;
use chronik_protocol::messages::delete_acls_request::DeleteAclsFilter;
use chronik_protocol::messages::{
    CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest, DescribeAclsResponse,
};
use chronik_protocol::own::mirror::{Mirrored, Phase};
use serde::{Deserialize, Serialize};

use super::{AT_ONCE, Rules, digest};
use crate::runtime::{Cluster, Failure, Target};
use crate::steward::{Done, State, Steward, text};

/// One entry, with Kafka's numbers. Those that deny sort before those that allow.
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

impl Acl {
    /// All entries of an answer.
    #[must_use]
    pub fn all_of(answer: &DescribeAclsResponse) -> BTreeSet<Self> {
        let all = answer.resources.iter().flat_map(|resource| {
            resource.acls.iter().map(|acl| Self {
                permission: acl.permission_type,
                resource_type: resource.resource_type,
                name: resource.resource_name.to_string(),
                pattern: resource.pattern_type,
                principal: acl.principal.to_string(),
                host: acl.host.to_string(),
                operation: acl.operation,
            })
        });
        all.collect()
    }

    /// Its part of CreateAcls.
    #[must_use]
    pub fn creation(&self) -> AclCreation {
        AclCreation::default()
            .with_resource_type(self.resource_type)
            .with_resource_name(text(&self.name))
            .with_resource_pattern_type(self.pattern)
            .with_principal(text(&self.principal))
            .with_host(text(&self.host))
            .with_operation(self.operation)
            .with_permission_type(self.permission)
    }

    /// Denies everybody to write to this topic.
    pub(in crate::steward) fn fence(topic: &str) -> Self {
        Self {
            permission: DENY,
            resource_type: TOPIC,
            name: topic.to_owned(),
            pattern: LITERAL,
            principal: "User:*".to_owned(),
            host: "*".to_owned(),
            operation: WRITE,
        }
    }

    pub(in crate::steward) fn applies_to(&self, topic: &str) -> bool {
        self.resource_type == TOPIC
            && match self.pattern {
                LITERAL => self.name == topic || self.name == "*",
                PREFIXED => topic.starts_with(&self.name),
                _ => false,
            }
    }

    fn filter(&self) -> DeleteAclsFilter {
        DeleteAclsFilter::default()
            .with_resource_type_filter(self.resource_type)
            .with_resource_name_filter(Some(text(&self.name)))
            .with_pattern_type_filter(self.pattern)
            .with_principal_filter(Some(text(&self.principal)))
            .with_host_filter(Some(text(&self.host)))
            .with_operation(self.operation)
            .with_permission_type(self.permission)
    }
}

pub(super) async fn follow(steward: &Steward) -> Done<Vec<String>> {
    let before = steward.stored();
    let mut wanted = match read_acls(&steward.source, &Target::Any).await {
        Ok(Some(acls)) => acls,
        Ok(None) => return Ok(Vec::new()),
        Err(Failure::Refused(ErrorCode::ClusterAuthorizationFailed, _)) => {
            let note = "ACLs are not copied: the source's user lacks Describe on the cluster";
            return Ok(vec![note.to_owned()]);
        }
        Err(failure) => return Err(failure.into()),
    };
    let after = steward.stored();
    let view = steward.handle.view();
    let is_fence = |acl: &Acl| {
        let (name, states) = (
            acl.name.as_str(),
            [&before, &after].map(|it| &it.document.steward),
        );
        let mut fences = states.iter().flat_map(|it| [&it.fences, &it.lifted]);
        // Another mirror may have fenced its topic at the same source, also one that was deleted since.
        let is_foreign = |it: &Mirrored| {
            *it.mirror != *steward.name
                || (it.phase == Phase::Open && !states[1].opened.contains_key(name))
        };
        *acl == Acl::fence(name)
            && (fences.any(|it| it.get(name).is_some_and(|it| it.has_acl))
                || (view.image.topic_by_name(name))
                    .is_some_and(|it| it.mirrored.as_ref().is_some_and(is_foreign)))
    };
    wanted.retain(|it| !is_fence(it) || mutant!(FenceIsCopied));
    if after.document.rules == Rules::Topics {
        let topics = steward.topics(&[
            Phase::Following,
            Phase::Sealed,
            Phase::Orphaned,
            Phase::Open,
        ]);
        wanted = narrowed(&wanted, topics.iter().map(|it| it.name.as_str()));
    }
    let Some(present) = read_acls(&steward.here, &Target::Any).await? else {
        let note =
            "ACLs are not copied: this cluster has no authorizer, so everybody may use the topics";
        return Ok((!wanted.is_empty())
            .then(|| note.to_owned())
            .into_iter()
            .collect());
    };
    apply(steward, &wanted, &present).await
}

/// At no time does somebody have a right that they had neither before nor afterwards. New grants come before old ones go: under
/// `allow.everyone.if.no.acl.found` a resource without any entry is open to all.
async fn apply(
    steward: &Steward,
    wanted: &BTreeSet<Acl>,
    present: &BTreeSet<Acl>,
) -> Done<Vec<String>> {
    let stored = steward.stored();
    let is_ours = |it: &&Acl| stored.document.steward.acls.contains(&digest(it));
    let old = present.difference(wanted).filter(is_ours).cloned();
    let (old_denials, old_grants): (Vec<_>, Vec<_>) = old.partition(|it| it.permission == DENY);
    let new = wanted.difference(present).cloned();
    let (denials, grants): (Vec<_>, Vec<_>) = new.partition(|it| it.permission == DENY);
    let claim = |state: &mut State| {
        state.acls.extend(denials.iter().chain(&grants).map(digest));
        Ok(Vec::new())
    };
    steward.change(claim).await?;
    create_acls(&steward.here, &denials).await?;
    let refusal = create_acls(&steward.here, &grants).await.err();
    delete_acls(&steward.here, &old_grants).await?;
    delete_acls(&steward.here, &old_denials).await?;
    let kept: BTreeSet<_> = wanted.iter().map(digest).collect();
    let release = |state: &mut State| {
        state.acls.retain(|it| kept.contains(it));
        Ok(Vec::new())
    };
    steward.change(release).await?;
    Ok(refusal.into_iter().map(String::from).collect())
}

/// For each topic the entries that apply to it, under its literal name.
fn narrowed<'a>(acls: &BTreeSet<Acl>, topics: impl Iterator<Item = &'a str>) -> BTreeSet<Acl> {
    let of_topic = |topic: &'a str| {
        let applying = acls.iter().filter(move |it| it.applies_to(topic));
        applying.map(move |it| Acl {
            name: topic.to_owned(),
            pattern: LITERAL,
            ..it.clone()
        })
    };
    topics.flat_map(of_topic).collect()
}

/// All ACLs that one broker has; `None` without an authorizer.
pub(in crate::steward) async fn read_acls(
    cluster: &Cluster,
    broker: &Target,
) -> Result<Option<BTreeSet<Acl>>, Failure> {
    let request = DescribeAclsRequest::default()
        .with_resource_type_filter(ANY)
        .with_resource_name_filter(None)
        .with_pattern_type_filter(ANY)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(ANY)
        .with_permission_type(ANY);
    let answer = match cluster.call(broker, &request).await {
        Err(Failure::Unsupported(_)) => return Ok(None),
        answer => answer?,
    };
    if answer.error_code == ErrorCode::SecurityDisabled.code() {
        return Ok(None);
    }
    Failure::check(answer.error_code, "read the ACLs")?;
    Ok(Some(Acl::all_of(&answer)))
}

/// Tries all, and returns the first refusal.
pub(in crate::steward) async fn create_acls(
    cluster: &Cluster,
    acls: &[Acl],
) -> Result<(), Failure> {
    let mut result = Ok(());
    for some in acls.chunks(AT_ONCE) {
        let request =
            CreateAclsRequest::default().with_creations(some.iter().map(Acl::creation).collect());
        let answers = cluster.call(&Target::Any, &request).await?.results;
        for (index, acl) in some.iter().enumerate() {
            let code = answers.get(index).map_or(-1, |it| it.error_code);
            let what = format_args!("create the ACL of {} on {}", acl.principal, acl.name);
            result = result.and_then(|()| Failure::check(code, what));
        }
    }
    result
}

pub(in crate::steward) async fn delete_acls(
    cluster: &Cluster,
    acls: &[Acl],
) -> Result<(), Failure> {
    for some in acls.chunks(AT_ONCE) {
        let request =
            DeleteAclsRequest::default().with_filters(some.iter().map(Acl::filter).collect());
        let answers = cluster.call(&Target::Any, &request).await?.filter_results;
        for (index, acl) in some.iter().enumerate() {
            let code = answers.get(index).map_or(-1, |it| it.error_code);
            Failure::check(
                code,
                format_args!("delete the ACL of {} on {}", acl.principal, acl.name),
            )?;
        }
    }
    Ok(())
}

/// Kafka's numbers.
const ANY: i8 = 1;
const TOPIC: i8 = 2;
const DENY: i8 = 2;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
const WRITE: i8 = 4;

#[cfg(test)]
mod tests {
    use super::{Acl, LITERAL, PREFIXED, narrowed};

    #[test]
    fn rights_on_many_topics_become_rights_on_the_mirrored_ones() {
        let acl = |name: &str, pattern, operation| Acl {
            pattern,
            operation,
            ..Acl::fence(name)
        };
        let group = Acl {
            resource_type: 3,
            ..acl("orders", LITERAL, 6)
        };
        let all = [
            acl("*", LITERAL, 3),
            acl("or", PREFIXED, 4),
            acl("or", LITERAL, 5),
            group,
        ];
        let expected = [
            acl("orders", LITERAL, 3),
            acl("orders", LITERAL, 4),
            acl("pay", LITERAL, 3),
        ];
        assert_eq!(
            narrowed(&all.into(), ["orders", "pay"].into_iter()),
            expected.into()
        );
    }
}
