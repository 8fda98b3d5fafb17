//! ACLs.

use std::collections::BTreeSet;

use chronik_client_core::calls::Acl;
use chronik_client_core::{Answer, BrokerError, calls};
use chronik_model::{ErrorCode, IntoBTree, mutant};
use chronik_protocol::own::mirror::{Mirrored, Phase};
use chronik_security::acl::AclFields;

use super::{AT_ONCE, Rules, digest};
use crate::coordinator::{Attempt, MirrorCoordinator, State};
use crate::runtime::{Cluster, Failure, Target};

/// Denies everybody to write to this topic.
pub(in crate::coordinator) fn fence_acl(topic: &str) -> Acl {
    Acl {
        permission: DENY,
        resource_type: TOPIC,
        name: topic.to_owned(),
        pattern: LITERAL,
        principal: "User:*".to_owned(),
        host: "*".to_owned(),
        operation: WRITE,
    }
}

/// Whether the entry is about this topic.
#[must_use]
pub fn applies_to(acl: &Acl, topic: &str) -> bool {
    acl.resource_type == TOPIC
        && match acl.pattern {
            LITERAL => acl.name == topic || acl.name == "*",
            PREFIXED => topic.starts_with(&acl.name),
            _ => false,
        }
}

/// For an ACL that may match no request in another cluster: what a copy of the rules says if that cluster refuses it.
#[must_use]
pub fn left_out(acl: &Acl) -> Option<String> {
    let fields = AclFields {
        resource: acl.resource_type,
        name: acl.name.as_str(),
        pattern: acl.pattern,
        principal: acl.principal.as_str(),
        host: acl.host.as_str(),
        operation: acl.operation,
        permission: acl.permission,
    };
    let why = fields.never_matches(false)?;
    Some(format!(
        "the ACL of {:?} from {:?} on {:?} is left out, as it {why}",
        acl.principal, acl.host, acl.name
    ))
}

pub(super) async fn follow(mirror: &MirrorCoordinator) -> Attempt<Vec<String>> {
    let before = mirror.stored();
    let mut wanted = match read_acls(&mirror.source, &Target::Any).await {
        Ok(Some(acls)) => acls,
        Ok(None) => return Ok(Vec::new()),
        Err(Failure::Refused(ErrorCode::ClusterAuthorizationFailed, _)) => {
            let note = "ACLs are not copied: the source's user lacks Describe on the cluster";
            return Ok(vec![note.to_owned()]);
        }
        Err(failure) => return Err(failure.into()),
    };
    let after = mirror.stored();
    let view = mirror.handle.view();
    let is_fence = |acl: &Acl| {
        let (name, states) = (
            acl.name.as_str(),
            [&before, &after].map(|it| &it.document.state),
        );
        let mut fences = states.iter().flat_map(|it| [&it.fences, &it.lifted]);
        // Another mirror may have fenced its topic at the same source, also one that was deleted since.
        let is_foreign = |it: &Mirrored| {
            *it.mirror != *mirror.name
                || (it.phase == Phase::Open && !states[1].opened.contains_key(name))
        };
        *acl == fence_acl(name)
            && (fences.any(|it| it.get(name).is_some_and(|it| it.has_acl))
                || (view.image.topic_by_name(name))
                    .is_some_and(|it| it.mirrored.as_ref().is_some_and(is_foreign)))
    };
    wanted.retain(|it| !is_fence(it) || mutant!(FenceIsCopied));
    if after.document.rules == Rules::Topics {
        let topics = mirror.topics(&[
            Phase::Following,
            Phase::Sealed,
            Phase::Orphaned,
            Phase::Open,
        ]);
        wanted = narrowed(&wanted, topics.iter().map(|it| it.name.as_str()));
    }
    let Some(present) = read_acls(&mirror.here, &Target::Any).await? else {
        let note =
            "ACLs are not copied: this cluster has no authorizer, so everybody may use the topics";
        return Ok((!wanted.is_empty())
            .then(|| note.to_owned())
            .into_iter()
            .collect());
    };
    apply(mirror, &wanted, &present).await
}

/// At no time does somebody have a right that they had neither before nor afterwards. New grants come before old ones go: under
/// `allow.everyone.if.no.acl.found` a resource without any entry is open to all.
async fn apply(
    mirror: &MirrorCoordinator,
    wanted: &BTreeSet<Acl>,
    present: &BTreeSet<Acl>,
) -> Attempt<Vec<String>> {
    let stored = mirror.stored();
    let is_ours = |it: &&Acl| stored.document.state.acls.contains(&digest(it));
    let old = present.difference(wanted).filter(is_ours).cloned();
    let (old_denials, old_grants): (Vec<_>, Vec<_>) = old.partition(|it| it.permission == DENY);
    let new = wanted.difference(present).cloned();
    let (denials, grants): (Vec<_>, Vec<_>) = new.partition(|it| it.permission == DENY);
    let claim = |state: &mut State| {
        state.acls.extend(denials.iter().chain(&grants).map(digest));
        Ok(Vec::new())
    };
    mirror.change(claim).await?;
    let mut notes = create_or_leave_out(&mirror.here, &denials).await?;
    let of_grants = create_or_leave_out(&mirror.here, &grants).await;
    delete_acls(&mirror.here, &old_grants).await?;
    delete_acls(&mirror.here, &old_denials).await?;
    let kept: BTreeSet<_> = wanted.iter().map(digest).into_btree();
    let release = |state: &mut State| {
        state.acls.retain(|it| kept.contains(it));
        Ok(Vec::new())
    };
    mirror.change(release).await?;
    notes.extend(of_grants.unwrap_or_else(|refusal| vec![refusal.into()]));
    Ok(notes)
}

/// For each topic the entries that apply to it, under its literal name.
fn narrowed<'a>(acls: &BTreeSet<Acl>, topics: impl Iterator<Item = &'a str>) -> BTreeSet<Acl> {
    let of_topic = |topic: &'a str| {
        let applying = acls.iter().filter(move |it| applies_to(it, topic));
        applying.map(move |it| Acl {
            name: topic.to_owned(),
            pattern: LITERAL,
            ..it.clone()
        })
    };
    topics.flat_map(of_topic).into_btree()
}

/// All ACLs that one broker has; `None` without an authorizer.
pub(in crate::coordinator) async fn read_acls(
    cluster: &Cluster,
    broker: &Target,
) -> Result<Option<BTreeSet<Acl>>, Failure> {
    match cluster.call(broker, &calls::describe_acls()).await {
        Err(Failure::Unsupported(_)) => Ok(None),
        Ok(Err(error)) if error.is(ErrorCode::SecurityDisabled) => Ok(None),
        answer => (answer?.map(Some)).map_err(|it| Failure::refused(it.code, "read the ACLs")),
    }
}

/// As [`create_acls`], but returns a note for each that is refused because no request can match it.
async fn create_or_leave_out(cluster: &Cluster, acls: &[Acl]) -> Result<Vec<String>, Failure> {
    let (mut result, mut notes) = (Ok(()), Vec::new());
    for some in acls.chunks(AT_ONCE) {
        let mut answers = cluster
            .call(&Target::Any, &calls::create_acls(some))
            .await?;
        for (acl, answer) in some.iter().zip(&mut answers) {
            if matches!(answer, Err(error) if error.is(ErrorCode::InvalidRequest))
                && let Some(note) = left_out(acl)
            {
                notes.push(note);
                *answer = Ok(());
            }
        }
        result = result.and_then(|()| check_all("create", some, answers));
    }
    result.map(|()| notes)
}

/// Tries all, and returns the first refusal.
pub(in crate::coordinator) async fn create_acls(
    cluster: &Cluster,
    acls: &[Acl],
) -> Result<(), Failure> {
    let mut result = Ok(());
    for some in acls.chunks(AT_ONCE) {
        let call = calls::create_acls(some);
        let answers = cluster.call(&Target::Any, &call).await?;
        result = result.and_then(|()| check_all("create", some, answers));
    }
    result
}

pub(in crate::coordinator) async fn delete_acls(
    cluster: &Cluster,
    acls: &[Acl],
) -> Result<(), Failure> {
    for some in acls.chunks(AT_ONCE) {
        let call = calls::delete_acls(some);
        check_all("delete", some, cluster.call(&Target::Any, &call).await?)?;
    }
    Ok(())
}

fn check_all(verb: &str, acls: &[Acl], mut answers: Vec<Answer>) -> Result<(), Failure> {
    answers.resize(acls.len(), Err(BrokerError::LEFT_OUT));
    acls.iter().zip(answers).try_for_each(|(acl, answer)| {
        let what = format_args!("{verb} the ACL of {} on {}", acl.principal, acl.name);
        answer.map_err(|it| Failure::refused(it.code, what))
    })
}

/// Kafka's numbers.
const TOPIC: i8 = 2;
const DENY: i8 = 2;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
const WRITE: i8 = 4;

#[cfg(test)]
mod tests {
    use super::{Acl, LITERAL, PREFIXED, fence_acl, narrowed};

    #[test]
    fn rights_on_many_topics_become_rights_on_the_mirrored_ones() {
        let acl = |name: &str, pattern, operation| Acl {
            pattern,
            operation,
            ..fence_acl(name)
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
