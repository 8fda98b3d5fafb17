//! A consistent cut: the topics, the group offsets and the ends of the partitions, read while no transaction commits.
//!
//! ```text
//! ends of __transaction_state | groups, topics, ends of partitions | commits under way | ends of __transaction_state
//! ```
//!
//! A coordinator writes its decision before the first marker, and another record after the last. So if its log has not grown, and no
//! commit is under way, each committed transaction has all of its markers below the ends, and its offsets are among those that were
//! read. All other transactions have no commit marker there, and the copy leaves them out.
//!
//! A busy cluster has no such moment, so Chronik is asked to pause transactions. The check does not rely on that pause.

use std::time::Duration;

use chronik_cli::CommandError;
use chronik_cli::transfer::cluster::{Cluster, Overview, coordinator_epochs};
use chronik_client::{ClientError, ClientResult, EARLIEST, LATEST, LogMark, Topic, now_ms, system};

use super::groups::Groups;
use super::omissions::{Omissions, is_denial};
use crate::args::CreateArgs;

/// Coordinators end a pause after this time, also if the command has died.
const PAUSE: Duration = Duration::from_secs(5);
/// How long commits that began before a pause may take to finish.
const FINISH: Duration = Duration::from_secs(1);
const POLL: Duration = Duration::from_millis(2);
const IN_PART: &str = "transactions may be in the snapshot in part";

/// What a cluster had at one moment.
#[derive(Debug)]
pub(super) struct Cut<'a> {
    /// In ms since 1970.
    pub(super) time_ms: i64,
    /// Those that are copied, by name.
    pub(super) topics: Vec<Topic>,
    /// The names of the others.
    pub(super) unselected: Vec<String>,
    /// Of each partition of each topic, or why it is not known.
    pub(super) extents: Vec<Vec<Result<Extent, String>>>,
    pub(super) groups: Groups,
    pub(super) notes: Vec<String>,
    pub(super) omissions: Omissions<'a>,
    /// Why it may not be consistent.
    doubt: Option<ClientError>,
}

/// The offsets of one partition, in this order.
#[derive(Debug, Clone, Copy)]
pub(super) struct Extent {
    pub(super) start: i64,
    /// The last stable offset.
    pub(super) stable_end: i64,
    /// The high watermark.
    pub(super) end: i64,
}

impl Extent {
    /// From offsets that were looked up in this order.
    fn of([end, stable_end, start]: [i64; 3]) -> Self {
        let end = end.max(start);
        Self {
            start,
            stable_end: stable_end.clamp(start, end),
            end,
        }
    }
}

impl<'a> Cut<'a> {
    /// Reads the cluster until one reading is consistent. The first begins with `overview`, if there is one.
    pub(super) fn take(
        args: &'a CreateArgs,
        cluster: &mut Cluster,
        registry_topic: &dyn Fn() -> String,
        overview: Option<&Overview>,
    ) -> Result<Self, CommandError> {
        let mut retry = cluster.retry();
        let cut = Self::read(args, cluster, registry_topic, overview)?;
        if cut.doubt.is_none() || !cluster.may_have_transactions(&cut.topics) {
            return Ok(cut);
        }
        if cut.is_settled() {
            return cut.accept(None);
        }
        let refusal = cluster.pause_transactions(PAUSE).err();
        if refusal.is_none() {
            await_commits(cluster);
        }
        let cut = loop {
            let cut = Self::read(args, cluster, registry_topic, None);
            if cut.as_ref().ok().is_none_or(Self::is_settled) || !retry.again() {
                break cut;
            }
        };
        // Some nodes may have paused although another has failed. A pause that this does not end ends by itself.
        drop(cluster.pause_transactions(Duration::ZERO));
        cut?.accept(refusal)
    }

    fn read(
        args: &'a CreateArgs,
        cluster: &mut Cluster,
        registry_topic: &dyn Fn() -> String,
        overview: Option<&Overview>,
    ) -> Result<Self, CommandError> {
        let (mut notes, mut omissions) = (Vec::new(), Omissions::new(args));
        let before = match overview.is_some_and(|it| it.lacks_transactions) {
            true => Ok(Vec::new()),
            false => cluster.transaction_log_ends(),
        };
        let listed = overview.and_then(|it| cluster.groups_at_once(&it.topics));
        let epochs = overview
            .filter(|_| listed.is_some())
            .map(|it| coordinator_epochs(&it.topics));
        // Groups come before the topics and the ends, so that every committed offset lies within the records.
        let groups = Groups::read(cluster, listed, args.allow_missing, &mut omissions)?;
        let topics = cluster.topics()?;
        if epochs.is_some_and(|it| it != coordinator_epochs(&topics)) {
            return Self::read(args, cluster, registry_topic, None);
        }
        let registry_topic = &registry_topic();
        let (topics, unselected) = select(args, topics, registry_topic, &mut notes)?;
        cluster.note_topics(&topics);
        let time_ms = now_ms();
        let extents = extents_at_once(cluster, &topics, registry_topic)
            .unwrap_or_else(|| extents(cluster, &topics, registry_topic));
        Ok(Self {
            time_ms,
            topics,
            unselected,
            extents,
            groups,
            notes,
            omissions,
            doubt: before.and_then(|it| check_no_commit(cluster, &it)).err(),
        })
    }

    /// Whether another reading would be no better.
    fn is_settled(&self) -> bool {
        self.doubt.as_ref().is_none_or(is_denial)
    }

    /// `refusal` says why transactions were not paused.
    fn accept(mut self, refusal: Option<ClientError>) -> Result<Self, CommandError> {
        match (&self.doubt, refusal) {
            (None, _) => {}
            (Some(doubt), None) => self.omissions.failed(IN_PART, doubt)?,
            (Some(doubt), Some(refusal)) => self.omissions.missing(format!(
                "{IN_PART}: {doubt}, and {refusal}. Stop the transactional producers for a moment"
            ))?,
        }
        Ok(self)
    }
}

/// `before` are the ends of `__transaction_state` before the cut was read.
fn check_no_commit(cluster: &mut Cluster, before: &[i64]) -> ClientResult<()> {
    let what = "find a moment without a commit";
    // In this order, a commit that finishes meanwhile is either listed or has moved an end.
    if !before.is_empty()
        && let Some(id) = cluster.unfinished_commit()?
    {
        let why = format!("transactional id {id:?} is committing");
        return Err(ClientError::cannot(what, why));
    }
    match cluster.transaction_log_ends()? == before {
        true => Ok(()),
        false => Err(ClientError::cannot(what, "transactions go on")),
    }
}

fn await_commits(cluster: &mut Cluster) {
    let began = system::now();
    while matches!(cluster.unfinished_commit(), Ok(Some(_))) && system::since(began) < FINISH {
        system::sleep(POLL);
    }
}

/// The topics that are copied, and the names of the others. The cluster's own are neither.
fn select(
    args: &CreateArgs,
    mut topics: Vec<Topic>,
    registry_topic: &str,
    notes: &mut Vec<String>,
) -> Result<(Vec<Topic>, Vec<String>), CommandError> {
    let names = topics.iter().map(|it| it.name.as_str());
    notes.extend(args.topics.idle_exclusions(names));
    topics.retain(|it| !it.internal && !it.name.is_internal());
    if let Some(pattern) = args
        .topics
        .unmatched(topics.iter().map(|it| it.name.as_str()))
    {
        let advice =
            format!("the cluster has no topic {pattern}. See what is there with: topic list");
        return Err(CommandError::Usage(advice));
    }
    let others = topics.extract_if(.., |it| !args.topics.has(it.name.as_str()));
    let others: Vec<_> = others.map(|it| it.name.to_string()).collect();
    if others.iter().any(|it| it == registry_topic) {
        notes.push(format!(
            "the snapshot leaves out {registry_topic}, which holds the schema registry. Records that name a schema can not be read without it"
        ));
    }
    Ok((topics, others))
}

/// [`extents`] without patience. `None` unless all leaders answer.
fn extents_at_once(
    cluster: &mut Cluster,
    topics: &[Topic],
    registry_topic: &str,
) -> Option<Vec<Vec<Result<Extent, String>>>> {
    let marks = [
        LogMark::uncommitted(LATEST),
        LogMark::committed(LATEST),
        LogMark::committed(EARLIEST),
    ];
    let mut all = cluster.all_marks(topics, marks)?;
    if let Some(at) = topics
        .iter()
        .position(|it| it.name.as_str() == registry_topic)
    {
        all.splice(at..=at, cluster.all_marks(&topics[at..=at], marks)?);
    }
    let of_topic = |told: Vec<_>| told.into_iter().map(|it| Ok(Extent::of(it))).collect();
    Some(all.into_iter().map(of_topic).collect())
}

fn extents(
    cluster: &mut Cluster,
    topics: &[Topic],
    registry_topic: &str,
) -> Vec<Vec<Result<Extent, String>>> {
    let mut ends = cluster.offsets(topics, LogMark::uncommitted(LATEST), true);
    // A schema is registered before its first record. With the latest end of all, the registry has those of all records.
    if let Some(at) = topics
        .iter()
        .position(|it| it.name.as_str() == registry_topic)
        && ends[at].iter().all(Result::is_ok)
    {
        let again = cluster.offsets(&topics[at..=at], LogMark::uncommitted(LATEST), true);
        ends.splice(at..=at, again);
    }
    // Patience has run out once already if an end is missing.
    let is_patient = ends.iter().flatten().all(Result::is_ok);
    // Asked later, so that only an open transaction makes a stable end lie below an end.
    let stable_ends = cluster.offsets(topics, LogMark::committed(LATEST), is_patient);
    let starts = cluster.offsets(topics, LogMark::committed(EARLIEST), is_patient);
    let (mut stable_ends, mut starts) = (
        stable_ends.into_iter().flatten(),
        starts.into_iter().flatten(),
    );
    let mut extent = |end: Result<i64, String>| {
        let others = stable_ends.next().zip(starts.next());
        let (stable_end, start) = others.expect("each partition has each offset");
        Ok(Extent::of([end?, stable_end?, start?]))
    };
    let of_topic = |ends: Vec<_>| ends.into_iter().map(&mut extent).collect();
    ends.into_iter().map(of_topic).collect()
}
