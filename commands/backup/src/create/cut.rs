//! A consistent cut: the topics, the group offsets and the ends of the partitions, read while no transaction commits.
//!
//! ```text
//! ends of __transaction_state | groups, and commits under way | topics | ends of partitions | ends of __transaction_state
//! ```
//!
//! A coordinator writes its decision before the first marker, and another record after the last. So if its log has the same
//! leaders and ends at both times, and no commit is under way at some moment between them, none is at any. Each committed transaction
//! then has all of its markers below the ends, and its offsets are among those that were read. All other transactions have no commit
//! marker there, and the copy leaves them out.
//!
//! Each step waits for the answers of the one before. Brokers keep no order between the requests for different partitions.
//!
//! A busy cluster has no such moment, so Chronik is asked to pause transactions. The check does not rely on that pause.

use std::time::Duration;

use chronik_cli::CommandError;
use chronik_cli::transfer::cluster::{
    Cluster, Overview, Owner, TransactionLog, coordinator_epochs,
};
use chronik_cli::transfer::state::Settings;
use chronik_cli::transfer::work::both;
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
const NO_COMMIT: &str = "find a moment without a commit";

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
    /// As it was before the cut, if that is known.
    log: TransactionLog,
    /// See [`Self::take_settings`]. Only the first reading has them, so that no pause lasts longer for them.
    settings: Option<ClientResult<TopicSettings>>,
}

/// [`Cluster::settings`] of each topic.
type TopicSettings = Vec<(Settings, Settings)>;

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
    /// Reads the cluster until one reading is consistent. The first begins with `overview`, if there is one. `spare` asks what
    /// need not wait. `before_ends` is called before the ends of partitions are read, and returns the topic of the registry.
    pub(super) fn take(
        args: &'a CreateArgs,
        (cluster, spare): (&mut Cluster, &mut Cluster),
        before_ends: &dyn Fn() -> String,
        overview: Option<&Overview>,
    ) -> Result<Self, CommandError> {
        let cut = Self::read(args, (cluster, spare), before_ends, overview)?;
        if cut.doubt.is_none() || !cluster.may_have_transactions(&cut.topics) {
            return Ok(cut);
        }
        if cut.is_settled() {
            return cut.accept(None);
        }
        let (mut retry, refusal) = (cluster.retry(), cluster.pause_transactions(PAUSE).err());
        if refusal.is_none() {
            await_commits(cluster, &cut.log);
        }
        let cut = loop {
            let cut = Self::read(args, (cluster, spare), before_ends, None);
            if cut.as_ref().ok().is_none_or(Self::is_settled) || !retry.again() {
                break cut;
            }
        };
        // Some nodes may have paused although another has failed. A pause that this does not end ends by itself.
        drop(cluster.pause_transactions(Duration::ZERO));
        cut?.accept(refusal)
    }

    /// The settings of its topics.
    pub(super) fn take_settings(&mut self, cluster: &mut Cluster) -> ClientResult<TopicSettings> {
        (self.settings.take()).unwrap_or_else(|| read_settings(cluster, &self.topics))
    }

    fn read(
        args: &'a CreateArgs,
        (cluster, spare): (&mut Cluster, &mut Cluster),
        before_ends: &dyn Fn() -> String,
        overview: Option<&Overview>,
    ) -> Result<Self, CommandError> {
        let (mut notes, mut omissions) = (Vec::new(), Omissions::new(args));
        let before = match overview {
            Some(it) if it.lacks_transactions => Ok(TransactionLog::default()),
            Some(it) => cluster.transaction_log(&it.topics),
            None => cluster.transaction_log(&[]),
        };
        let mut epochs = None;
        // Groups come before the topics and the ends, so that every committed offset lies within the records.
        let groups = || {
            let listed = overview.and_then(|it| cluster.groups_at_once(&it.topics).ok());
            epochs = (listed.as_ref().and(overview)).map(|it| coordinator_epochs(&it.topics));
            Groups::read(cluster, listed, args.allow_missing, &mut omissions)
        };
        let (no_commit, groups) = both(|| check_no_commit(spare, &before), groups)?;
        let mut groups = groups?;
        let states = || groups.read_states(cluster, &mut omissions);
        let (all, states) = both(|| spare.topics(), states)?;
        let (all, states) = (all?, states?);
        if epochs.is_some_and(|it| it != coordinator_epochs(&all)) {
            return Self::read(args, (cluster, spare), before_ends, None);
        }
        cluster.note_topics(&all);
        spare.note_topics(&all);
        let registry_topic = &before_ends();
        let (mut topics, mut unselected) = select(args, &all, registry_topic, &mut notes)?;
        if args.allow_denied || args.allow_missing {
            unselected.extend(take_denied(spare, &mut topics, &mut omissions)?);
        }
        let beside = || {
            groups.add_states(spare, states);
            overview.map(|_| read_settings(spare, &topics))
        };
        let time_ms = now_ms();
        let (settings, (extents, doubt)) = both(beside, || {
            let extents = extents_at_once(cluster, &topics, registry_topic)
                .unwrap_or_else(|| extents(cluster, &topics, registry_topic));
            let is_same = |log| check_same_log(cluster, log, &all);
            (extents, no_commit.and_then(is_same).err())
        })?;
        Ok(Self {
            time_ms,
            topics,
            unselected,
            extents,
            groups,
            notes,
            omissions,
            doubt,
            log: before.unwrap_or_default(),
            settings,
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

/// It also connects the client, while another one is busy.
fn check_no_commit<'a>(
    cluster: &mut Cluster,
    before: &'a ClientResult<TransactionLog>,
) -> ClientResult<&'a TransactionLog> {
    cluster.connect_all();
    let log = before.as_ref().map_err(ClientError::clone)?;
    cluster.unfinished_commit(log)?.map_or(Ok(log), |id| {
        let why = format!("transactional id {id:?} is committing");
        Err(ClientError::cannot(NO_COMMIT, why))
    })
}

/// `topics` were read after the commits under way. So if they have the same coordinators, those have listed all.
fn check_same_log(
    cluster: &mut Cluster,
    before: &TransactionLog,
    topics: &[Topic],
) -> ClientResult<()> {
    match cluster.transaction_log(topics)? == *before {
        true => Ok(()),
        false => Err(ClientError::cannot(NO_COMMIT, "transactions go on")),
    }
}

fn read_settings(cluster: &mut Cluster, topics: &[Topic]) -> ClientResult<TopicSettings> {
    let owners = Vec::from_iter(topics.iter().map(|it| Owner::Topic(&it.name)));
    cluster.settings_of_each(&owners).collect()
}

fn await_commits(cluster: &mut Cluster, log: &TransactionLog) {
    let began = system::now();
    while matches!(cluster.unfinished_commit(log), Ok(Some(_))) && system::since(began) < FINISH {
        system::sleep(POLL);
    }
}

/// The topics that are copied, and the names of the others. The cluster's own are neither.
fn select(
    args: &CreateArgs,
    all: &[Topic],
    registry_topic: &str,
    notes: &mut Vec<String>,
) -> Result<(Vec<Topic>, Vec<String>), CommandError> {
    let (names, mut topics) = (all.iter().map(|it| it.name.as_str()), all.to_vec());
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

/// Takes out the topics whose settings the user may not read, and returns their names.
fn take_denied(
    cluster: &mut Cluster,
    topics: &mut Vec<Topic>,
    omissions: &mut Omissions<'_>,
) -> Result<Vec<String>, CommandError> {
    let owners = Vec::from_iter(topics.iter().map(|it| Owner::Topic(&it.name)));
    let mut denied = Vec::new();
    for (topic, settings) in topics.iter().zip(cluster.settings_of_each(&owners)) {
        if let Some(error) = settings.err().filter(is_denial) {
            omissions.denied(format!("the snapshot lacks topic {}: {error}", topic.name))?;
            denied.push(topic.name.to_string());
        }
    }
    topics.retain(|it| !denied.iter().any(|name| name == it.name.as_str()));
    Ok(denied)
}
