//! What members of classic groups tell each other through the coordinator, and how their leader
//! shares the partitions out.

use std::collections::BTreeMap;

use bytes::Bytes;
use chronik_protocol::messages::consumer_protocol_assignment::TopicPartition as Assigned;
use chronik_protocol::messages::consumer_protocol_subscription::TopicPartition as Owned;
use chronik_protocol::messages::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, Decodable, Encodable,
    JoinGroupResponse, StrBytes, encode_body,
};

use crate::client::catalog::{Catalog, Partition};
use crate::client::requests::indexes_by_topic;
use crate::history::Place;

/// What a member wants. From version 2 on it also says what it has, at which generation.
pub(crate) fn subscription(
    version: i16,
    topics: &[&'static str],
    owned: &[Partition],
    generation: i32,
) -> Bytes {
    let owned = indexes_by_topic(owned, |it, indexes| {
        let topic = Owned::default().with_topic(it.name());
        topic.with_partitions(indexes)
    });
    let message = ConsumerProtocolSubscription::default()
        .with_topics(topics.iter().copied().map(StrBytes::from).collect())
        .with_owned_partitions(owned)
        .with_generation_id(generation);
    write(&message, version)
}

/// The partitions of one member.
pub(crate) fn assignment(partitions: &[Partition]) -> Bytes {
    let topics = indexes_by_topic(partitions, |it, indexes| {
        let topic = Assigned::default().with_topic(it.name());
        topic.with_partitions(indexes)
    });
    let message = ConsumerProtocolAssignment::default().with_assigned_partitions(topics);
    write(&message, 0)
}

/// Reads [`assignment`]; none where a partition is not known.
pub(super) fn read_assignment(bytes: &Bytes, catalog: &Catalog) -> Option<Vec<Place>> {
    let mut places = Vec::new();
    if !bytes.is_empty() {
        for topic in read::<ConsumerProtocolAssignment>(bytes)?.assigned_partitions {
            for index in topic.partitions {
                places.push(catalog.by_name(&topic.topic, index)?.place());
            }
        }
    }
    Some(places)
}

/// The assignment for each member id. Members keep what they have, and what one has to give up first is nobody's for now.
/// Partitions that nobody has move on with each generation.
pub(super) fn share(
    joined: &JoinGroupResponse,
    partitions: &[Partition],
) -> Vec<(StrBytes, Bytes)> {
    let count = joined.members.len();
    let (mut shares, mut free) = (vec![Vec::new(); count], Vec::new());
    let (owners, most) = (owners(joined), partitions.len().div_ceil(count.max(1)));
    for it in partitions {
        match owners.get(&(it.topic.into(), it.index)) {
            Some(&(_, owner)) if shares[owner].len() < most => shares[owner].push(*it),
            Some(_) => {}
            None => free.push(*it),
        }
    }
    let first = joined.generation_id.unsigned_abs() as usize;
    for partition in free {
        let members = (first..first + count).map(|it| it % count);
        if let Some(member) = members.min_by_key(|it| shares[*it].len()) {
            shares[member].push(partition);
            shares[member].sort_unstable();
        }
    }
    let ids = joined.members.iter().map(|it| it.member_id.clone());
    ids.zip(shares.iter().map(|it| assignment(it))).collect()
}

/// By topic and index: the latest generation in which a member says that it has the partition, and that member's place in the list.
fn owners(joined: &JoinGroupResponse) -> BTreeMap<(StrBytes, i32), (i32, usize)> {
    let mut owners = BTreeMap::new();
    for (member, it) in joined.members.iter().enumerate() {
        let said: ConsumerProtocolSubscription = read(&it.metadata).unwrap_or_default();
        let claim = (said.generation_id, member);
        for owned in said.owned_partitions {
            for index in owned.partitions {
                let best = owners
                    .entry((owned.topic.0.clone(), index))
                    .or_insert(claim);
                *best = claim.max(*best);
            }
        }
    }
    owners
}

fn write(message: &impl Encodable, version: i16) -> Bytes {
    let body = encode_body(version, message).expect("its fields are those of this version");
    [&version.to_be_bytes()[..], &body].concat().into()
}

fn read<T: Decodable>(bytes: &Bytes) -> Option<T> {
    let version = i16::from_be_bytes(*bytes.first_chunk()?);
    T::decode(&mut bytes.slice(size_of::<i16>()..), version).ok()
}
