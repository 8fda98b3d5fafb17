//! The status thread: it steps the [`Survey`]. It sleeps unless somebody asks.

use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use chronik_model::{NodeId, TopicPartition};
use chronik_node::{Identity, PartitionAnswer, Ticket};
use chronik_runtime::spawn;
use chronik_runtime::sync::lock;
use chronik_status::{ClusterStatus, Layout, Note, Partitions, Survey, Want, Wish};
use serde_json::{Value, json};
use tokio::sync::oneshot;

use crate::{ClientQuestion, Node, Service, Statuses};

/// More notes of other nodes than this are dropped.
const MAX_NOTES: usize = 256;

/// Where a status goes.
#[derive(Debug)]
enum Recipient {
    Http(oneshot::Sender<Arc<ClusterStatus>>),
    Client(Ticket),
}

/// The service that makes the status of the cluster, for Kafka clients and for [`crate::Health`].
#[derive(Debug)]
pub struct StatusService {
    node: Arc<dyn Node>,
    mail: Mutex<Mail>,
    wake: Condvar,
}

#[derive(Debug, Default)]
struct Mail {
    /// Limited by the requests that connections may have open.
    askers: Vec<(Want, Recipient)>,
    notes: Vec<(NodeId, Note)>,
    /// Each has come with one of the askers.
    wishes: Vec<Wish>,
}

impl Service for StatusService {
    fn start(self: Arc<Self>, _identity: &Identity) -> Result<(), String> {
        let thread = StatusThread {
            node: Arc::clone(&self.node),
            survey: Survey::new(self.node.id().0, self.node.seed()),
            layout: Layout::default(),
        };
        spawn("status", move || thread.run(&self)).map(drop)
    }

    fn ask(&self, ticket: Ticket, question: ClientQuestion<'_>) -> bool {
        let ClientQuestion::Status(wish) = question else {
            return false;
        };
        lock(&self.mail).wishes.extend(wish);
        self.order(Want::Everything, Recipient::Client(ticket));
        true
    }

    /// To the other node, a note that can not be read is one that was lost.
    fn hear(&self, from: NodeId, note: &[u8]) {
        let Some(note) = Note::decode(note) else {
            return;
        };
        let mut mail = lock(&self.mail);
        if mail.notes.len() < MAX_NOTES {
            mail.notes.push((from, note));
            self.wake.notify_one();
        }
    }
}

impl Statuses for StatusService {
    fn send(&self, want: Want, answer: oneshot::Sender<Arc<ClusterStatus>>) {
        self.order(want, Recipient::Http(answer));
    }

    fn removal(&self) -> Option<&str> {
        self.node.removal()
    }

    fn detail(&self, status: &ClusterStatus) -> Value {
        let report = status.own_report();
        json!({
            "topics": self.node.view().map_or(0, |view| view.image.topic_count()),
            "metadata_offset": report.map_or(0, |report| report.applied),
            "unwritten_bytes": self.node.unwritten_bytes(),
            "offline": report.and_then(|report| report.shards.offline.as_ref())
                .map(|reason| format!("data directory offline: {reason}")),
            "controller": status.quorum.leader,
            "term": status.quorum.term,
        })
    }

    fn offline_partitions(&self, status: &ClusterStatus) -> Vec<String> {
        let Some(view) = self.node.view() else {
            return Vec::new();
        };
        let name = |it: &TopicPartition| {
            let topic = view.image.topic(it.topic_id)?;
            Some(format!("{}-{}", topic.name, it.partition.0))
        };
        let all = (view.image.topics()).flat_map(|it| it.identities().zip(&it.partitions));
        let leaderless = all.filter(|it| it.1.leader.is_none());
        let leaderless = Partitions::of(leaderless.filter_map(|it| name(&it.0)));
        let failed = status.own_report().and_then(|report| {
            let named = Partitions::of(report.shards.first_failed_logs.iter().filter_map(name))?;
            let count = report.shards.failed_logs;
            Some(Partitions { count, ..named })
        });
        let reasons = [
            leaderless.map(|it| format!("partitions without a leader: {it}")),
            failed.map(|it| format!("logs that have failed on this node: {it}")),
        ];
        reasons.into_iter().flatten().collect()
    }
}

impl StatusService {
    /// Its thread begins with [`Service::start`].
    pub fn new(node: &Arc<dyn Node>) -> Self {
        Self {
            node: Arc::clone(node),
            mail: Mutex::default(),
            wake: Condvar::new(),
        }
    }

    fn order(&self, want: Want, recipient: Recipient) {
        lock(&self.mail).askers.push((want, recipient));
        self.wake.notify_one();
    }

    fn wait(&self, timeout: Duration) -> Mail {
        let is_empty = |mail: &mut Mail| mail.askers.is_empty() && mail.notes.is_empty();
        let waited = self
            .wake
            .wait_timeout_while(lock(&self.mail), timeout, is_empty);
        std::mem::take(&mut waited.unwrap_or_else(PoisonError::into_inner).0)
    }
}

struct StatusThread {
    node: Arc<dyn Node>,
    survey: Survey<Recipient>,
    /// Of the newest view that somebody asked about.
    layout: Layout,
}

impl StatusThread {
    /// Runs until the process ends.
    fn run(mut self, service: &StatusService) -> ! {
        let clock = self.node.clock();
        loop {
            let deadline = self.survey.deadline(clock.mono());
            let timeout = deadline.map_or(Duration::MAX, |due| due.since(clock.mono()));
            let mail = service.wait(timeout);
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
    fn take(&mut self, mail: Mail) {
        let (clock, mut askers) = (self.node.clock(), mail.askers);
        let mut made = None;
        let mut report = |this: &Self| {
            let report = made.get_or_insert_with(|| this.node.report()).clone();
            this.survey.complete(clock.mono(), report)
        };
        for wish in mail.wishes {
            self.pass_on(wish);
        }
        for (from, note) in mail.notes {
            match note {
                Note::Waits(waits) => self.survey.set_waiting(clock.mono(), waits),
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
            let alike: Vec<Recipient> = alike.map(|(_, asker)| asker).collect();
            if alike.is_empty() {
                continue;
            }
            if want == Want::Readiness {
                self.node.probe_loops();
            }
            let own = report(self);
            self.refresh_layout();
            let note = self.survey.begin(clock.now(), want, alike, own);
            for id in self
                .layout
                .nodes
                .keys()
                .filter(|id| **id != self.node.id().0)
            {
                self.send(NodeId(*id), &note);
            }
        }
    }

    /// The process that is to stop keeps the wish, so its successor begins without one.
    fn pass_on(&mut self, Wish { node, waits }: Wish) {
        self.refresh_layout();
        if node == self.node.id().0 {
            self.survey.set_waiting(self.node.clock().mono(), waits);
        } else if self.layout.nodes.contains_key(&node) {
            self.send(NodeId(node), &Note::Waits(waits));
        }
    }

    fn send(&self, to: NodeId, note: &Note) {
        self.node.tell(to, note.encode());
    }

    fn answer(&self, askers: Vec<Recipient>, status: &Arc<ClusterStatus>) {
        let json = std::cell::LazyCell::new(|| Bytes::from(status.to_json()));
        for asker in askers {
            match asker {
                // The connection may be gone.
                Recipient::Http(sender) => drop(sender.send(Arc::clone(status))),
                Recipient::Client(ticket) => {
                    let answer = PartitionAnswer::Status(Box::new(Bytes::clone(&json)));
                    self.node.reply(ticket, answer);
                }
            }
        }
    }

    fn refresh_layout(&mut self) {
        if let Some(view) = self.node.view()
            && view.image.offset().0.unsigned_abs() != self.layout.offset
        {
            self.layout = view.layout();
        }
    }
}
