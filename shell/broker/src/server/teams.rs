//! The thread that counts the bytes and groups of teams, tells the other nodes, and gives the shards what is left.
//!
//! It starts with the first team, and sleeps while there is none.

use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, OnceLock};
use std::thread;
use std::time::{Duration, Instant};

use chronik_http::Service;
use chronik_model::config::{Allowances, Team};
use chronik_model::{IntoBTree, NodeId, TopicPartition};
use chronik_node::{ClusterView, Message, PeersInput, ShardId, ShardInput};
use chronik_runtime::sync::lock;
use chronik_runtime::{log, spawn};
use chronik_status::{TeamNote, TeamShare, TeamShares, TeamTally};

use super::state::let_others_lock;
use crate::hub::Hub;

/// The pause after a count is so many times as long as the count, within these bounds.
const PAUSE_FACTOR: u32 = 50;
const MIN_PAUSE: Duration = Duration::from_millis(200);
const MAX_PAUSE: Duration = Duration::from_secs(5);
/// The same while requests would have to wait for a later count.
const BUSY_PAUSE_FACTOR: u32 = 5;
const MIN_BUSY_PAUSE: Duration = Duration::from_millis(10);
/// A note that says nothing new is sent again after this time, as it may have been lost.
const REPEAT_INTERVAL: Duration = Duration::from_secs(1);
/// Partitions that are looked at before a shard's lock is given back.
const STEP: usize = 1000;

/// Hears the notes of other nodes, and wakes the thread.
#[derive(Debug)]
pub(super) struct TeamService {
    counter: Counter,
    wake: OnceLock<SyncSender<()>>,
}

#[derive(Debug, Clone)]
struct Counter {
    hub: Arc<Hub>,
    /// No other lock is taken under it.
    tally: Arc<Mutex<TeamTally>>,
}

impl TeamService {
    pub(super) fn new(hub: &Arc<Hub>) -> Self {
        let (hub, tally) = (Arc::clone(hub), Arc::default());
        Self {
            counter: Counter { hub, tally },
            wake: OnceLock::new(),
        }
    }

    fn start_counting(&self) -> SyncSender<()> {
        let (counter, (wake, woken)) = (self.counter.clone(), sync_channel(1));
        if let Err(error) = spawn("teams", move || counter.run(&woken)) {
            log!(ERROR, %error, "this node holds no team to its bytes and groups until you restart it");
        }
        wake
    }
}

impl Service for TeamService {
    fn on_view(&self) {
        let view = self.counter.hub.view();
        if view.is_some_and(|it| !it.image.teams().is_empty()) {
            let wake = self.wake.get_or_init(|| self.start_counting());
            let _woken_already = wake.try_send(());
        }
    }

    fn hear(&self, from: NodeId, note: &[u8]) {
        if let Some(note) = TeamNote::from_bytes(note) {
            lock(&self.counter.tally).hear(from.0, note);
        }
    }

    fn teams(&self) -> TeamShares {
        let Counter { hub, tally } = &self.counter;
        let Some(view) = hub.view().filter(|it| !it.image.teams().is_empty()) else {
            return TeamShares::new();
        };
        let mut shares = lock(tally).shares_of(view.node_id.0);
        for (team, connections) in hub.connections.by_team(view.image.teams()) {
            shares.entry(team).or_default().connections = connections as u64;
        }
        shares
    }
}

impl Counter {
    fn run(&self, woken: &Receiver<()>) {
        let mut told = (TeamNote::default(), Instant::now());
        let mut pause = MIN_PAUSE;
        while woken.recv().is_ok() {
            while let Some(view) = self.hub.view().filter(|it| !it.image.teams().is_empty()) {
                let began = Instant::now();
                let note = self.count(&view);
                if note != told.0 || told.1.elapsed() >= REPEAT_INTERVAL {
                    self.tell(&view, &note);
                    told = (note.clone(), Instant::now());
                }
                let ((allowances, is_exact), took) = (self.left(&view, note), began.elapsed());
                pause = match self.give(&allowances, is_exact) {
                    true => (took * BUSY_PAUSE_FACTOR).max(MIN_BUSY_PAUSE),
                    false => pause * 2,
                };
                pause = pause.min((took * PAUSE_FACTOR).clamp(MIN_PAUSE, MAX_PAUSE));
                thread::sleep(pause);
            }
            self.give(&Allowances::default(), true);
        }
    }

    fn count(&self, view: &ClusterView) -> TeamNote {
        let mut since = Instant::now();
        let teams = view.image.teams().iter();
        let shares = teams.map(|it| (it.name.clone(), self.share(view, it, &mut since)));
        TeamNote {
            offset: view.image.offset().0,
            shares: shares.into_btree(),
        }
    }

    fn share(&self, view: &ClusterView, team: &Team, since: &mut Instant) -> TeamShare {
        let (hub, mut share) = (&self.hub, TeamShare::default());
        let mut led: BTreeMap<ShardId, Vec<(TopicPartition, u64)>> = BTreeMap::new();
        let topics = view.image.topics_of(team);
        let all = topics.flat_map(|it| it.identities().zip(&it.partitions));
        for (partition, state) in all.filter(|it| it.1.leader == Some(view.node_id)) {
            let own = led.entry(ShardId::of(partition, hub.shard_numbers().end));
            (own.or_default()).push((partition, state.target().len() as u64));
        }
        for (ShardId(index), partitions) in led {
            for step in partitions.chunks(STEP) {
                share.bytes += hub.shard(index.into()).map_or(0, |shard| {
                    step.iter().map(|it| shard.led_bytes(it.0) * it.1).sum()
                });
                let_others_lock(since);
            }
        }
        for index in 0..hub.shard_count() {
            share.groups += (hub.shard(index)).map_or(0, |it| it.groups_with_prefix(team.prefix()));
            let_others_lock(since);
        }
        share
    }

    fn tell(&self, view: &ClusterView, note: &TeamNote) {
        let others = view.image.live_brokers().map(|it| it.node_id);
        for to in others.filter(|it| *it != view.node_id) {
            let input = PeersInput::Status(to, note.to_bytes().into());
            self.hub.carry([Message::Peers(input)]);
        }
    }

    fn left(&self, view: &ClusterView, own: TeamNote) -> (Allowances, bool) {
        let is_live = |node| view.image.live_epoch(NodeId(node)).is_some();
        let mut tally = lock(&self.tally);
        tally.hear(view.node_id.0, own);
        let shards = view.image.live_brokers().count().max(1) * self.hub.shard_count();
        tally.allowances(
            self.hub.clock.mono(),
            view.image.teams(),
            shards as u64,
            is_live,
        )
    }

    /// Returns whether a shard wants the next count soon.
    fn give(&self, allowances: &Allowances, is_exact: bool) -> bool {
        let (hub, mut is_any_busy) = (&self.hub, false);
        for index in 0..hub.shard_count() {
            let is_busy =
                (hub.shard(index)).is_some_and(|mut it| it.set_allowances(allowances, is_exact));
            if is_busy && hub.take_turn(index, ShardInput::Requests(Vec::new()), None) {
                hub.journal.mark();
            }
            is_any_busy |= is_busy;
        }
        is_any_busy
    }
}
