//! The remote machine: a node's part in tiered storage.
//!
//! It runs the rounds of the partitions that this node leads, publishes catalogs while this node is the controller, and serves
//! the shards' reads from its cache. It owns the memory and the rates of all that. Shards keep the logs, and never wait for it.
//!
//! **Invariant:** it uploads and deletes nothing, and lets no shard evict, before it has read the cluster's catalog with this
//! node's own settings. While no topic is tiered it makes no request.

mod admission;
mod attached;
mod backoff;
mod bases;
mod budget;
mod catalogs;
mod compactions;
mod context;
mod groups;
mod leaders;
mod rate;
mod reading;
mod schedule;
mod stock;
#[cfg(test)]
mod tests;
mod unclaimed;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_controller::ControllerReply;
use chronik_messages::{ClusterView, Message, RemoteInput, TierInput, TierNews};
use chronik_model::{Mono, Now, Offset};
use chronik_status::RemoteStatus;
use chronik_tier::ask::{Batches, Reply};
use chronik_tier::replica::Space;
use chronik_tier::{Input, ObjectDone, ObjectRequest, RetryPolicy, Token, reads, round};

use self::admission::Admission;
use self::attached::Followers;
pub use self::attached::unlisted_source;
use self::bases::Bases;
use self::catalogs::Publishing;
use self::context::{Context, Owner, Shared};
use self::groups::Groups;
use self::leaders::Leaders;
use self::reading::Reading;
use self::stock::Stocks;
use self::unclaimed::Unclaimed;

/// Commits that follow each other so closely get into one catalog.
const GATHERING: Duration = Duration::from_millis(10);

/// What a remote machine is made with.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoteConfig {
    /// Shards of the node.
    pub shard_count: u16,
    /// Random bits from the operating system. A copy of this node must not have the same.
    pub seed: u64,
    /// The id of a standalone server's cluster, which its metadata may lack.
    pub cluster_id: String,
    /// Bytes for the objects that rounds hold.
    pub upload_bytes: u64,
    /// The sizes of objects, and of a round's work.
    pub rounds: round::Limits,
    /// The bounds of reads.
    pub reads: reads::Limits,
    /// Deadlines and tries of all but reads.
    pub retry_policy: RetryPolicy,
    /// The time between two sweeps of a partition that nothing has called for.
    pub sweep_interval: Duration,
}

/// What a step wants done. The host empties all lists.
#[derive(Debug, Default)]
pub struct RemoteOutput {
    /// For other machines.
    pub messages: Vec<Message>,
    /// For the store. The host answers each with [`RemoteInput::Object`], unless it hangs.
    pub objects: Vec<ObjectRequest>,
    /// The same for the buckets of other clusters, each by its place in `chronik.remote.attach.urls`. These only read.
    pub attached: Vec<(usize, ObjectRequest)>,
}

/// The machine of tiered storage. It is not `Send`: one thread makes it and steps it.
#[derive(Debug)]
pub struct Remote {
    view: Option<Arc<ClusterView>>,
    /// What came before the first view. Shards act on a view before it is published.
    early: Vec<RemoteInput>,
    shared: Shared,
    parts: Parts,
}

#[derive(Debug)]
struct Parts {
    admission: Admission,
    leaders: Leaders,
    publishing: Publishing,
    reading: Reading,
    bases: Bases,
    groups: Groups,
    followers: Followers,
    stocks: Stocks,
    unclaimed: Unclaimed,
    /// Requests that the controller has granted, each with the offset of the view that will show it.
    granted: Vec<(Token, Offset)>,
    space: Space,
}

impl RemoteConfig {
    /// The usual limits for `chronik.remote.memory.bytes`, of which uploads and reads get half each.
    #[must_use]
    pub fn new(shard_count: u16, seed: u64, cluster_id: String, memory_bytes: u64) -> Self {
        let (rounds, reads) = (round::Limits::default(), reads::Limits::default());
        Self {
            shard_count,
            seed,
            cluster_id,
            upload_bytes: memory_bytes / 2,
            rounds: round::Limits {
                object_bytes: rounds.object_bytes.min(memory_bytes / 4),
                ..rounds
            },
            reads: reads::Limits {
                memory_bytes: memory_bytes / 2,
                range_bytes: reads.range_bytes.min(memory_bytes / 8),
                ..reads
            },
            retry_policy: RetryPolicy::default(),
            sweep_interval: round::Settings::default().sweep_interval,
        }
    }
}

impl Remote {
    /// A machine that waits for its first view.
    #[must_use]
    pub fn new(config: RemoteConfig) -> Self {
        Self {
            view: None,
            early: Vec::new(),
            parts: Parts {
                admission: Admission::default(),
                leaders: Leaders::default(),
                publishing: Publishing::default(),
                reading: Reading::new(config.reads),
                bases: Bases::default(),
                groups: Groups::default(),
                followers: Followers::default(),
                stocks: Stocks::default(),
                unclaimed: Unclaimed::default(),
                granted: Vec::new(),
                space: Space::Enough,
            },
            shared: Shared::new(config),
        }
    }

    /// Takes one input.
    pub fn step(&mut self, now: Now, input: RemoteInput, out: &mut RemoteOutput) {
        if let RemoteInput::View(view) = &input {
            self.view = Some(Arc::clone(view));
        }
        let Some(view) = &self.view else {
            return self.early.push(input);
        };
        let shared = &mut self.shared;
        let mut cx = Context {
            now,
            view,
            shared,
            out,
        };
        self.parts.take(input, &mut cx);
        for input in self.early.drain(..) {
            self.parts.take(input, &mut cx);
        }
        self.parts.go_on(&mut cx);
        while let Some(done) = cx.shared.backoff.next_unsent() {
            if let Some(owner) = cx.shared.owners.remove(&done.token) {
                self.parts.step_owner(owner, Input::Object(done), &mut cx);
                self.parts.go_on(&mut cx);
            }
        }
    }

    /// When it wants [`RemoteInput::Tick`].
    #[must_use]
    pub fn deadline(&self) -> Option<Mono> {
        let parts = &self.parts;
        let deadlines = [
            self.shared.look_at,
            parts.admission.deadline(),
            parts.leaders.deadline(),
            parts.publishing.deadline(),
            parts.reading.deadline(),
            parts.bases.deadline(),
            parts.groups.deadline(),
            parts.followers.deadline(),
            parts.stocks.deadline(),
            parts.unclaimed.deadline(),
        ];
        deadlines.into_iter().flatten().min()
    }

    /// What this node has to say of tiered storage. It looks at each partition that the node leads.
    #[must_use]
    pub fn status(&self, now: Now) -> RemoteStatus {
        let parts = &self.parts;
        let mut status = RemoteStatus {
            has_bucket: true,
            is_admitted: self.shared.is_admitted,
            requests: self.shared.requests,
            cache_bytes: parts.reading.held_bytes(),
            is_disk_short: parts.space >= Space::Short,
            refuses_records: parts.space == Space::Full,
            deleted_topics: self.shared.deleted_topics,
            unclaimed: parts.unclaimed.found().to_vec(),
            ..RemoteStatus::default()
        };
        let Some(view) = &self.view else {
            return status;
        };
        let (catalogs, mut topics) = (view.image.catalogs(), self.shared.topics.clone());
        // A node that only reads attached topics lacks nothing.
        status.has_bucket = view.broker.remote.has_bucket || !view.image.uses_bucket();
        status.is_stopped = catalogs.is_stopped;
        status.catalog = catalogs.published.map(|it| it.0);
        status.store_overwrites = parts.publishing.store_overwrites();
        parts.admission.describe(&mut status);
        parts.leaders.describe(view, &mut status, &mut topics);
        let of_node = [
            parts.admission.failure(),
            parts.publishing.failure(),
            parts.groups.failure(),
            parts.followers.failure(),
            unlisted_source(view),
        ];
        status.failure = of_node.into_iter().flatten().next().or(status.failure);
        parts.reading.describe(now.mono, view, &mut status);
        status.failure = status.failure.or_else(|| self.shared.silence(now.mono));
        parts.stocks.describe(&mut status, &mut topics);
        for (id, figures) in topics {
            match view.image.topic(id) {
                Some(topic) => status.topics.push((topic.name.to_string(), figures)),
                None => status.deleted_topics.count(&figures),
            }
        }
        status
    }
}

impl Parts {
    fn take(&mut self, input: RemoteInput, cx: &mut Context<'_>) {
        match input {
            RemoteInput::View(_) => self.see_view(cx),
            RemoteInput::News(news) => self.hear(news, cx),
            RemoteInput::Object(done) => self.object_done(done, cx),
            RemoteInput::Moving(token) => self.moving(token, cx),
            RemoteInput::Controller(token, reply, offset) => match refusal(reply) {
                Some(refusal) => self.answer(token, refusal, cx),
                None => self.granted.push((token, offset)),
            },
            RemoteInput::Space(space) => {
                if std::mem::replace(&mut self.space, space) != space {
                    cx.tell_shards(|| TierInput::Space(space));
                    self.stocks.look(space, true, cx);
                }
            }
            RemoteInput::Tick => self.tick(cx),
        }
    }

    fn see_view(&mut self, cx: &mut Context<'_>) {
        self.admission.see_view(cx);
        self.leaders.see_view(cx);
        self.publishing.see_view(cx);
        self.followers.see_view(cx);
        if cx.view.image.uses_bucket() {
            cx.look_again(cx.now.mono + GATHERING);
        }
    }

    fn hear(&mut self, news: TierNews, cx: &mut Context<'_>) {
        match news {
            TierNews::Leads(leadership) => self.leaders.lead(leadership, cx),
            TierNews::Resigned(leadership) => self.leaders.resign(leadership, cx),
            TierNews::Hurry(leadership) => self.leaders.hurry(leadership, cx),
            TierNews::Facts(leadership, facts) => self.leaders.surveyed(leadership, facts, cx),
            TierNews::Reply(token, reply) => self.answer(token, *reply, cx),
            TierNews::Batches(token, pieces, aborted) => {
                let bytes = joined(pieces);
                self.answer(token, Reply::Batches(Batches { bytes, aborted }), cx);
            }
            TierNews::FindBase(leadership, question) => self.bases.find(leadership, *question),
            TierNews::Read(reads) => self.reading.read(&reads, cx),
            TierNews::Stock(shard, stock) => self.stocks.taken(shard, *stock, self.space, cx),
            TierNews::Forget(client) => self.reading.forget(client, cx),
            TierNews::Groups(leadership, page) => self.groups.collected(leadership, page, cx),
        }
    }

    fn object_done(&mut self, done: ObjectDone, cx: &mut Context<'_>) {
        cx.shared.count_answer(&done);
        match cx.shared.owners.remove(&done.token) {
            Some(owner) => self.step_owner(owner, Input::Object(done), cx),
            // The cache knows its own tokens.
            None => self.reading.step(Some(done), cx),
        }
    }

    fn moving(&mut self, token: Token, cx: &mut Context<'_>) {
        cx.shared.note_moving(cx.now.mono);
        match cx.shared.owners.get(&token).copied() {
            Some(owner) => self.step_owner(owner, Input::Moving(token), cx),
            None => self.reading.moving(cx.now.mono, token),
        }
    }

    fn answer(&mut self, token: Token, reply: Reply, cx: &mut Context<'_>) {
        if let Some(owner) = cx.shared.owners.remove(&token) {
            self.step_owner(owner, Input::Reply(token, reply), cx);
        }
    }

    fn step_owner(&mut self, owner: Owner, input: Input, cx: &mut Context<'_>) {
        match owner {
            Owner::Admission => self.admission.step(input, cx),
            Owner::Round(partition) => self.leaders.step(partition, input, cx),
            Owner::Publisher => self.publishing.step(input, cx),
            Owner::Base(partition) => self.bases.step(partition, input, cx),
            Owner::Groups => self.groups.step(input, cx),
            Owner::Follower(place) => self.followers.step(place, input, cx),
            Owner::Unclaimed => self.unclaimed.step(input, cx),
        }
    }

    fn tick(&mut self, cx: &mut Context<'_>) {
        self.admission.tick(cx);
        self.leaders.tick(cx);
        self.publishing.step(Input::Time, cx);
        self.reading.step(None, cx);
        self.bases.tick(cx);
        self.groups.step(Input::Time, cx);
        self.followers.tick(cx);
        self.unclaimed.step(Input::Time, cx);
        self.stocks.look(self.space, false, cx);
        // What has to go through all heads is done here, and not for each view.
        if cx.takes_look() {
            self.publishing.look(cx);
            self.leaders.find_leftovers(cx);
            self.groups.look(cx);
        }
    }

    /// Does what an input may have made possible.
    fn go_on(&mut self, cx: &mut Context<'_>) {
        let image = &cx.view.image;
        let shown = self.granted.extract_if(.., |it| it.1 <= image.offset());
        for (token, _) in Vec::from_iter(shown) {
            let reply = cx.state_for(token);
            self.answer(token, reply, cx);
        }
        self.leaders.go_on(cx);
        self.reading.go_on(cx);
        self.bases.go_on(cx);
        self.groups.go_on(cx);
        self.unclaimed.go_on(cx);
        self.admission.go_on(cx);
    }
}

/// Each piece is freed as soon as it is copied.
fn joined(pieces: Vec<Bytes>) -> Bytes {
    let pieces = match <[_; 1]>::try_from(pieces) {
        Ok([only]) => return only,
        Err(pieces) => pieces,
    };
    let mut all = Vec::with_capacity(pieces.iter().map(Bytes::len).sum());
    for piece in pieces {
        all.extend_from_slice(&piece);
    }
    all.into()
}

/// What a job is told of a reply that is no yes.
fn refusal(reply: ControllerReply) -> Option<Reply> {
    let ControllerReply::Partitions(results) = reply else {
        let why = "there is no controller that takes the change";
        return Some(Reply::Failed(why.to_owned()));
    };
    let error = results.into_iter().find_map(Result::err)?;
    let refusal = error.tier_refusal();
    Some(refusal.map_or_else(|| Reply::Failed(error.message), Reply::Refused))
}
