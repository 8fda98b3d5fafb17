//! The work for a mirror that only one node does: topics, settings, ACLs and quotas, and the operator's orders.
//!
//! A mirror coordinator keeps nothing that matters in memory. Each step of an [`Order`] is in the document before it is taken, and may
//! be taken twice. So another node can go on at any time, and a compare-and-set stops the node that it replaces.

mod ends;
mod failover;
mod fence;
mod obstacle;
mod orders;
mod promotion;
mod readiness;
mod reverse;
mod rules;
mod settings;
mod state;
mod tails;
mod topics;
mod transactions;
mod watch;
mod write_back;

use std::cell::RefCell;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use chronik_controller::TopicImage;
use chronik_executor::Task;
use chronik_model::ErrorCode;
use chronik_protocol::own::mirror::{
    DocumentChange, MAX_DOCUMENT_BYTES, MirrorChange, MirrorRequest, Phase, TopicChange,
};

use self::obstacle::{Attempt, Obstacle};
pub use self::rules::{Rules, applies_to, left_out};
pub use self::settings::INHERITED_KEYS;
pub use self::state::{Kind, Order, Outcome, Promotion, State, Step};
use crate::document::Document;
use crate::groups::shares::{self, Copied, ListedShares};
use crate::period::stretched_for;
use crate::runtime::{Cluster, Failure, Handle, Target};

/// One task's way to its mirror and to both clusters.
#[derive(Debug, Clone)]
struct MirrorCoordinator {
    handle: Handle,
    name: Rc<str>,
    here: Cluster,
    source: Cluster,
    /// The newest document that was decoded.
    known: Rc<RefCell<Rc<Stored>>>,
    written: write_back::Positions,
    committed: Rc<RefCell<write_back::Committed>>,
    /// The pass that copies rules keeps this alive.
    rules_turn: Rc<RefCell<Weak<()>>>,
    /// What the present step waits for. It becomes [`Order::waits_for`] if the step takes long.
    waits_for: Rc<RefCell<String>>,
    transactions: Rc<RefCell<transactions::Transactions>>,
}

/// A document with its version.
#[derive(Debug, Default)]
struct Stored {
    version: i64,
    document: Document,
}

/// Looks after one mirror until it is dropped.
pub(crate) async fn run(handle: Handle, name: String) {
    let stored = handle.until_view(|it| Stored::of(it, &name)).await;
    let mirror = MirrorCoordinator {
        name: name.as_str().into(),
        here: handle.here(),
        source: handle.source(&stored.document.source),
        known: Rc::new(RefCell::new(Rc::new(stored))),
        written: Rc::default(),
        committed: Rc::default(),
        rules_turn: Rc::default(),
        waits_for: Rc::default(),
        transactions: Rc::default(),
        handle: handle.clone(),
    };
    let listed = ListedShares::default();
    let (to_copy, copied) = (Rc::clone(&listed), RefCell::<Copied>::default());
    let copy_shares = async move |it: &MirrorCoordinator| {
        let groups = it.handle.until(|| to_copy.take()).await;
        let mut known = copied.take();
        let notes = shares::follow((&it.source, &it.here), &it.name, &groups, &mut known).await;
        copied.replace(known);
        Ok(notes?)
    };
    let _tasks = [
        mirror.repeat("topics", topics::PERIOD, topics::follow),
        mirror.repeat("settings", settings::PERIOD, settings::follow),
        mirror.repeat("rules", rules::PERIOD, rules::follow),
        mirror.repeat("tails", tails::PERIOD, tails::cut),
        mirror.repeat("fences", fence::PERIOD, fence::sweep),
        mirror.repeat("watch", watch::PERIOD, watch::look),
        mirror.repeat("shares", SHARES_PAUSE, copy_shares),
        handle.spawn(write_back::run(mirror.fork())),
        handle.spawn(crate::groups::follow(handle.clone(), name, listed)),
    ];
    orders::run(mirror).await;
}

impl Stored {
    fn of(view: &chronik_messages::ClusterView, name: &str) -> Option<Self> {
        let (version, document) = crate::own::document(view, name)?;
        Some(Self { version, document })
    }
}

impl MirrorCoordinator {
    /// The same with connections of its own, so that no task waits for the calls of another.
    fn fork(&self) -> Self {
        Self {
            here: self.handle.here(),
            source: self.handle.source(&self.stored().document.source),
            ..self.clone()
        }
    }

    /// Begins a task that makes a pass in each period. What a pass returns becomes the notes of `subject`.
    fn repeat(
        &self,
        subject: &'static str,
        period: Duration,
        pass: impl AsyncFn(&Self) -> Attempt<Vec<String>> + 'static,
    ) -> Task<()> {
        let mirror = self.fork();
        self.handle.spawn(async move {
            let mut has_failed = false;
            loop {
                let result = Box::pin(pass(&mirror)).await;
                // An election is no news.
                let is_first_failure = result.is_err() && !has_failed;
                has_failed = result.is_err();
                if !is_first_failure {
                    let lines = result.unwrap_or_else(|why| vec![why.to_string()]);
                    mirror.note(subject, lines).await;
                }
                let pause = if is_first_failure {
                    period / 4
                } else {
                    stretched_for(period, &mirror.handle.view(), &mirror.name)
                };
                mirror.handle.sleep(pause).await;
            }
        })
    }

    /// The document as this node has it now.
    fn stored(&self) -> Rc<Stored> {
        let (view, mut known) = (self.handle.view(), self.known.borrow_mut());
        let version = view.image.mirror(&self.name).map(|it| it.version);
        if version != Some(known.version)
            && let Some(stored) = Stored::of(&view, &self.name)
        {
            *known = Rc::new(stored);
        }
        Rc::clone(&known)
    }

    /// The topics of this mirror in these phases, by name.
    fn topics(&self, phases: &[Phase]) -> Vec<Arc<TopicImage>> {
        let view = self.handle.view();
        let is_wanted =
            |it: &&Arc<TopicImage>| self.phase(it).is_some_and(|it| phases.contains(&it));
        view.image.topics().filter(is_wanted).cloned().collect()
    }

    /// `None` unless the topic is one of this mirror.
    fn phase(&self, topic: &TopicImage) -> Option<Phase> {
        let mirrored = topic.mirrored.as_ref();
        Some(mirrored.filter(|it| *it.mirror == *self.name)?.phase)
    }

    /// Changes the newest state, and the topics that `edit` returns, in one entry. `edit` runs again after a conflict.
    async fn change(
        &self,
        mut edit: impl FnMut(&mut State) -> Attempt<Vec<TopicChange>>,
    ) -> Attempt {
        for _ in 0..MAX_CONFLICTS {
            let stored = self.stored();
            let mut document = stored.document.clone();
            let topics = edit(&mut document.state)?;
            if topics.is_empty() && document == stored.document {
                return Ok(());
            }
            match self.commit(stored.version, put(&document)?, topics).await {
                Err(Failure::Refused(ErrorCode::InvalidUpdateVersion, _)) => {
                    let is_newer = || (self.stored().version != stored.version).then_some(());
                    let newer = self.handle.until_view(|_| is_newer());
                    self.handle.within(VIEW_TIMEOUT, newer).await;
                }
                result => return Ok(result?),
            }
        }
        Err(Obstacle::Unmet(
            "the mirror is changed too often".to_owned(),
        ))
    }

    /// Succeeds if the controller still has the fences of `known`. The source can not tell a mirror coordinator that was replaced from its
    /// successor, so each change of a fence there asks this first.
    async fn confirm(&self, known: &Stored) -> Attempt {
        let stored = self.stored();
        let (before, now) = (&known.document.state, &stored.document.state);
        if (&before.fences, &before.lifted) != (&now.fences, &now.lifted) {
            return Err(Obstacle::Unmet("the fences have changed".to_owned()));
        }
        let unchanged = self.commit(stored.version, DocumentChange::Keep, Vec::new());
        Ok(unchanged.await?)
    }

    /// Returns once this node's view has the entry.
    async fn commit(
        &self,
        version: i64,
        document: DocumentChange,
        topics: Vec<TopicChange>,
    ) -> Result<(), Failure> {
        let request = MirrorRequest::Change(MirrorChange {
            mirror: self.name.to_string(),
            expected_version: Some(version),
            document,
            topics,
        });
        let offset = self
            .here
            .mirror(&Target::Any, &request)
            .await?
            .metadata_offset;
        let shown = self
            .handle
            .until_view(|it| (it.image.offset() >= offset).then_some(()));
        let shown = self.handle.within(VIEW_TIMEOUT, shown).await;
        shown.ok_or_else(|| Failure::Lost("this node's metadata is behind".to_owned()))
    }

    /// Replaces the notes of one subject, and logs those that are new. After a failure the next pass does it.
    async fn note(&self, subject: &str, lines: Vec<String>) {
        let (lines, stored) = (few(lines), self.stored());
        let old = stored.document.state.notes.get(subject);
        let old = old.map_or(&[][..], Vec::as_slice);
        if old == lines {
            return;
        }
        let noted = self.change(|state| {
            state.notes.insert(subject.to_owned(), lines.clone());
            state.notes.retain(|_, lines| !lines.is_empty());
            Ok(Vec::new())
        });
        if noted.await.is_ok() {
            for line in lines.iter().filter(|it| !old.contains(it)) {
                self.handle.warn(format!("mirror {}: {line}", self.name));
            }
        }
    }

    /// Bytes that may be quarantined before the operator is asked.
    fn quarantine_limit(&self) -> u64 {
        self.stored()
            .document
            .aside_limit_bytes
            .unwrap_or(crate::quarantine::MAX_BYTES)
    }

    fn info(&self, line: &str) {
        self.handle.info(format!("mirror {}: {line}", self.name));
    }
}

impl From<Failure> for String {
    fn from(failure: Failure) -> Self {
        failure.to_string()
    }
}

fn put(document: &Document) -> Attempt<DocumentChange> {
    let bytes = document.encode();
    if bytes.len() > MAX_DOCUMENT_BYTES {
        return Err(Obstacle::Unmet(format!(
            "the mirror's record would have more than {MAX_DOCUMENT_BYTES} bytes. Divide the topics among several mirrors"
        )));
    }
    Ok(DocumentChange::Put(bytes.into()))
}

/// As many lines as a document takes for one subject. The last one counts the rest.
fn few(mut lines: Vec<String>) -> Vec<String> {
    if lines.len() > MAX_LINES {
        let more = lines.drain(MAX_LINES - 1..).count();
        lines.push(format!("and {more} more"));
    }
    for line in &mut lines {
        line.truncate(line.floor_char_boundary(MAX_LINE_BYTES));
    }
    lines
}

/// `a, b, c and 5 more`.
fn listed<T: AsRef<str>>(names: &[T]) -> String {
    let (named, more) = names.split_at(names.len().min(MAX_NAMES));
    let named: Vec<&str> = named.iter().map(AsRef::as_ref).collect();
    match more.len() {
        0 => named.join(", "),
        more => format!("{} and {more} more", named.join(", ")),
    }
}

/// After it, a pass over share groups waits for the next list of the source's groups.
const SHARES_PAUSE: Duration = Duration::from_millis(500);
const MAX_CONFLICTS: usize = 10;
const MAX_LINES: usize = 50;
const MAX_LINE_BYTES: usize = 500;
const MAX_NAMES: usize = 5;
/// How long an entry may take to reach this node's view.
const VIEW_TIMEOUT: Duration = Duration::from_secs(2);
