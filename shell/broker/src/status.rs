//! The status thread: it steps the [`Survey`], and makes this node's reports. It sleeps unless somebody asks.
//!
//! It waits for no shard for long, so it answers while other threads stand still.

use std::path::PathBuf;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use chronik_disk::filesystem::{free_bytes, total_bytes};
use chronik_metrics::JournalCounters;
use chronik_model::{Mono, NodeId};
use chronik_node::{FrontendInput, Message, PartitionAnswer, PeersInput, ShardReply, Ticket};
use chronik_runtime::freeze;
use chronik_runtime::sync::lock;
use chronik_status::{
    ClusterStatus, Layout, Note, RaftReport, Report, ShardsReport, Survey, Vitals, Want,
};
use tokio::sync::oneshot;

use crate::console::ActivityHandle;
use crate::hub::Hub;

/// A report waits this long for the locks of all shards, and tries this often.
const SHARDS_PATIENCE: Duration = Duration::from_millis(100);
const SHARD_RETRY: Duration = Duration::from_micros(200);
/// To count open files takes long with many connections.
const VITALS_AGE: Duration = Duration::from_secs(1);
/// More notes of other nodes than this are dropped.
const MAX_NOTES: usize = 256;

/// Where a status goes.
#[derive(Debug)]
pub(crate) enum Asker {
    Http(oneshot::Sender<Arc<ClusterStatus>>),
    Client(Ticket),
}

/// The side of the status thread that others see.
#[derive(Debug, Default)]
pub(crate) struct StatusHandle {
    mail: Mutex<Mail>,
    wake: Condvar,
    /// What the control thread saw in its last turn.
    pub(crate) raft: Mutex<Option<RaftReport>>,
    /// The thread of the console's charts, whose notes come the same way.
    pub(crate) activity: ActivityHandle,
}

#[derive(Debug, Default)]
struct Mail {
    /// Limited by the requests that connections may have open.
    askers: Vec<(Want, Asker)>,
    notes: Vec<(NodeId, Note)>,
}

impl StatusHandle {
    /// Has a status made.
    pub(crate) fn ask(&self, want: Want, asker: Asker) {
        lock(&self.mail).askers.push((want, asker));
        self.wake.notify_one();
    }

    /// Takes a note of another node. To that node, one that can not be read is one that was lost.
    pub(crate) fn hear(&self, from: NodeId, note: &[u8]) {
        if self.activity.hear(from, note) {
            return;
        }
        let note = Note::decode(note);
        let mut mail = lock(&self.mail);
        if mail.notes.len() < MAX_NOTES {
            mail.notes.extend(note.map(|note| (from, note)));
            self.wake.notify_one();
        }
    }

    fn wait(&self, timeout: Duration) -> Mail {
        let is_empty = |mail: &mut Mail| mail.askers.is_empty() && mail.notes.is_empty();
        let waited = self
            .wake
            .wait_timeout_while(lock(&self.mail), timeout, is_empty);
        std::mem::take(&mut waited.unwrap_or_else(PoisonError::into_inner).0)
    }
}

/// See the module.
#[derive(Debug)]
pub(crate) struct StatusThread {
    hub: Arc<Hub>,
    node_id: NodeId,
    process: String,
    data_dir: PathBuf,
    journal: Arc<JournalCounters>,
    survey: Survey<Asker>,
    /// Of the newest view that somebody asked about.
    layout: Layout,
    /// With the time until which they hold.
    vitals: (Mono, Vitals),
    /// A directory stays offline, also while its shards can not be asked.
    offline: Option<String>,
}

impl StatusThread {
    pub(crate) fn new(
        hub: Arc<Hub>,
        node_id: NodeId,
        data_dir: PathBuf,
        journal: Arc<JournalCounters>,
        seed: u64,
    ) -> Self {
        Self {
            hub,
            node_id,
            process: format!("{:08x}", seed >> 32),
            data_dir,
            journal,
            survey: Survey::new(node_id.0, seed),
            layout: Layout::default(),
            vitals: Default::default(),
            offline: None,
        }
    }

    /// Runs until the process ends.
    pub(crate) fn run(mut self) -> ! {
        let clock = self.hub.clock;
        loop {
            let deadline = self.survey.deadline(clock.mono());
            let timeout = deadline.map_or(Duration::MAX, |due| due.since(clock.mono()));
            let mail = self.hub.status.wait(timeout);
            self.take(mail);
            if self.survey.deadline(clock.mono()).is_some() {
                self.refresh_layout();
                for (askers, status) in self.survey.finish(clock.now(), &self.layout) {
                    self.answer(askers, &Arc::new(status));
                }
            }
        }
    }

    /// One report serves all questions that came before it.
    fn take(&mut self, Mail { mut askers, notes }: Mail) {
        let clock = self.hub.clock;
        let mut made = None;
        let mut report = |this: &mut Self| made.get_or_insert_with(|| this.report()).clone();
        for (from, note) in notes {
            match note {
                Note::Report(round, theirs) => {
                    self.survey.hear(clock.now(), from.0, round, *theirs)
                }
                Note::Ask(round) => {
                    let note = Note::Report(round, Box::new(report(self)));
                    self.send(from, &note);
                }
            }
        }
        for want in [Want::Readiness, Want::Everything] {
            let alike = askers.extract_if(.., |(wanted, _)| *wanted == want);
            let alike: Vec<Asker> = alike.map(|(_, asker)| asker).collect();
            if alike.is_empty() {
                continue;
            }
            if want == Want::Readiness {
                self.hub.probe_loops();
            }
            let own = report(self);
            self.refresh_layout();
            let note = self.survey.begin(clock.now(), want, alike, own);
            for id in self.layout.nodes.keys().filter(|id| **id != self.node_id.0) {
                self.send(NodeId(*id), &note);
            }
        }
    }

    fn send(&self, to: NodeId, note: &Note) {
        let input = PeersInput::Status(to, note.encode().into());
        self.hub.carry([Message::Peers(input)]);
    }

    fn answer(&self, askers: Vec<Asker>, status: &Arc<ClusterStatus>) {
        let json = std::cell::LazyCell::new(|| Bytes::from(status.to_json()));
        for asker in askers {
            match asker {
                // The connection may be gone.
                Asker::Http(sender) => drop(sender.send(Arc::clone(status))),
                Asker::Client(ticket) => {
                    let answer = PartitionAnswer::Status(Box::new(Bytes::clone(&json)));
                    let input =
                        FrontendInput::Shard(vec![ShardReply::Partition { ticket, answer }]);
                    self.hub.to_frontend(ticket.frontend, input);
                }
            }
        }
    }

    fn refresh_layout(&mut self) {
        if let Some(view) = self.hub.view()
            && view.image.offset().0.unsigned_abs() != self.layout.offset
        {
            self.layout = view.layout();
        }
    }

    fn report(&mut self) -> Report {
        let (shards, vitals) = (self.shards(), self.vitals());
        let (hub, now) = (&self.hub, self.hub.clock.now());
        let view = hub.view();
        // A single server has no control thread, and leads its quorum of one.
        let applied = view
            .as_ref()
            .map_or(0, |view| view.image.offset().0.unsigned_abs());
        let alone = view
            .as_ref()
            .filter(|_| hub.links().is_none())
            .map(|view| RaftReport {
                leader: Some(self.node_id.0),
                term: view.image.term(),
                decides: true,
                committed: applied,
                ..RaftReport::default()
            });
        Report {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            commit: Some(crate::args::COMMIT.to_owned()),
            highest_level: chronik_model::Level::NEWEST.0,
            level: view.as_ref().map_or(0, |view| view.image.level().0),
            at_ms: now.wall_ms,
            uptime_ms: now.mono.0 / 1_000_000,
            epoch: view.and_then(|view| Some(view.broker_epoch()?.0)),
            process: self.process.clone(),
            serves: !hub.loops().is_empty(),
            applied,
            raft: lock(&hub.status.raft).clone().or(alone).unwrap_or_default(),
            shards,
            frozen: freeze::frozen(),
            vitals,
        }
    }

    fn shards(&mut self) -> ShardsReport {
        let mut report = ShardsReport {
            offline: self.offline.take(),
            ..ShardsReport::default()
        };
        let clock = self.hub.clock;
        let deadline = clock.mono() + SHARDS_PATIENCE;
        let mut left: Vec<usize> = (0..self.hub.shard_count()).collect();
        loop {
            left.retain(|index| {
                let shard = self.hub.shard_if_free(*index);
                shard
                    .inspect(|it| it.add_to_report(clock.now(), &mut report))
                    .is_none()
            });
            if left.is_empty() || deadline <= clock.mono() {
                break;
            }
            std::thread::sleep(SHARD_RETRY);
        }
        report.partial = !left.is_empty();
        self.offline.clone_from(&report.offline);
        report
    }

    fn vitals(&mut self) -> Vitals {
        let now = self.hub.clock.mono();
        if self.vitals.0 <= now {
            let ports = self.hub.tls.sample();
            let own = ports
                .iter()
                .flat_map(|it| &it.certificates)
                .filter(|it| it.0 == "key");
            let end = own.map(|(_, _, end)| *end).min();
            let vitals = Vitals {
                certificate_seconds: end.map(|end| end - self.hub.clock.now().wall_ms / 1_000),
                stale_stores: end.map(|_| ports.iter().filter(|it| it.is_stale).count()),
                disk_bytes: total_bytes(&self.data_dir).unwrap_or(0),
                disk_free_bytes: free_bytes(&self.data_dir).unwrap_or(0),
                ..chronik_metrics::vitals(&self.journal)
            };
            self.vitals = (now + VITALS_AGE, vitals);
        }
        self.vitals.1
    }
}
