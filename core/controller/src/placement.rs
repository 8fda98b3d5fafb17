//! Which brokers get the replicas of new partitions.

use std::collections::{BTreeMap, BTreeSet};

use chronik_model::rng::Rng;
use chronik_model::{ErrorCode, IntoBTree, LeaderEpoch, NodeId, PartitionIndex, TopicId, mutant};
use chronik_planner::{is_fuller, may_fill};

use crate::controller::Context;
use crate::image::{BrokerImage, MetadataImage, PartitionImage};
use crate::record::{MetadataRecord, PartitionRecord};
use crate::request::RequestError;

/// Chooses replicas for `partitions` new partitions. Leaders go round robin over the brokers from
/// a random start; followers follow at a distance that grows with each round, so that the load of
/// a failed leader spreads. A rack gets a second replica only when all racks have one. Within that rule, a disk that fills
/// comes after those with more room. Demoted brokers get replicas
/// only if there are too few others, fenced ones only if those are too few as well, and cordoned ones get none.
pub(crate) fn place(
    context: &Context<'_>,
    rng: &mut Rng,
    partitions: i32,
    replication_factor: i16,
) -> Result<Vec<Vec<NodeId>>, RequestError> {
    let (image, replicas) = (
        context.image,
        usize::try_from(replication_factor).unwrap_or(0),
    );
    let needs_fenced = open_brokers(image).filter(|it| it.is_live()).count() < replicas
        && !mutant!(FencedBrokersNotPlaced);
    let is_fit = |it: &&BrokerImage| it.is_live() && image.demotion(it.node_id).is_none();
    let needs_demoted = open_brokers(image).filter(is_fit).count() < replicas;
    let is_taken =
        |it: &&BrokerImage| is_fit(it) || (it.is_live() && needs_demoted) || needs_fenced;
    let brokers = alternate_racks(open_brokers(image).filter(is_taken));
    if replicas > brokers.len() {
        let cordoned = match image.brokers().count() - brokers.len() {
            0 => String::new(),
            count => format!(", beside {count} cordoned (see: cluster uncordon)"),
        };
        let message = format!(
            "replication factor {replication_factor} is larger than the number of live brokers: {}{cordoned}",
            brokers.len()
        );
        return Err(RequestError::new(
            ErrorCode::InvalidReplicationFactor,
            message,
        ));
    }
    let count = usize::try_from(partitions).unwrap_or(0);
    let random = |rng: &mut Rng| {
        usize::try_from(rng.below(u64::try_from(brokers.len()).unwrap_or(1))).unwrap_or(0)
    };
    let (start, shift) = (random(rng), random(rng));
    let fullness = fullness(context, &brokers);
    Ok((0..count)
        .map(|partition| {
            let distance = shift + partition / brokers.len().max(1);
            let order = round_robin(&brokers, start + partition, distance);
            spread(image, &order, &fullness, replicas)
        })
        .collect())
}

/// The registered brokers that are not cordoned.
pub(crate) fn open_brokers(image: &MetadataImage) -> impl Iterator<Item = &BrokerImage> {
    let brokers = image.brokers().map(AsRef::as_ref);
    brokers.filter(|broker| !image.is_cordoned(broker.node_id))
}

/// How many of `replicas` share the broker's rack. Brokers without a rack count as one rack, as in Kafka.
fn in_rack(image: &MetadataImage, replicas: &[NodeId], broker: &BrokerImage) -> usize {
    let others = replicas.iter().filter_map(|node| image.broker(*node));
    others.filter(|other| other.rack == broker.rack).count()
}

/// The brokers whose disks fill, each with the number of those that have clearly more room.
fn fullness(context: &Context<'_>, brokers: &[&BrokerImage]) -> BTreeMap<NodeId, usize> {
    let disk = |id| Some((id, context.failover?.disk(context.image, id)?));
    let disks = Vec::from_iter(brokers.iter().filter_map(|it| disk(it.node_id)));
    let lower = |own| disks.iter().filter(|it| is_fuller(own, it.1)).count();
    let filling = disks.iter().filter(|it| may_fill(it.1));
    filling.map(|(id, own)| (*id, lower(*own))).into_btree()
}

/// The first broker of each rack, then the second of each, and so on.
fn alternate_racks<'a>(brokers: impl Iterator<Item = &'a BrokerImage>) -> Vec<&'a BrokerImage> {
    let mut seen = BTreeMap::new();
    let mut ordered = BTreeMap::new();
    for broker in brokers {
        let rank: &mut usize = seen.entry(&broker.rack).or_default();
        *rank += 1;
        ordered.insert((*rank, &broker.rack), broker);
    }
    ordered.into_values().collect()
}

/// All brokers: that of this turn, followed by those that come `shift` brokers later.
fn round_robin<'a>(brokers: &[&'a BrokerImage], turn: usize, shift: usize) -> Vec<&'a BrokerImage> {
    let mut order = brokers.to_vec();
    order.rotate_left(turn % brokers.len().max(1));
    if let Some((_, followers)) = order.split_first_mut() {
        followers.rotate_left(shift % followers.len().max(1));
    }
    order
}

/// Takes `count` brokers in their order, each from a rack that has the fewest so far, and there of the least [`fullness`].
/// The first of the order leads if it is among them: that takes no more of its disk.
fn spread(
    image: &MetadataImage,
    order: &[&BrokerImage],
    fullness: &BTreeMap<NodeId, usize>,
    count: usize,
) -> Vec<NodeId> {
    let fullness = |it: &BrokerImage| fullness.get(&it.node_id).copied().unwrap_or(0);
    let mut replicas = Vec::with_capacity(count);
    for _ in 0..count {
        let free = order.iter().filter(|it| !replicas.contains(&it.node_id));
        let next = free.min_by_key(|it| (in_rack(image, &replicas, it), fullness(it)));
        replicas.push(next.expect("there are as many brokers as replicas").node_id);
    }
    if let Some(turn) = replicas
        .iter()
        .position(|id| order.first().is_some_and(|it| it.node_id == *id))
    {
        replicas.swap(0, turn);
    }
    replicas
}

/// Checks replicas that a client chose for one new partition.
pub(crate) fn check_assignment(
    image: &MetadataImage,
    partition: PartitionIndex,
    replicas: &[NodeId],
    replication_factor: usize,
) -> Result<(), RequestError> {
    let count = replicas.len();
    let checked = if count > 0 && count != replication_factor {
        Err(format!(
            "{count} replicas, but other partitions have {replication_factor}"
        ))
    } else {
        let is_live = |node: &NodeId| image.broker(*node).is_some_and(|it| it.is_live());
        check_replicas(image, replicas, &[]).and_then(|()| {
            let has_leader = replicas.iter().any(is_live).then_some(());
            has_leader.ok_or_else(|| "all of its brokers are away; name one that runs".into())
        })
    };
    checked.map_err(|what| {
        let message = format!("partition {}: {what}", partition.0);
        RequestError::new(ErrorCode::InvalidReplicaAssignment, message)
    })
}

/// Says what is wrong with `replicas`, for a partition that has the `current` ones.
pub(crate) fn check_replicas(
    image: &MetadataImage,
    replicas: &[NodeId],
    current: &[NodeId],
) -> Result<(), String> {
    if replicas.is_empty() {
        return Err("the list of replicas is empty".into());
    }
    if replicas.iter().into_btree::<BTreeSet<_>>().len() != replicas.len() {
        return Err("a broker is named twice".into());
    }
    for node in replicas.iter().filter(|node| !current.contains(node)) {
        if image.broker(*node).is_none() {
            return Err(format!("broker {} is not registered", node.0));
        }
        if image.is_cordoned(*node) {
            return Err(format!(
                "broker {} is cordoned, and takes no new replicas",
                node.0
            ));
        }
    }
    Ok(())
}

/// The records of new partitions, from index `first` on, led by their first live replica. Fenced replicas miss nothing of
/// an empty log, so they begin in the ELR if the ISR is too small for `wanted_isr`, the topic's `min.insync.replicas` (rule E1).
///
/// Their leader epoch is above that of any earlier topic of that name (rule M8). The term covers topics that were deleted
/// before snapshots kept their epoch.
pub(crate) fn partition_records(
    image: &MetadataImage,
    topic_id: TopicId,
    first: i32,
    assignments: Vec<Vec<NodeId>>,
    is_short: bool,
    wanted_isr: usize,
) -> impl ExactSizeIterator<Item = MetadataRecord> {
    let term = LeaderEpoch(i32::try_from(image.term()).unwrap_or(i32::MAX));
    let epoch = term.max(LeaderEpoch(image.retired_epoch.0.saturating_add(1)));
    let record = move |(partition, replicas)| {
        let mut state = PartitionImage::new(replicas, epoch);
        state.is_short = is_short;
        let min_isr = state.min_isr(wanted_isr);
        state.set_isr(min_isr, |node| image.live_epoch(node).is_some());
        state.leader = state.isr.first().copied();
        image.apply_demotions(&mut state, min_isr, LeaderEpoch::NONE);
        debug_assert_eq!(state.broken_rule(), None, "{state:?}");
        MetadataRecord::PartitionCreated(PartitionRecord {
            topic_id,
            partition,
            state,
        })
    };
    let indexes = (first..i32::MAX).map(PartitionIndex);
    indexes.zip(assignments).map(record)
}
