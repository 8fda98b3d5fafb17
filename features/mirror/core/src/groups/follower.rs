//! The endless task that keeps the groups of this cluster behind those of the source.
//!
//! Offsets never run ahead of records. A round reads the offsets, and then the ends of all partitions. It stores the offsets
//! once the last stable offset of every partition here has passed that end. So what an application has written for a record
//! is here, with its marker, before the offset behind that record is.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use chronik_model::mirror::Phase;
use chronik_model::{IntoBTree, Mono, PartitionIndex, TopicId, TopicName, mutant};
use chronik_protocol::own::handover::{CopiedOffset, GroupAction, GroupCopy, Standing};

use super::shares::ListedShares;
use super::source::{self, Listed, Topics};
use super::{Ends, Scope, copy, here, is_held};
use crate::document::Source;
use crate::period::stretched_for;
use crate::runtime::{Cluster, Handle};

/// From the start of one round to that of the next.
const ROUND: Duration = Duration::from_secs(1);
/// A round looks so often whether the records have arrived, with [`PAUSE`] in between.
const LOOKS: usize = 8;
const PAUSE: Duration = Duration::from_millis(50);
/// Offsets that stand still are sent again after this time. Their retention begins anew, and deleted ones come back.
const RESEND: Duration = Duration::from_secs(60);

/// Follows the groups of the mirror with this name, and never returns. It rests while the mirror is paused, follows no
/// topic, or is in the last steps of a promotion.
pub(crate) async fn follow(handle: Handle, name: String, shares: ListedShares) {
    let mut follower: Option<Follower> = None;
    loop {
        let view = handle.view();
        let Some(scope) = active(&handle, &name) else {
            follower = None;
            shares.replace(Some(BTreeSet::new()));
            handle.next_view(&view).await;
            continue;
        };
        let next = handle.now().mono + stretched_for(ROUND, &view, &name);
        drop(view);
        follower.take_if(|it| it.address != scope.document.source);
        let follower = follower.get_or_insert_with(|| Follower::new(&handle, &scope));
        let trouble = Box::pin(follower.round(&scope, &shares)).await.err();
        if let Some(line) = trouble.as_ref().filter(|_| !follower.has_trouble) {
            handle.warn(format!("mirror {name}: groups are not copied: {line}"));
        }
        follower.has_trouble = trouble.is_some();
        handle.sleep_until(next).await;
    }
}

struct Follower {
    handle: Handle,
    address: Source,
    source: Cluster,
    here: Cluster,
    /// What the coordinators have acknowledged.
    stored: Offsets,
    resend_at: Mono,
    /// The oldest reading whose records have not all arrived. Newer ones do not replace it, or a lag would starve all.
    waiting: Option<Reading>,
    /// Groups that were left alone, and named in the log.
    local: BTreeSet<String>,
    has_trouble: bool,
}

/// By group.
type Offsets = BTreeMap<String, Vec<CopiedOffset>>;

/// The offsets that the source had at one time.
#[derive(Default)]
struct Reading {
    at_ms: i64,
    topics: BTreeMap<TopicName, TopicId>,
    offsets: Offsets,
    /// Read after the offsets.
    ends: Ends,
}

impl Follower {
    fn new(handle: &Handle, scope: &Scope) -> Self {
        Self {
            handle: handle.clone(),
            address: scope.document.source.clone(),
            source: handle.source(&scope.document.source),
            here: handle.here(),
            stored: Offsets::new(),
            resend_at: handle.now().mono + RESEND,
            waiting: None,
            local: BTreeSet::new(),
            has_trouble: false,
        }
    }

    async fn round(&mut self, scope: &Scope, shares: &ListedShares) -> Result<(), String> {
        if self.resend_at <= self.handle.now().mono {
            self.resend_at = self.handle.now().mono + RESEND;
            self.stored.clear();
        }
        let marks = here::list_some(&self.here, &scope.name).await.0.into_iter();
        let marks: BTreeMap<String, _> = marks.map(|it| (it.name, it.standing)).into_btree();
        // A group that was in use here may have become idle and be taken now, without its offsets.
        self.stored.retain(|group, _| marks.contains_key(group));
        let (listed, _) = source::some_groups(&self.source).await?;
        shares.replace(Some(source::share_groups(&listed, scope)));
        let standing = |group: &String| marks.get(group).copied().and_then(Result::ok);
        let wanted = marks
            .keys()
            .filter(|it| standing(it) == Some(Standing::Wanted));
        let mut notes = Box::pin(self.open(scope, &listed, wanted.cloned().into_btree())).await;

        let held = marks.iter().filter(|(_, it)| is_held(**it)).map(|it| it.0);
        let chosen = listed.keys().filter(|it| scope.document.groups.has(it));
        let consumers = chosen
            .chain(held)
            .filter(|it| !source::is_share(&listed, it));
        let (opened, others): (BTreeSet<_>, _) =
            (consumers.cloned()).partition(|it| standing(it) == Some(Standing::Opened));
        for group in opened {
            let is_split = listed.get(&group).is_some_and(|it| it.has_members);
            let note = is_split.then(|| "it has members at the source again".to_owned());
            notes.insert(group, note.unwrap_or_default());
        }
        let mut fresh = Reading {
            at_ms: self.handle.now().wall_ms,
            topics: scope.topics.clone(),
            ..Reading::default()
        };
        let read = source::offsets(&self.source, &listed, others, &scope.names(), false).await;
        for (group, offsets) in read {
            match offsets {
                Ok(offsets) if offsets.is_empty() && standing(&group).is_none() => {}
                Ok(offsets) => drop(fresh.offsets.insert(group, offsets)),
                Err(_) if standing(&group).is_none() => {}
                Err(failure) => drop(notes.insert(group, failure.to_string())),
            }
        }
        let mut copies = Box::pin(self.copies(scope, fresh)).await;
        for (group, note) in notes {
            let held = copies.entry(group.clone()).or_insert_with(|| hold(group));
            held.note = note;
        }
        self.send(scope, copies.into_values().collect()).await
    }

    /// Opens those of the wanted groups that have left the source. Returns what the others wait for.
    async fn open(
        &mut self,
        scope: &Scope,
        listed: &Listed,
        wanted: BTreeSet<String>,
    ) -> BTreeMap<String, String> {
        let (mut notes, mut copies) = (BTreeMap::new(), Vec::new());
        let at_ms = self.handle.now().wall_ms;
        let read = source::offsets(&self.source, listed, wanted, &scope.names(), true).await;
        if read.is_empty() {
            return notes;
        }
        let topics = source::topics(&self.source, scope).await;
        for (group, offsets) in read {
            let is_idle = listed.get(&group).is_some_and(|it| !it.has_members);
            let offsets = match offsets {
                Ok(offsets) if is_idle || offsets.is_empty() || mutant!(BusyGroupOpened) => {
                    match &topics {
                        Ok(topics) => self
                            .has_records_of(topics, &offsets)
                            .await
                            .map(|()| offsets),
                        Err(why) => Err(why.clone()),
                    }
                }
                Ok(_) => Err("it has members at the source".to_owned()),
                Err(failure) => Err(failure.to_string()),
            };
            match offsets {
                Ok(offsets) => copies.push(copy(group, GroupAction::Open, offsets, at_ms)),
                Err(note) => drop(notes.insert(group, note)),
            }
        }
        // The next round meets what has failed here.
        drop(self.send(scope, copies).await);
        notes
    }

    /// Whether the group's own partitions reach its offsets. An offset may lie beyond the source's end.
    async fn has_records_of(
        &self,
        topics: &Topics,
        offsets: &[CopiedOffset],
    ) -> Result<(), String> {
        let own = offsets.iter();
        let own: BTreeMap<_, _> = own
            .map(|it| ((&*it.topic, it.partition), it.offset))
            .into_btree();
        let partitions = own
            .keys()
            .filter_map(|it| Some((topics.get(it.0)?, PartitionIndex(it.1))));
        let mut ends = source::ends(&self.source, partitions).await?;
        for ((topic, index), end) in &mut ends {
            *end = (own.get(&(topic.as_str(), index.0))).map_or(*end, |offset| *offset.min(end));
        }
        here::has_passed(&self.handle, &self.here, &ends, |it| it.high_watermark).await
    }

    /// What the coordinators are told after this reading: its offsets, those of an earlier one, or only what they wait for.
    async fn copies(&mut self, scope: &Scope, mut fresh: Reading) -> BTreeMap<String, GroupCopy> {
        let is_stored = |(group, offsets): (&String, _)| self.stored.get(group) == Some(offsets);
        let mut hindrance = None;
        if !fresh.offsets.iter().all(is_stored) {
            match source::all_ends(&self.source, scope).await {
                Ok(ends) => fresh.ends = ends,
                Err(line) => return self.held_back(&fresh, &line),
            }
            for _ in 0..LOOKS {
                hindrance = self.has_arrived(&fresh).await.err();
                if hindrance.is_none() {
                    break;
                }
                self.handle.sleep(PAUSE).await;
            }
        }
        let Some(hindrance) = hindrance else {
            self.waiting = None;
            return self.to_store(fresh);
        };
        let mut copies = self.held_back(&fresh, &hindrance);
        self.waiting = match self.waiting.take().filter(|it| it.topics == scope.topics) {
            Some(older) if self.has_arrived(&older).await.is_ok() => {
                copies.extend(self.to_store(older));
                Some(fresh)
            }
            Some(older) => Some(older),
            None => Some(fresh),
        };
        copies
    }

    async fn has_arrived(&self, reading: &Reading) -> Result<(), String> {
        if mutant!(OffsetsAheadOfRecords) {
            return Ok(());
        }
        here::has_passed(&self.handle, &self.here, &reading.ends, |it| it.last_stable).await
    }

    fn to_store(&self, reading: Reading) -> BTreeMap<String, GroupCopy> {
        let copies = reading.offsets.into_iter().map(|(group, offsets)| {
            let (action, offsets) = if offsets.is_empty() {
                (GroupAction::Release, offsets)
            } else if self.stored.get(&group) == Some(&offsets) {
                (GroupAction::Hold, Vec::new())
            } else {
                (GroupAction::Store, offsets)
            };
            (group.clone(), copy(group, action, offsets, reading.at_ms))
        });
        copies.into_btree()
    }

    fn held_back(&self, reading: &Reading, hindrance: &str) -> BTreeMap<String, GroupCopy> {
        let copies = reading.offsets.iter().map(|(group, offsets)| {
            let mut held = hold(group.clone());
            if self.stored.get(group) == Some(offsets) {
                held.as_of_ms = reading.at_ms;
            } else {
                held.note = hindrance.to_owned();
            }
            (group.clone(), held)
        });
        copies.into_btree()
    }

    /// Sends what was read under `read`. The mirror may have a newer version by now.
    async fn send(&mut self, read: &Scope, copies: Vec<GroupCopy>) -> Result<(), String> {
        let name = &read.name;
        let is_same = |now: &Scope| {
            read.topics
                .iter()
                .all(|(k, v)| now.topics.get(k) == Some(v))
        };
        let Some(mut scope) = active(&self.handle, name).filter(is_same) else {
            return Ok(());
        };
        scope.topics.clone_from(&read.topics);
        let mut answers = here::store(&self.here, &scope, copies.clone()).await;
        let mut result = Ok(());
        for copy in copies {
            assert!(copy.action != GroupAction::Hold || copy.offsets.is_empty());
            let group = copy.group_id;
            if copy.action != GroupAction::Hold {
                self.stored.remove(&group);
            }
            match (copy.action, answers.remove(&group)) {
                (GroupAction::Store, Some(Ok(standing))) => {
                    if standing != Standing::Local {
                        self.local.remove(&group);
                    } else if self.local.insert(group.clone()) {
                        self.handle.warn(format!(
                            "mirror {name}: the offsets of group {group:?} are not copied, as this cluster has a group of that name"
                        ));
                    }
                    self.stored.insert(group, copy.offsets);
                }
                (GroupAction::Open, Some(Ok(Standing::Opened))) => {
                    (self.handle).info(format!("mirror {name}: group {group:?} has moved here"));
                }
                (_, Some(Err(failure))) if !here::passes(&failure) => {
                    result = Err(failure.to_string());
                }
                (_, Some(Ok(_) | Err(_)) | None) => {}
            }
        }
        result
    }
}

/// The mirror with the topics that it follows, unless it rests.
pub(super) fn active(handle: &Handle, name: &str) -> Option<Scope> {
    Scope::of(handle, name, Phase::Following).filter(|it| !it.document.is_paused && !it.has_sealed)
}

const fn hold(group: String) -> GroupCopy {
    copy(group, GroupAction::Hold, Vec::new(), -1)
}
