//! What happens to the source's topics.

use chronik_mirror::runtime::Target;
use chronik_model::NodeId;
use chronik_node::PartitionImage;
use chronik_protocol::api::Api;
use chronik_protocol::messages::create_acls_request::AclCreation;
use chronik_protocol::messages::delete_acls_request::DeleteAclsFilter;
use chronik_protocol::messages::elect_leaders_request::TopicPartitions;
use chronik_protocol::messages::{
    CreateAclsRequest, DeleteAclsRequest, ElectLeadersRequest, StrBytes,
};

use super::caller::{Broken, Caller, unless};
use super::case::MirrorCase;
use super::desk::{Desk, Site};
use super::ledger::{DEALS, FRAIL, KEYS, PLAIN, Part};
use super::reading::read;
use crate::actor::BrokerId;
use crate::client::requests::{self, TOPIC};
use crate::plan::FaultKind;

/// `delete.retention.ms` where tombstones are to go.
pub(super) const TOMBSTONE_MS: u64 = 2_500;

/// Creates the topic of this partition, which is its last.
pub(super) async fn create(caller: &mut Caller, last: Part) -> Result<(), Broken> {
    let (terms, mut configs) = (caller.terms, vec![("segment.bytes", "1024".to_owned())]);
    if last == KEYS || (last == FRAIL && terms.compacts_frail) {
        configs.push(("cleanup.policy", "compact".to_owned()));
        configs.push(("min.cleanable.dirty.ratio", "0.01".to_owned()));
    } else if last != FRAIL {
        configs.clear();
    }
    if last == KEYS && terms.case == MirrorCase::Tombstones {
        configs.push(("delete.retention.ms", TOMBSTONE_MS.to_string()));
    }
    if last == FRAIL && terms.case == MirrorCase::Follow {
        configs.push(("retention.ms", "1000".to_owned()));
    }
    let is_unclean = last == FRAIL && terms.case == MirrorCase::Unclean;
    if is_unclean {
        // The election is asked for. `unclean.leader.election.enable` would be copied, and let the copy lose records too.
        configs.push(("min.insync.replicas", "1".to_owned()));
    }
    let topic = requests::new_topic(last.0, last.1 + 1, &configs);
    let topic = topic.with_replication_factor(if is_unclean { 2 } else { -1 });
    let request = requests::create_topics(vec![topic], 500);
    bring_about(caller, &request, |desk| state(desk, last).is_some()).await
}

/// Gives [`DEALS`] a partition more.
pub(super) async fn grow(caller: &mut Caller) -> Result<(), Broken> {
    let request = requests::grow(DEALS[0].0, 3, 500);
    bring_about(caller, &request, |it| {
        state(it, Part(DEALS[0].0, 2)).is_some()
    })
    .await
}

/// Removes [`FRAIL`], and creates it again.
pub(super) async fn recreate(caller: &mut Caller) -> Result<(), Broken> {
    caller.tell("the source's topic is created again");
    let request = requests::delete_topic(FRAIL.0, 500);
    bring_about(caller, &request, |it| {
        it.image(Site::Old).is_some() && state(it, FRAIL).is_none()
    })
    .await?;
    create(caller, FRAIL).await
}

/// Denies everybody everything on [`FRAIL`], or ends that.
pub(super) async fn deny(caller: &mut Caller, is_denied: bool) -> Result<(), Broken> {
    caller.tell(format!("the source denies {FRAIL}: {is_denied}"));
    let (name, anybody) = (FRAIL.0.into(), StrBytes::from_static_str("User:*"));
    let acl = AclCreation::default()
        .with_resource_type(TOPIC)
        .with_resource_name(name)
        .with_principal(anybody)
        .with_host(StrBytes::from_static_str("*"))
        .with_operation(ALL)
        .with_permission_type(DENY);
    let filter = DeleteAclsFilter::default()
        .with_resource_type_filter(TOPIC)
        .with_resource_name_filter(None)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(ALL)
        .with_permission_type(DENY);
    let create = CreateAclsRequest::default().with_creations(vec![acl]);
    let delete = DeleteAclsRequest::default().with_filters(vec![filter]);
    let attempt = async |caller: &mut Caller| {
        let code = match is_denied {
            true => (caller.ask(Site::Old, &Target::Any, &create).await)
                .map(|it| it.results[0].error_code),
            false => (caller.ask(Site::Old, &Target::Any, &delete).await)
                .map(|it| it.filter_results[0].error_code),
        };
        unless(code == Some(0), || format!("{code:?}"))
    };
    caller.until("an ACL", attempt).await
}

/// Raises `delete.retention.ms` of [`KEYS`]. A copier asks for that if faults make a new copy take longer.
pub(super) async fn keep_tombstones(caller: &mut Caller) -> Result<(), Broken> {
    let configs = vec![("delete.retention.ms", "86400000".to_owned())];
    let request = requests::set_configs(TOPIC, vec![(KEYS.0.into(), configs)]);
    let attempt = async |caller: &mut Caller| {
        let answer = caller.ask(Site::Old, &Target::Any, &request).await;
        let code = answer.map(|it| it.responses[0].error_code);
        unless(code == Some(0), || format!("{code:?}"))
    };
    caller.until("a setting", attempt).await
}

/// Asks once to move the start of [`FRAIL`] close to its end. That may be inside a batch or a transaction.
pub(super) async fn delete_records(caller: &mut Caller) {
    let Ok(log) = read(caller, Site::Old, FRAIL).await else {
        return;
    };
    let offset = (log.extent.end - i64::from(caller.dice.small(0, 4))).max(0);
    caller.tell(format!("the source deletes the records before {offset}"));
    let below = caller.desk().ledger.deleted_below;
    caller.desk().ledger.deleted_below = below.max(offset);
    let request = requests::delete_records(FRAIL.named(), offset, 500);
    caller.ask(Site::Old, &FRAIL.leader(), &request).await;
}

/// Has the source elect until the leader epoch of a partition has risen by so much.
pub(super) async fn elect(caller: &mut Caller, part: Part, times: i32) -> Result<(), Broken> {
    let now = |desk: &mut Desk| state(desk, part).ok_or_else(|| format!("{part} is unknown"));
    let goal = caller.watch("elections", now).await?.leader_epoch.0 + times;
    loop {
        let known = caller.watch("elections", now).await?;
        if known.leader_epoch.0 >= goal {
            return Ok(());
        }
        let mut replicas = known.replicas.to_vec();
        replicas.sort_by_key(|it| Some(*it) == known.leader);
        let nodes = replicas.iter().map(|it| it.0).collect();
        let request = requests::reassign(part.named(), Some(nodes));
        caller.ask(Site::Old, &Target::Any, &request).await;
        ask_for_election(caller, part, PREFERRED).await;
        caller.pause(0, 15).await;
    }
}

/// The follower of [`FRAIL`] is away while its leader writes, and then leads in its place.
pub(super) async fn lose_records(caller: &mut Caller) -> Result<(), Broken> {
    let in_sync = |count: usize| {
        move |desk: &mut Desk| {
            let found = state(desk, FRAIL).filter(|it| it.isr.len() == count);
            let found = found.and_then(|it| Some((it.leader?, it.replicas)));
            found.ok_or_else(|| format!("the ISR has not {count} members"))
        }
    };
    let node = |id: NodeId| {
        (
            Site::Old,
            BrokerId::of_node(id.0).expect("ids count from 1"),
        )
    };
    let (leader, replicas) = caller.watch("two replicas", in_sync(2)).await?;
    let follower = replicas[usize::from(replicas[0] == leader)];
    caller.desk().hit(node(follower), FaultKind::Crash, 2_500);
    caller.pause(1_500, 2_400).await;
    caller.desk().hit(node(leader), FaultKind::Crash, 8_000);
    let leads = async |caller: &mut Caller| {
        ask_for_election(caller, FRAIL, UNCLEAN).await;
        let found = state(&caller.desk(), FRAIL);
        let leads = found
            .as_ref()
            .is_some_and(|it| it.leader.is_some_and(|it| it == follower));
        unless(
            leads || found.as_ref().is_some_and(|it| it.isr.len() == 2),
            || format!("{found:?}"),
        )
    };
    caller.pause(500, 1_000).await;
    caller.until("an unclean election", leads).await
}

/// The partitions whose leader epochs matter most: one with records, and those of the coordinators.
pub(super) const ELECTED: [(Part, i32); 3] = [
    (PLAIN[0], 110),
    (Part("__transaction_state", 0), 12),
    (DEALS[1], 5),
];

async fn ask_for_election(caller: &mut Caller, part: Part, kind: i8) {
    let wanted = TopicPartitions::default()
        .with_topic(part.named().name())
        .with_partitions(vec![part.1]);
    let request = ElectLeadersRequest::default()
        .with_election_type(kind)
        .with_topic_partitions(Some(vec![wanted]))
        .with_timeout_ms(500);
    caller.ask(Site::Old, &Target::Any, &request).await;
}

/// Sends a request to the source until its metadata shows the effect.
async fn bring_about<A: Api>(
    caller: &mut Caller,
    request: &A,
    is_done: impl Fn(&Desk) -> bool,
) -> Result<(), Broken> {
    let attempt = async |caller: &mut Caller| {
        if !is_done(&caller.desk()) {
            caller.ask(Site::Old, &Target::Any, request).await;
        }
        unless(is_done(&caller.desk()), || "it has no effect".to_owned())
    };
    caller.until(A::NAME, attempt).await
}

fn state(desk: &Desk, part: Part) -> Option<PartitionImage> {
    let topic = desk.image(Site::Old)?.topic_by_name(part.0)?;
    topic.partitions.get(usize::try_from(part.1).ok()?).cloned()
}

/// Kafka's numbers in an ACL.
const ALL: i8 = 2;
const DENY: i8 = 2;
/// Kinds of ElectLeaders.
const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;
