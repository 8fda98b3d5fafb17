//! Questions about many groups in one request to their coordinator. Nothing is retried, and what is refused is left out.

use std::collections::{BTreeMap, BTreeSet};

use chronik_client::Client;
use chronik_client_core::calls::{self, CommittedOffset, wire_group};
use chronik_model::{IntoBTree, NodeId};
use chronik_protocol::messages::{ConsumerGroupDescribeRequest, DescribeGroupsRequest};

use super::describe::{of_classic, of_consumer};
use super::{Group, ListedGroup, streams};
use crate::AT_ONCE;
use crate::brokers::Brokers;

/// Only the offsets of so many groups are in memory at once.
const GROUPS_PER_REQUEST: usize = 100;

/// A coordinator, and ids of its groups.
pub(super) struct Batch(pub(super) NodeId, pub(super) Vec<String>);

impl Batch {
    pub(super) fn of(listed: &[ListedGroup]) -> Self {
        let ids = listed.iter().map(|it| it.group.clone());
        Self(listed[0].coordinator, ids.collect())
    }
}

/// Sorts groups into those that can share a request.
pub(super) fn of(groups: &mut [ListedGroup]) -> impl Iterator<Item = &[ListedGroup]> {
    groups.sort_by(|a, b| key(a).cmp(&key(b)));
    let alike = groups.chunk_by(|a, b| key(a) == key(b));
    alike.flat_map(|it| it.chunks(GROUPS_PER_REQUEST))
}

fn key(group: &ListedGroup) -> (NodeId, Option<&str>) {
    (group.coordinator, group.r#type.as_deref())
}

/// Sorts named groups, whose types are not known. A single one is left out, as it gains nothing.
pub(super) fn named(client: &mut Client, names: &[String]) -> Vec<Batch> {
    let names: BTreeSet<_> = names.iter().into_btree();
    if names.len() < 2 {
        return Vec::new();
    }
    let mut by_node: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for some in Vec::from_iter(names).chunks(AT_ONCE) {
        let found = client.ask_any(&calls::find_coordinators(some));
        for (group, node) in found.unwrap_or_default() {
            by_node.entry(node).or_default().push(group);
        }
    }
    let batches = by_node.iter().flat_map(|(node, ids)| {
        (ids.chunks(GROUPS_PER_REQUEST)).map(|ids| Batch(*node, ids.to_vec()))
    });
    batches.collect()
}

/// What the groups of a batch have committed.
pub(super) fn offsets(
    client: &mut Client,
    brokers: &mut Brokers,
    Batch(node, ids): &Batch,
) -> BTreeMap<String, Vec<CommittedOffset>> {
    let node = *node;
    let calls = brokers.ask(node, |broker| {
        client.by_versions(&broker, |it| calls::fetch_offsets_of_groups(it, ids, false))
    });
    let answers = (calls.iter().flatten()).filter_map(|it| brokers.call(client, node, it));
    let told =
        |(group, offsets): (_, calls::GroupOffsets)| Some((group, offsets.committed().ok()?));
    answers.flatten().filter_map(told).into_btree()
}

/// The classic and consumer groups of a batch, with their members.
pub(super) fn find(client: &mut Client, brokers: &mut Brokers, batch: &Batch) -> Vec<Group> {
    let mut found = members(client, brokers, None, batch).unwrap_or_default();
    let is_other = |id: &&String| !found.iter().any(|it| it.group == **id);
    let others = Batch(batch.0, batch.1.iter().filter(is_other).cloned().collect());
    found.extend(members(client, brokers, Some("consumer"), &others).unwrap_or_default());
    found
}

/// The groups of a batch that have this type, with their members. `None` if the coordinator does not answer.
pub(super) fn members(
    client: &mut Client,
    brokers: &mut Brokers,
    r#type: Option<&str>,
    Batch(node, ids): &Batch,
) -> Option<Vec<Group>> {
    let (node, on_wire) = (*node, Vec::from_iter(ids.iter().map(|it| wire_group(it))));
    Some(match r#type {
        _ if ids.is_empty() => Vec::new(),
        Some("classic") | None => {
            let request = DescribeGroupsRequest::default().with_groups(on_wire);
            let told = brokers.call(client, node, &request)?.groups;
            let told = (told.iter()).filter(|it| it.error_code == 0 && &*it.group_state != "Dead");
            Vec::from_iter(told.map(|it| of_classic(&it.group_id, it)))
        }
        Some("consumer") => {
            let request = ConsumerGroupDescribeRequest::default().with_group_ids(on_wire);
            let told = brokers.call(client, node, &request)?.groups;
            let told = told.iter().filter(|it| it.error_code == 0);
            Vec::from_iter(told.map(|it| of_consumer(&it.group_id, it)))
        }
        Some(Group::STREAMS) => {
            let mut all = Vec::new();
            for id in ids {
                all.extend(brokers.ask(node, |_| streams::ask(client, id))?);
            }
            all
        }
        Some(_) => Vec::new(),
    })
}
