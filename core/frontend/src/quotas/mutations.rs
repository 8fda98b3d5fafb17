//! `controller_mutation_rate` (KIP-599): partitions that a client creates or deletes.
//!
//! A topic is counted before the controller is asked, so that requests on several connections can not all slip through. What
//! the controller refuses is taken back. A topic passes whatever its size while the account has no debt. After that, versions
//! that know THROTTLING_QUOTA_EXCEEDED get it; older ones are served and then wait.

use std::collections::BTreeMap;
use std::time::Duration;

use chronik_controller::{
    ControllerReply, ControllerRequest, MAX_PARTITIONS_PER_TOPIC, MetadataImage, NewPartitions,
    NewTopic, RequestError, TopicRef,
};
use chronik_messages::ClusterView;
use chronik_messages::error_code::refusal;
use chronik_model::{ErrorCode, Now};
use chronik_protocol::ApiKey;
use chronik_security::quotas::Key;

use super::{Tally, Throttles};
use crate::Connection;

const KEY: Key = Key::ControllerMutationRate;

/// The topics of one request.
#[derive(Debug)]
pub(super) struct Mutations {
    api: (ApiKey, i16),
    /// The version knows the error.
    is_strict: bool,
    /// With their partitions.
    counted: BTreeMap<TopicRef, u32>,
    /// The controller does not hear of these.
    refused: Vec<TopicRef>,
}

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "nothing else creates or deletes partitions for a client"
)]
impl Throttles {
    /// Counts the topics of the request with this number, and takes out those that are above the quota.
    #[cold]
    pub(crate) fn count_mutations(
        &mut self,
        now: Now,
        view: &ClusterView,
        connection: &mut Connection,
        number: u64,
        request: &mut ControllerRequest,
    ) {
        let meter = connection.meter.as_ref();
        let (api, is_strict) = match meter.and_then(|it| it.api_of(number)) {
            Some(api @ (ApiKey::CreateTopics, version)) => (api, version >= 6),
            Some(api @ (ApiKey::DeleteTopics, version)) => (api, version >= 5),
            Some(api @ (ApiKey::CreatePartitions, version)) => (api, version >= 3),
            Some(api @ (ApiKey::Metadata | ApiKey::StreamsGroupHeartbeat, _)) => (api, false),
            _ => return,
        };
        let (image, default) = (&*view.image, view.broker.num_partitions);
        let mutations = self.tally(now, connection, KEY, |tally| {
            let mut all = Mutations {
                api,
                is_strict,
                counted: BTreeMap::new(),
                refused: Vec::new(),
            };
            match request {
                ControllerRequest::CreateTopics(create) if !create.validate_only => {
                    all.admit(tally, &mut create.topics, |it| created(image, it, default));
                }
                ControllerRequest::CreatePartitions(grow) if !grow.validate_only => {
                    all.admit(tally, &mut grow.topics, |it| added(image, it));
                }
                ControllerRequest::DeleteTopics(delete) => {
                    all.admit(tally, &mut delete.topics, |it| deleted(image, it));
                }
                _ => {}
            }
            all
        });
        connection.meter.as_mut().expect("it is counted").mutations = mutations;
    }

    /// Takes back what the controller has not done, and adds the topics that it has not heard of to its reply.
    pub(crate) fn settle_mutations(
        &mut self,
        now: Now,
        connection: &mut Connection,
        number: u64,
        reply: &mut ControllerReply,
    ) {
        let meter = connection.meter.as_mut();
        let Some(mut all) = meter.and_then(|meter| meter.mutations.take()) else {
            return;
        };
        let waits = !all.refused.is_empty() || (!all.is_strict && !all.counted.is_empty());
        let by_name = |name: &String| TopicRef::Name(name.clone());
        let name = |topic| match topic {
            TopicRef::Name(name) => name,
            TopicRef::Id(_) => panic!("these requests name their topics"),
        };
        let mut take_back = |all: &Mutations| {
            let delay = self.tally(now, connection, KEY, |tally| {
                tally.add(-all.counted.values().copied().map(f64::from).sum::<f64>());
                waits.then(|| tally.impose(0.0))
            });
            delay.flatten().unwrap_or_default()
        };
        let delay = match reply {
            ControllerReply::CreateTopics(results) => all.settle(results, by_name, name, take_back),
            ControllerReply::CreatePartitions(results) => {
                all.settle(results, by_name, name, take_back)
            }
            ControllerReply::DeleteTopics(results) => {
                all.settle(results, Clone::clone, |it| it, take_back)
            }
            _ => take_back(&all),
        };
        self.throttle(now, connection, number, all.api, delay);
    }
}

impl Mutations {
    fn admit<T>(
        &mut self,
        tally: &mut Tally<'_>,
        topics: &mut Vec<T>,
        size: impl Fn(&T) -> (TopicRef, usize),
    ) {
        let mut mentions: BTreeMap<TopicRef, usize> = BTreeMap::new();
        for topic in &*topics {
            *mentions.entry(size(topic).0).or_default() += 1;
        }
        topics.retain(|topic| {
            let (name, partitions) = size(topic);
            let partitions = u32::try_from(partitions).unwrap_or(u32::MAX);
            let most = u32::try_from(MAX_PARTITIONS_PER_TOPIC).unwrap_or(u32::MAX);
            if !(1..=most).contains(&partitions) || mentions[&name] > 1 {
                // The controller says what is wrong with it.
                return true;
            }
            if self.is_strict && !tally.delay(0.0).is_zero() {
                self.refused.push(name);
                return false;
            }
            tally.add(partitions.into());
            self.counted.insert(name, partitions);
            true
        });
    }

    /// Leaves in `counted` what was not done, for `take_back`. Returns how long the client has to wait after that.
    fn settle<K, V>(
        &mut self,
        results: &mut Vec<(K, Result<V, RequestError>)>,
        reference: impl Fn(&K) -> TopicRef,
        label: impl Fn(TopicRef) -> K,
        take_back: impl FnOnce(&Self) -> Duration,
    ) -> Duration {
        for (topic, _) in results.iter().filter(|(_, result)| result.is_ok()) {
            self.counted.remove(&reference(topic));
        }
        let delay = take_back(self);
        let seconds = delay.as_millis().div_ceil(1_000);
        let message =
            format!("the quota controller_mutation_rate is used up: try again in {seconds} s");
        let error = refusal(ErrorCode::ThrottlingQuotaExceeded, message);
        let refused = self.refused.drain(..);
        results.extend(refused.map(|topic| (label(topic), Err(error.clone()))));
        delay
    }
}

fn created(image: &MetadataImage, topic: &NewTopic, default: i32) -> (TopicRef, usize) {
    let partitions = match topic.partitions {
        _ if image.topic_by_name(&topic.name).is_some() => 0,
        _ if !topic.assignments.is_empty() => topic.assignments.len(),
        -1 => usize::try_from(default).unwrap_or(0),
        count => usize::try_from(count).unwrap_or(0),
    };
    (TopicRef::Name(topic.name.clone()), partitions)
}

fn added(image: &MetadataImage, topic: &NewPartitions) -> (TopicRef, usize) {
    let total = usize::try_from(topic.new_total).unwrap_or(0);
    let known = image.topic_by_name(&topic.name);
    let more = known.map_or(0, |known| total.saturating_sub(known.partitions.len()));
    (TopicRef::Name(topic.name.clone()), more)
}

fn deleted(image: &MetadataImage, topic: &TopicRef) -> (TopicRef, usize) {
    let known = match topic {
        TopicRef::Name(name) => image.topic_by_name(name),
        TopicRef::Id(id) => image.topic(*id),
    };
    (topic.clone(), known.map_or(0, |it| it.partitions.len()))
}
