//! Whoever makes, changes and removes topics. One admin makes those of the run, and makes them again
//! where they are gone with their disk.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use chronik_model::{ErrorCode, Mono};
use chronik_protocol::ApiKey;
use chronik_protocol::messages::alter_configs_request::{AlterConfigsResource, AlterableConfig};
use chronik_protocol::messages::delete_topics_request::DeleteTopicState;
use chronik_protocol::messages::describe_configs_request::DescribeConfigsResource;
use chronik_protocol::messages::{
    AlterConfigsRequest, DeleteGroupsRequest, DescribeClusterRequest, DescribeConfigsRequest,
    DescribeLogDirsRequest, FindCoordinatorRequest, MetadataRequest, THROTTLE_TAG, uuid,
};

use super::api::Request;
use super::catalog::Partition;
use super::group::Member;
use super::requests::{self, LATEST, TOPIC};
use super::script::{Call, Client, Failure};
use super::topics::{Role, TopicPlan};
use crate::history::Fact;

#[derive(Debug, Default)]
struct Admin {
    /// Topics that are being made or removed.
    busy: RefCell<BTreeSet<&'static str>>,
    /// Topics that are not made again before this time.
    resting: RefCell<BTreeMap<&'static str, Mono>>,
    ends: RefCell<BTreeMap<Partition, i64>>,
}

pub(crate) async fn run(client: &mut Client) {
    let admin = Admin::default();
    client.take_turns(async |it| admin.turn(it).await).await;
}

impl Admin {
    async fn turn(&self, client: &mut Client) -> Option<()> {
        let missing = client.terms.topics.which(|it| {
            client.catalog().by_name(it.name, 0).is_none()
                && !self.busy.borrow().contains(it.name)
                && self.resting.borrow().get(it.name) <= Some(&client.now())
        });
        match client.dice.between(0, 19) {
            _ if !missing.is_empty() => self.create(client, &missing).await,
            0..=2 => self.delete(client).await,
            3..=5 => self.alter(client).await,
            6 => self.alter_all(client).await,
            7 => self.grow(client).await,
            8..=10 => self.ask_ends(client).await,
            11..=14 => self.delete_records(client).await,
            15..=18 if client.terms.brokers > REPLICAS => self.reassign(client).await,
            _ => look(client).await,
        }
    }

    /// One of the existing topics of which this is true, with its partitions.
    fn draw(
        &self,
        client: &mut Client,
        is: fn(&TopicPlan) -> bool,
    ) -> Option<(TopicPlan, Vec<Partition>)> {
        let mut names = client.terms.topics.which(is);
        names.retain(|it| client.catalog().by_name(it, 0).is_some());
        names.retain(|it| !self.busy.borrow().contains(it));
        let name = *names.get(client.dice.index(names.len()))?;
        let partitions = client.catalog().partitions(&[name]);
        Some((client.terms.topics.get(name)?.clone(), partitions))
    }

    async fn create(&self, client: &mut Client, names: &[&'static str]) -> Option<()> {
        let replicas = if client.is_cluster() { -1 } else { 1 };
        let plans = names.iter().filter_map(|it| client.terms.topics.get(it));
        let topics = plans.map(|it| {
            let topic = requests::new_topic(it.name, it.partitions, &it.configs);
            topic.with_replication_factor(it.replicas.unwrap_or(replicas))
        });
        let request = requests::create_topics(topics.collect(), TIMEOUT_MS);
        self.busy.borrow_mut().extend(names);
        let answer = client.ask(&change(client), &request).await;
        self.busy.borrow_mut().retain(|it| !names.contains(it));
        client.refresh_soon();
        answer.ok().map(drop)
    }

    async fn delete(&self, client: &mut Client) -> Option<()> {
        let first = self.draw(client, |it| it.role == Role::Fleeting)?.1[0];
        let mut call = client.here().tolerating(&GONE).retriable(&UNDECIDED);
        let mut request = requests::delete_topic(first.topic, TIMEOUT_MS);
        // A broker of a cluster may have named an earlier topic of that name.
        let is_old = client.version(ApiKey::DeleteTopics) < FIRST_BY_ID;
        let by_name = is_old && !client.is_cluster() && client.dice.chance(20);
        if !by_name {
            let topic = DeleteTopicState::default().with_name(None);
            request.topics = vec![topic.with_topic_id(uuid(first.id))];
            call = call.version(FIRST_BY_ID);
        }
        self.busy.borrow_mut().insert(first.topic);
        client.note(Fact::Deleting(first.id));
        let answer = client.ask(&call, &request).await;
        self.busy.borrow_mut().remove(first.topic);
        let mut resting = self.resting.borrow_mut();
        if answer.is_err() {
            // The request may still arrive, and would remove the next topic of that name.
            resting.extend(by_name.then_some((first.topic, Mono::MAX)));
            client.refresh_soon();
            return None;
        }
        client.note(Fact::Deleted(first.id));
        if client.catalog().is_current(first) {
            client.catalog().forget(first.topic);
        }
        let until = resting.entry(first.topic).or_default();
        *until = client.later(0, 1_500).max(*until);
        Some(())
    }

    /// Changes one setting, and leaves the others.
    async fn alter(&self, client: &mut Client) -> Option<()> {
        let (plan, _) = self.draw(client, |it| it.role == Role::Lasting)?;
        let dice = &mut client.dice;
        let (key, values): (_, &[&str]) = match dice.between(0, 3) {
            _ if plan.switches && dice.chance(70) => ("flush.messages", &["1", "1", "2", "50"]),
            0 => ("segment.bytes", &["1024", "4096", "1048576"]),
            1 => ("segment.ms", &["200", "2000", "604800000"]),
            2 => ("index.interval.bytes", &["0", "100", "4096"]),
            _ => ("compression.type", &["producer", "lz4", "zstd"]),
        };
        let configs = vec![(key, dice.pick(values).to_owned())];
        let request = requests::set_configs(TOPIC, vec![(plan.name.into(), configs)]);
        client.ask(&change(client), &request).await.ok().map(drop)
    }

    /// Sets what the topic was made with, and forgets every other setting.
    async fn alter_all(&self, client: &mut Client) -> Option<()> {
        let (plan, _) = self.draw(client, |it| it.role == Role::Lasting && !it.is_retiered)?;
        let configs = plan.configs.into_iter().map(|(key, value)| {
            let config = AlterableConfig::default().with_name(key.into());
            config.with_value(Some(value.into()))
        });
        let resource = AlterConfigsResource::default()
            .with_resource_type(TOPIC)
            .with_configs(configs.collect())
            .with_resource_name(plan.name.into());
        let request = AlterConfigsRequest::default().with_resources(vec![resource]);
        client.ask(&change(client), &request).await.ok().map(drop)
    }

    async fn grow(&self, client: &mut Client) -> Option<()> {
        let last = self.draw(client, |it| it.grows)?.1.pop()?;
        let count = Some(last.index + 2).filter(|it| *it <= MOST_PARTITIONS)?;
        let request = requests::grow(last.topic, count, TIMEOUT_MS);
        let answer = client.ask(&change(client), &request).await;
        client.refresh_soon();
        answer.ok().map(drop)
    }

    async fn ask_ends(&self, client: &mut Client) -> Option<()> {
        let (partitions, here) = (self.draw(client, |it| it.cut)?.1, client.here());
        let ends = client.list_offsets(&here, &partitions, LATEST).await?;
        self.ends.borrow_mut().extend(ends);
        Some(())
    }

    async fn delete_records(&self, client: &mut Client) -> Option<()> {
        let mut ends = Vec::from_iter(self.ends.borrow().clone());
        ends.retain(|(it, _)| client.catalog().is_current(*it));
        let (partition, end) = *ends.get(client.dice.index(ends.len()))?;
        let (place, before) = (partition.place(), client.dice.up_to(end));
        client.note(Fact::DeletingRecords { place, before });
        let refusals = [ErrorCode::OffsetOutOfRange, ErrorCode::NotEnoughReplicas];
        let call = change(client).refusals(&refusals);
        let request = requests::delete_records(partition, before, TIMEOUT_MS);
        let answer = client.ask(&call, &request).await;
        if answer == Err(Failure::Refused(ErrorCode::OffsetOutOfRange)) {
            // The log has lost its end, as it may where it was not synced.
            self.ends.borrow_mut().remove(&partition);
        }
        let log_start = answer.ok()?.topics.pop()?.partitions.pop()?.low_watermark;
        client.note(Fact::DeletedRecords {
            place,
            asked: client.asked,
            log_start,
        });
        Some(())
    }

    /// Sends one partition to other brokers, or cancels its move. A move may be under way already.
    async fn reassign(&self, client: &mut Client) -> Option<()> {
        let (_, partitions) = self.draw(client, |_| true)?;
        let nodes = client.dice.chance(80).then(|| draw_replicas(client));
        let mut request = requests::reassign(client.dice.pick(&partitions), nodes);
        let throttle = client.dice.pick(&[100_000, 1_000_000, u64::MAX]);
        let throttle = throttle.to_be_bytes().to_vec().into();
        request.unknown_tagged_fields.insert(THROTTLE_TAG, throttle);
        // The first is for a broker that has not registered yet, or a cancellation that would lose records. The last is for a
        // full disk.
        let call = change(client).refusals(&[
            ErrorCode::InvalidReplicaAssignment,
            ErrorCode::NoReassignmentInProgress,
            ErrorCode::KafkaStorageError,
        ]);
        client.ask(&call, &request).await.ok().map(drop)
    }
}

/// The ids of [`REPLICAS`] nodes. The replication factor stays, as the faults of a run are drawn for it.
pub(super) fn draw_replicas(client: &mut Client) -> Vec<i32> {
    let mut nodes: Vec<i32> = (1..=i32::from(client.terms.brokers)).collect();
    let drawn = (0..REPLICAS).map(|_| nodes.swap_remove(client.dice.index(nodes.len())));
    drawn.collect()
}

fn change(client: &Client) -> Call {
    client.here().refusals(&OUT_OF_DATE).retriable(&UNDECIDED)
}

/// Asks a question, or does something to a group that nobody else uses. The answer has to be readable.
async fn look(client: &mut Client) -> Option<()> {
    async fn ask(client: &mut Client, request: impl Request) -> Option<()> {
        client.exchange(&client.here(), &request).await.map(drop)
    }
    let first = Partition::named(client.dice.pick(&client.terms.topics.which(|_| true)), 0);
    let idle = Member::outside(client.dice.pick(&["idle-1", "idle-2", "idle-3"]).into());
    match client.dice.between(0, 9) {
        0 => {
            let version = client.version(ApiKey::Metadata);
            // An empty list asks for everything in v0, and null does since.
            let request = MetadataRequest::default().with_topics((version == 0).then(Vec::new));
            ask(client, request.with_allow_auto_topic_creation(version < 4)).await
        }
        1 => {
            let resource = DescribeConfigsResource::default()
                .with_resource_type(TOPIC)
                .with_resource_name(first.topic.into())
                .with_configuration_keys(None);
            let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
            ask(client, request).await
        }
        2 => ask(client, DescribeClusterRequest::default()).await,
        3 => ask(client, DescribeLogDirsRequest::default().with_topics(None)).await,
        4 => ask(client, requests::describe_producers(first)).await,
        5 => {
            let request =
                FindCoordinatorRequest::default().with_coordinator_keys(vec![idle.group.0]);
            let call = client.here().versions(4, 6);
            client.exchange(&call, &request).await.map(drop)
        }
        6 | 7 => ask(client, idle.commit(&[(first, 1)])).await,
        8 => ask(client, idle.delete_offset(first)).await,
        _ => {
            let request = DeleteGroupsRequest::default().with_groups_names(vec![idle.group]);
            ask(client, request).await
        }
    }
}

/// Replicas of each partition in a cluster that has more brokers than that.
pub(super) const REPLICAS: u16 = 3;
/// A version of DeleteTopics.
const FIRST_BY_ID: i16 = 6;
const MOST_PARTITIONS: i32 = 6;
const TIMEOUT_MS: i32 = 30_000;
const GONE: [ErrorCode; 2] = [
    ErrorCode::UnknownTopicOrPartition,
    ErrorCode::UnknownTopicId,
];
/// Nobody knows whether it has happened.
const UNDECIDED: [ErrorCode; 4] = [
    ErrorCode::UnknownServerError,
    ErrorCode::RequestTimedOut,
    ErrorCode::NotController,
    ErrorCode::KafkaStorageError,
];
/// What an answer may be after an earlier attempt, or while metadata spreads.
const OUT_OF_DATE: [ErrorCode; 5] = [
    ErrorCode::UnknownTopicOrPartition,
    ErrorCode::LeaderNotAvailable,
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::TopicAlreadyExists,
    ErrorCode::InvalidPartitions,
];
