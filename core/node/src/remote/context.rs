//! What the parts of the remote machine share: one outbox, who waits for which token, and the ways to other machines.

use std::collections::BTreeMap;
use std::time::Duration;

use chronik_controller::{ControllerRequest, MetadataImage, TierRequest};
use chronik_messages::{
    Asker, ClusterView, Message, Order, QuorumInput, Severity, ShardId, ShardInput, TierInput,
};
use chronik_model::rng::Rng;
use chronik_model::tier::Refusal;
use chronik_model::{Mono, Now, TopicId, TopicPartition};
use chronik_status::{BadObject, RemoteTopic, StoreRequests};
use chronik_tier::ask::{Ask, Reply};
use chronik_tier::name::Name;
use chronik_tier::{Failure, ObjectData, ObjectDone, ObjectOp, Outbox, Token};

use super::attached::at_source;
use super::backoff::Backoff;
use super::{RemoteConfig, RemoteOutput};

/// Catalogs, and rounds that are in a hurry, follow each other after this part of the task interval.
const HURRIED_SHARE: u32 = 16;
/// The log gets at most one warning in this time. An outage fails the rounds of all partitions.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);
/// A store that has served no request for so long counts as failing. Jobs give up only after minutes.
const LONG_SILENCE: Duration = Duration::from_secs(30);

/// A job. Only a round waits for several tokens at a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Owner {
    Admission,
    Round(TopicPartition),
    Publisher,
    Base(TopicPartition),
    Groups,
    /// With the place of its bucket in `chronik.remote.attach.urls`.
    Follower(usize),
    Unclaimed,
}

#[derive(Debug)]
pub(super) struct Shared {
    pub(super) config: RemoteConfig,
    pub(super) outbox: Outbox,
    /// Who waits for which answer. A round keeps the tokens that it has given up until it ends.
    pub(super) owners: BTreeMap<Token, Owner>,
    pub(super) rng: Rng,
    /// This node has read the cluster's catalog, and no foreign one has stopped the cluster.
    pub(super) is_admitted: bool,
    /// Something suggests that the bucket is lost, so the catalog is read again.
    pub(super) doubts_bucket: bool,
    pub(super) backoff: Backoff,
    pub(super) requests: StoreRequests,
    /// What was counted of each topic.
    pub(super) topics: BTreeMap<TopicId, RemoteTopic>,
    pub(super) deleted_topics: RemoteTopic,
    /// When the first and the last request were sent since the store has served one.
    unserved: Option<(Mono, Mono)>,
    /// When the metadata is looked through next.
    pub(super) look_at: Option<Mono>,
    looked_at: Option<Mono>,
    quiet_until: Mono,
}

/// All that a part may touch beside itself, for one step.
pub(super) struct Context<'a> {
    pub(super) now: Now,
    pub(super) view: &'a ClusterView,
    pub(super) shared: &'a mut Shared,
    pub(super) out: &'a mut RemoteOutput,
}

impl Shared {
    pub(super) fn new(config: RemoteConfig) -> Self {
        Self {
            rng: Rng::new(config.seed),
            config,
            outbox: Outbox::default(),
            owners: BTreeMap::new(),
            is_admitted: false,
            doubts_bucket: false,
            backoff: Backoff::default(),
            requests: StoreRequests::default(),
            topics: BTreeMap::new(),
            deleted_topics: RemoteTopic::default(),
            unserved: None,
            look_at: None,
            looked_at: None,
            quiet_until: Mono(0),
        }
    }

    pub(super) fn count_answer(&mut self, done: &ObjectDone) {
        self.backoff.note(done);
        match &done.result {
            Ok(ObjectData::Bytes(bytes)) => self.requests.read_bytes += bytes.len() as u64,
            Err(error) if error.is_refusal() => return self.requests.failed += 1,
            Ok(_) | Err(_) => {}
        }
        self.unserved = None;
    }

    /// A store that moves bytes is slow, and not silent.
    pub(super) const fn note_moving(&mut self, now: Mono) {
        self.unserved = Some((now, now));
    }

    /// The counts of a partition's topic.
    pub(super) fn counts(&mut self, partition: TopicPartition) -> &mut RemoteTopic {
        self.topics.entry(partition.topic_id).or_default()
    }

    pub(super) fn forget_deleted(&mut self, image: &MetadataImage) {
        for (_, counts) in self
            .topics
            .extract_if(.., |id, _| image.topic(*id).is_none())
        {
            self.deleted_topics.count(&counts);
        }
    }

    /// Tells of a store that hangs, while somebody waits for it.
    pub(super) fn silence(&self, now: Mono) -> Option<String> {
        let (first, last) = self.unserved?;
        let (silence, is_awaited) = (
            now.since(first),
            now.since(last) <= self.config.retry_policy.timeout,
        );
        let line = || {
            format!(
                "the store has served no request for {} s",
                silence.as_secs()
            )
        };
        (silence >= LONG_SILENCE && is_awaited).then(line)
    }
}

impl Context<'_> {
    /// Sends what the last step of `owner` wants of the store. What it wants of the node is the result.
    pub(super) fn post(&mut self, owner: Owner) -> Option<(Token, Ask)> {
        let outbox = &mut self.shared.outbox;
        assert!(outbox.asks.len() <= 1, "a job asks one thing at a time");
        let ask = outbox.asks.pop();
        let of_store = outbox.objects.iter().map(|it| it.token);
        let tokens = Vec::from_iter(of_store.chain(ask.as_ref().map(|it| it.0)));
        if !tokens.is_empty() && !matches!(owner, Owner::Round(_)) {
            self.disown(owner);
        }
        (self.shared.owners).extend(tokens.into_iter().map(|it| (it, owner)));
        self.send_requests();
        ask
    }

    /// `owner` waits for nothing any more.
    pub(super) fn disown(&mut self, owner: Owner) {
        self.shared.owners.retain(|_, known| *known != owner);
    }

    pub(super) fn send_requests(&mut self) {
        let counts = &mut self.shared.requests;
        let (now, timeout) = (self.now.mono, self.shared.config.retry_policy.timeout);
        let pause = self.shared.config.retry_policy.long_pause();
        for mut request in self.shared.outbox.objects.drain(..) {
            // The other jobs are few, or a client waits for them.
            let owner = self.shared.owners.get(&request.token);
            if matches!(owner, Some(Owner::Round(_) | Owner::Groups))
                && !self.shared.backoff.admits(&request, now, pause)
            {
                continue;
            }
            let running = self
                .shared
                .unserved
                .filter(|it| now.since(it.1) <= 2 * timeout);
            self.shared.unserved = Some((running.map_or(now, |it| it.0), now));
            match &request.op {
                ObjectOp::Put { bytes, .. } | ObjectOp::PutNew { bytes, .. } => {
                    counts.puts += 1;
                    counts.written_bytes += bytes.len() as u64;
                }
                ObjectOp::Get { .. } => counts.gets += 1,
                ObjectOp::List { .. } => counts.lists += 1,
                ObjectOp::Delete { .. } => counts.deletes += 1,
            }
            let place = match (self.shared.owners.get(&request.token), &mut request.op) {
                (Some(Owner::Follower(place)), _) => Some(*place),
                // The cache asks, which knows no other bucket.
                (None, ObjectOp::Get { name, .. }) if self.view.image.has_attachments() => {
                    at_source(&self.view.image, name).and_then(|(attachment, theirs)| {
                        let place = attachment.source.place_in(&self.view.static_broker)?;
                        *name = theirs;
                        Some(place)
                    })
                }
                _ => None,
            };
            match place {
                Some(place) => self.out.attached.push((place, request)),
                None => self.out.objects.push(request),
            }
        }
    }

    pub(super) fn ask_controller(&mut self, token: Option<Token>, request: TierRequest) {
        let asker = token.map_or(Asker::Nobody, Asker::Remote);
        let request = ControllerRequest::Tier(request);
        let input = QuorumInput::Request { asker, request };
        self.out.messages.push(Message::Quorum(input));
    }

    /// The answer to a request that the controller has granted, once the view shows that.
    pub(super) fn state_for(&self, token: Token) -> Reply {
        let image = &self.view.image;
        let Some(Owner::Round(partition)) = self.shared.owners.get(&token) else {
            return Reply::Catalogs(image.catalogs().clone());
        };
        // Without heads the topic is deleted.
        let heads = image.heads(*partition).map(|it| Box::new(*it));
        heads.map_or(Reply::Refused(Refusal::NotLeader), Reply::Heads)
    }

    pub(super) fn tell_shard(&mut self, shard: ShardId, input: TierInput) {
        let input = ShardInput::Tier(Box::new(input));
        self.out.messages.push(Message::Shard(shard, input));
    }

    pub(super) fn tell_shard_of(&mut self, partition: TopicPartition, input: TierInput) {
        let shard = ShardId::of(partition, self.shared.config.shard_count);
        self.tell_shard(shard, input);
    }

    pub(super) fn tell_shards(&mut self, input: impl Fn() -> TierInput) {
        for shard in 0..self.shared.config.shard_count {
            self.tell_shard(ShardId(shard), input());
        }
    }

    pub(super) fn log(&mut self, severity: Severity, line: String) {
        let order = Order::Tell(severity, line);
        self.out.messages.push(Message::Process(order));
    }

    pub(super) fn warn(&mut self, line: &str) {
        if self.shared.quiet_until <= self.now.mono {
            self.shared.quiet_until = self.now.mono + WARNING_INTERVAL;
            self.log(Severity::Warning, line.to_owned());
        }
    }

    /// `remote.log.manager.task.interval.ms`.
    pub(super) const fn interval(&self) -> Duration {
        self.view.broker.remote.task_interval
    }

    /// The least time between two catalogs, and between two rounds of a partition.
    pub(super) fn gap(&self) -> Duration {
        self.interval() / HURRIED_SHARE
    }

    /// When work is tried again that has failed so often in a row.
    pub(super) fn retry_at(&self, failures: u32) -> Mono {
        let pause = (self.gap()).saturating_mul(1 << failures.saturating_sub(1).min(8));
        self.now.mono + pause.min(self.interval())
    }

    /// A time in the last quarter of `interval` from now, so that work which began together spreads.
    pub(super) fn spread(&mut self, interval: Duration) -> Mono {
        let share = u32::try_from(self.shared.rng.below(256)).unwrap_or(0);
        self.now.mono + interval.saturating_sub(interval / 1024 * share)
    }

    /// Has the metadata looked through at `at`, or when the gap since the last look is over.
    pub(super) fn look_again(&mut self, at: Mono) {
        let earliest = self.shared.looked_at.map(|it| it + self.gap());
        let at = earliest.map_or(at, |earliest| at.max(earliest));
        self.shared.look_at = Some(self.shared.look_at.map_or(at, |known| known.min(at)));
    }

    /// Whether a look is due. The caller takes it.
    pub(super) fn takes_look(&mut self) -> bool {
        let now = self.now.mono;
        let is_due = self.shared.look_at.take_if(|at| *at <= now).is_some();
        if is_due {
            self.shared.looked_at = Some(now);
        }
        is_due
    }

    /// Takes the failure of a round or a read. The result is the object, if it was committed and is missing or damaged now.
    pub(super) fn diagnose(
        &mut self,
        partition: TopicPartition,
        failure: &Failure,
    ) -> Option<BadObject> {
        self.shared.doubts_bucket |= matches!(failure, Failure::Store(..));
        let (image, name) = (&self.view.image, failure.bad_object()?);
        let (topic, heads) = (image.topic(partition.topic_id)?, image.heads(partition)?);
        (Name::parse(partition, name)?.id.stamp < heads.committed.floor).then(|| BadObject {
            topic: topic.name.to_string(),
            partition: partition.partition.0,
            name: name.to_owned(),
        })
    }

    /// A partition as operators name it.
    pub(super) fn name_of(&self, partition: TopicPartition) -> String {
        let index = partition.partition.0;
        match self.view.image.topic(partition.topic_id) {
            Some(topic) => format!("{}-{index}", topic.name),
            None => format!("{}-{index}", partition.topic_id),
        }
    }
}
