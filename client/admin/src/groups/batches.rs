//! Questions about many groups in one request to their coordinator. Nothing is retried, and what is refused is left out.

use std::collections::BTreeMap;

use chronik_client::Client;
use chronik_client_core::calls::{self, CommittedOffset, wire_group};
use chronik_model::{IntoBTree, NodeId};
use chronik_protocol::messages::{ConsumerGroupDescribeRequest, DescribeGroupsRequest};

use super::describe::{of_classic, of_consumer};
use super::{Group, ListedGroup, streams};
use crate::brokers::Brokers;

/// Only the offsets of so many groups are in memory at once.
const GROUPS_PER_REQUEST: usize = 100;

/// Sorts groups into those that can share a request.
pub(super) fn of(groups: &mut [ListedGroup]) -> impl Iterator<Item = &[ListedGroup]> {
    groups.sort_by(|a, b| key(a).cmp(&key(b)));
    let alike = groups.chunk_by(|a, b| key(a) == key(b));
    alike.flat_map(|it| it.chunks(GROUPS_PER_REQUEST))
}

fn key(group: &ListedGroup) -> (NodeId, Option<&str>) {
    (group.coordinator, group.r#type.as_deref())
}

/// What the groups of a batch have committed.
pub(super) fn offsets(
    client: &mut Client,
    brokers: &mut Brokers,
    batch: &[ListedGroup],
) -> BTreeMap<String, Vec<CommittedOffset>> {
    let (node, ids) = (
        batch[0].coordinator,
        Vec::from_iter(batch.iter().map(|it| it.group.clone())),
    );
    let calls = brokers.ask(node, |broker| {
        client.by_versions(&broker, |it| {
            calls::fetch_offsets_of_groups(it, &ids, false)
        })
    });
    let answers = (calls.iter().flatten()).filter_map(|it| brokers.call(client, node, it));
    let told =
        |(group, offsets): (_, calls::GroupOffsets)| Some((group, offsets.committed().ok()?));
    answers.flatten().filter_map(told).into_btree()
}

/// These groups of one type and coordinator, with their members. `None` if that does not answer.
pub(super) fn members(
    client: &mut Client,
    brokers: &mut Brokers,
    groups: &[&ListedGroup],
) -> Option<Vec<Group>> {
    let ids = Vec::from_iter(groups.iter().map(|it| wire_group(&it.group)));
    Some(match groups.first().map(|it| key(it)) {
        Some((node, Some("classic") | None)) => {
            let request = DescribeGroupsRequest::default().with_groups(ids);
            let told = brokers.call(client, node, &request)?.groups;
            let told = (told.iter()).filter(|it| it.error_code == 0 && &*it.group_state != "Dead");
            Vec::from_iter(told.map(|it| of_classic(&it.group_id, it)))
        }
        Some((node, Some("consumer"))) => {
            let request = ConsumerGroupDescribeRequest::default().with_group_ids(ids);
            let told = brokers.call(client, node, &request)?.groups;
            let told = told.iter().filter(|it| it.error_code == 0);
            Vec::from_iter(told.map(|it| of_consumer(&it.group_id, it)))
        }
        Some((node, Some(Group::STREAMS))) => {
            let mut all = Vec::new();
            for it in groups {
                all.extend(brokers.ask(node, |_| streams::ask(client, &it.group))?);
            }
            all
        }
        Some((_, Some(_))) | None => Vec::new(),
    })
}
