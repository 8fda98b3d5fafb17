//! Records: what was sent, acknowledged, read and deleted, judged as it becomes known.

use std::collections::BTreeMap;

use chronik_model::{Mono, TopicId};
use rustc_hash::FxHashMap;

use super::excuse::{Excuse, Excuses};
use super::leaders::Leaders;
use super::log::{Cut, Log};
use super::rule::{Rule, Violation};
use super::sends::{Attempt, BatchId, Sends, name};
use crate::actor::ActorId;
use crate::history::{Cleanup, End, OpId, Place, Reader, Safety, Value};

/// A life of a topic.
#[derive(Debug)]
pub(super) struct Topic {
    pub(super) name: String,
    pub(super) partitions: i32,
    pub(super) safety: Safety,
    pub(super) cleanup: Cleanup,
    /// Since when its records may be gone as a whole.
    pub(super) going: Option<Mono>,
}

impl Topic {
    pub(super) fn new(name: &str, partitions: i32, safety: Safety, cleanup: Cleanup) -> Self {
        Self {
            name: name.to_owned(),
            partitions,
            safety,
            cleanup,
            going: None,
        }
    }
}

/// What a fetch returned.
#[derive(Debug, Clone, Copy)]
pub(super) struct Fetched<'a> {
    pub(super) actor: ActorId,
    pub(super) reader: Reader,
    pub(super) place: Place,
    pub(super) asked: Mono,
    pub(super) position: i64,
    pub(super) records: &'a [(i64, Value)],
    pub(super) high_watermark: i64,
    pub(super) log_start: i64,
}

/// All partitions and what was sent to them.
#[derive(Debug, Default)]
pub(super) struct Records {
    pub(super) now: Mono,
    pub(super) sends: Sends,
    pub(super) topics: BTreeMap<TopicId, Topic>,
    pub(super) logs: BTreeMap<Place, Log>,
    /// The next offset of readers that go on by themselves, by their seeks.
    positions: FxHashMap<(ActorId, Place), (u32, i64)>,
    /// Acknowledged without an offset.
    pub(super) unplaced: Vec<BatchId>,
    pub(super) excuses: Excuses,
    /// When a process died last.
    died_at: Mono,
    /// Whether leaders learn from followers how far consumers may read.
    pub(super) has_followers: bool,
    pub(super) leaders: Leaders,
    /// Batches that the newest leader has acknowledged with `acks=1`, and their offsets. They may vanish with that
    /// leader, or with one to which it hands over, until either shows an end behind them.
    uncommitted: FxHashMap<Place, Vec<(BatchId, i64)>>,
    /// The last leader epoch that began with a handover.
    planned: FxHashMap<Place, i32>,
    /// What the world says is synced of partitions flushed now and then.
    synced: FxHashMap<Place, i64>,
    /// Up to where committed heads have partitions. No loss of their end takes that.
    pub(super) uploaded: FxHashMap<Place, i64>,
    /// The same, also for topics that have left the bucket.
    pub(super) ever_uploaded: FxHashMap<Place, i64>,
}

impl Records {
    pub(super) fn broken(&self, rule: Rule, what: String) -> Violation {
        Violation::new(rule, self.now, what)
    }

    /// A topic exists. Told by several clients, what is weakest holds.
    pub(super) fn created(&mut self, topic: TopicId, told: Topic) {
        let Some(known) = self.topics.get_mut(&topic) else {
            self.topics.insert(topic, told);
            return;
        };
        known.partitions = known.partitions.max(told.partitions);
        known.safety = known.safety.max(told.safety);
    }

    /// A topic has more partitions.
    pub(super) fn grown(&mut self, topic: TopicId, partitions: i32) {
        if let Some(known) = self.topics.get_mut(&topic) {
            known.partitions = known.partitions.max(partitions);
        }
    }

    /// From now on a topic's records may be gone.
    pub(super) fn going(&mut self, topic: TopicId) {
        let now = self.now;
        if let Some(known) = self.topics.get_mut(&topic) {
            known.going.get_or_insert(now);
        }
    }

    /// Nothing that was is left.
    pub(super) fn wiped(&mut self) {
        for topic in self.topics.values_mut() {
            topic.going.get_or_insert(self.now);
        }
        self.sends.wiped(self.now);
    }

    /// A producer was given an id.
    pub(super) fn producer(&mut self, id: i64, asked: Mono) -> Result<(), Violation> {
        if self.sends.given(id, asked) {
            return Ok(());
        }
        let what = format!("producer id {id} was given to two producers");
        Err(self.broken(Rule::Protocol, what))
    }

    /// A partition's log is at least so far on disk: no power cut takes that.
    pub(super) fn synced(&mut self, place: Place, end: i64) {
        let known = self.synced.entry(place).or_default();
        *known = end.max(*known);
    }

    /// The power of the only broker went.
    pub(super) fn power_cut(&mut self) {
        for (place, log) in &mut self.logs {
            let synced = self.synced.get(place).max(self.uploaded.get(place));
            let synced = synced.copied().unwrap_or(0);
            log.cut(Cut {
                at: self.now,
                firm: synced.min(log.first_damaged().unwrap_or(i64::MAX)),
                excuse: Excuse::Unsynced,
            });
        }
    }

    /// The new leader of this partition lacks committed records, as power cuts and unclean elections allow.
    pub(super) fn shortened(&mut self, place: Place) {
        let (now, uploaded) = (self.now, self.uploaded.get(&place).copied());
        let had = self.ever_uploaded.get(&place).copied().unwrap_or(0);
        let is_unclean = self.is_unclean(place);
        let log = self.log(place);
        log.cut(Cut {
            at: now,
            firm: uploaded.unwrap_or(0),
            excuse: match is_unclean {
                true => Excuse::UncleanElection,
                false => Excuse::UnsyncedOnTwoReplicas,
            },
        });
        if is_unclean && uploaded.is_none() {
            (log.deletable, log.deleted) = (log.deletable.max(had), 0);
            log.starts.restart(now, 0);
        }
    }

    fn is_unclean(&self, place: Place) -> bool {
        let topic = self.topics.get(&place.topic);
        topic.is_some_and(|it| it.safety == Safety::Unclean)
    }

    /// A process came up. What is damaged in a partition without a journal looks like its torn end: a
    /// start cuts off all that lies behind it, as Kafka's does.
    pub(super) fn started(&mut self) {
        for log in self.logs.values_mut() {
            if let Some(first) = log.first_damaged() {
                log.cut(Cut {
                    at: self.now,
                    firm: first.min(log.ends.last()),
                    excuse: Excuse::CutAtDamage,
                });
            }
        }
    }

    pub(super) fn sent(&mut self, attempt: &Attempt<'_>) -> Result<(), Violation> {
        // From now on its cuts count.
        self.log(attempt.place);
        let begun = self.sends.begin(self.now, attempt);
        begun.map_err(|what| self.broken(Rule::Protocol, what))
    }

    /// An attempt to send ended.
    pub(super) fn send_ended(
        &mut self,
        actor: ActorId,
        op: OpId,
        end: End<i64>,
    ) -> Result<(), Violation> {
        let Some(id) = self.sends.end(self.now, (actor, op), end) else {
            let what = format!("{op:?} of actor {} ended and never began", actor.0);
            return Err(self.broken(Rule::Protocol, what));
        };
        match end {
            End::Done(base) => self.acknowledged(id, base),
            End::Refused(code) => self.refused(id, code),
            End::Unknown => Ok(()),
        }
    }

    /// A batch was refused for its sequence, although all before it are acknowledged. That is right only for a repeated
    /// batch that its leader may never have had.
    pub(super) fn out_of_order(&self, actor: ActorId, op: OpId) -> Result<(), Violation> {
        let batch = self.sends.of(actor, op);
        let is_unknown =
            batch.is_in_doubt() && self.leaders.has_missed_batches(batch.place, batch.sent);
        if self.excuses.grant(Excuse::RefusedAnew, is_unknown) {
            return Ok(());
        }
        let place = self.place_name(batch.place);
        let what = format!(
            "{place} refuses the next batch for its sequence; {}",
            batch.story()
        );
        Err(self.broken(Rule::Protocol, what))
    }

    fn acknowledged(&mut self, id: BatchId, base: i64) -> Result<(), Violation> {
        let batch = self.sends.get(id);
        let place = batch.place;
        if !batch.promised || self.is_going(place) {
            return Ok(());
        }
        if self.has_followers && !batch.is_on_all() {
            if self.leaders.has_led_since(place, batch.sent) {
                self.uncommitted.entry(place).or_default().push((id, base));
            }
            return Ok(());
        }
        self.committed(id, base)
    }

    /// The leader of this epoch has all that the one before has acknowledged.
    pub(super) fn handed_over(&mut self, place: Place, epoch: i32) {
        self.planned.insert(place, epoch);
    }

    /// A partition has a new leader. It may lack a log start that was not acknowledged, and after a failure records with
    /// `acks=1`.
    pub(super) fn elected(&mut self, place: Place, epoch: i32) {
        if self.planned.get(&place) != Some(&epoch) || !self.leaders.was_led(place, epoch - 1) {
            let uncommitted = self.uncommitted.remove(&place).unwrap_or_default();
            self.excuses
                .grant(Excuse::LeaderAlone, !uncommitted.is_empty());
        }
        self.died_at = self.now;
        if let Some(log) = self.logs.get_mut(&place) {
            log.starts.restart(self.now, log.deleted);
        }
    }

    /// The newest leader has shown this end: what it acknowledged before it stays.
    fn commit_until(&mut self, place: Place, end: i64) -> Result<(), Violation> {
        let waiting = self.uncommitted.entry(place).or_default();
        let passed: Vec<_> = waiting.extract_if(.., |(_, base)| *base < end).collect();
        passed
            .into_iter()
            .try_for_each(|(id, base)| self.committed(id, base))
    }

    fn committed(&mut self, id: BatchId, base: i64) -> Result<(), Violation> {
        let batch = self.sends.get(id);
        let place = batch.place;
        if base < 0 {
            self.unplaced.push(id);
            return Ok(());
        }
        let (mut sent, values) = (batch.sent, batch.values.clone());
        // The only replica in sync goes on leading while it is cut off.
        if self.is_unclean(place) {
            sent = self.binding(place, sent);
        }
        let end = base + i64::try_from(values.len()).unwrap_or(0);
        for (offset, value) in (base..).zip(values) {
            self.see(place, offset, value, sent)?;
        }
        let now = self.now;
        let log = self.log(place);
        if log.is_uncut_since(sent) {
            log.ends.raise(now, end);
        }
        Ok(())
    }

    fn refused(&mut self, id: BatchId, code: i16) -> Result<(), Violation> {
        let batch = self.sends.get(id);
        let Some(copy) = batch.copies.first() else {
            return Ok(());
        };
        if !self.has_surplus(batch) || self.is_going(batch.place) {
            return Ok(());
        }
        let what = format!(
            "a batch was refused with error {code} and stands at offset {copy} of {}: {}",
            self.place_name(batch.place),
            batch.story(),
        );
        Err(self.broken(Rule::Refused, what))
    }

    /// Records before an offset were asked to go; all that there are for -1.
    pub(super) fn deleting_records(&mut self, place: Place, before: i64) {
        let before = if before < 0 { i64::MAX } else { before };
        let log = self.log(place);
        log.deletable = log.deletable.max(before);
    }

    /// Records before an offset are gone, as was answered to somebody who asked at that time.
    pub(super) fn deleted_records(
        &mut self,
        place: Place,
        asked: Mono,
        start: i64,
    ) -> Result<(), Violation> {
        if self.is_going(place) {
            return Ok(());
        }
        self.check_start(place, self.binding(place, asked), start)?;
        let now = self.now;
        let log = self.log(place);
        (log.deleted, log.deleted_at) = (log.deleted.max(start), now);
        Ok(())
    }

    /// A process died: a deletion that was shown to readers, but not acknowledged, may not have
    /// reached the disk.
    pub(super) fn died(&mut self) {
        self.died_at = self.now;
        for log in self.logs.values_mut() {
            log.starts.restart(self.now, log.deleted);
        }
    }

    /// The checkpoints were lost, and with them what says of deletions that the journal has forgotten.
    pub(super) fn rebuilt(&mut self) {
        for log in self.logs.values_mut() {
            self.excuses.grant(Excuse::LostCheckpoints, log.deleted > 0);
            log.deleted = 0;
            log.starts.restart(self.now, 0);
        }
    }

    pub(super) fn end_read(
        &mut self,
        place: Place,
        asked: Mono,
        end: i64,
    ) -> Result<(), Violation> {
        if self.is_going(place) {
            return Ok(());
        }
        self.check_end(place, self.binding(place, asked), end)
    }

    /// A consumer was told that its position does not exist. Only a cluster is judged: there a follower may say so, which
    /// can lack what the leader has.
    pub(super) fn out_of_range(
        &mut self,
        place: Place,
        asked: Mono,
        position: i64,
    ) -> Result<(), Violation> {
        let keeps_all = self.topics.get(&place.topic).is_some_and(|it| {
            it.safety == Safety::Durable && it.cleanup != Cleanup::Retention && it.going.is_none()
        });
        if !self.has_followers || !keeps_all {
            return Ok(());
        }
        let asked = self.binding(place, asked);
        let log = self.log(place);
        let kept = log.deletable..=log.ends.before(asked);
        if !kept.contains(&position) {
            return Ok(());
        }
        let what = format!(
            "offset {position} of {} is out of range, although the log has {kept:?}",
            self.place_name(place)
        );
        Err(self.broken(Rule::Reset, what))
    }

    /// A fetch was answered.
    pub(super) fn fetched(&mut self, fetched: &Fetched<'_>) -> Result<(), Violation> {
        if self.is_going(fetched.place) {
            return Ok(());
        }
        let has_old_start = self.has_start_of_follower(fetched);
        if !self.excuses.grant(Excuse::FollowersStart, has_old_start) {
            self.check_deleted(fetched)?;
            self.check_start(fetched.place, fetched.asked, fetched.log_start)?;
        }
        self.check_shown_end(fetched)?;
        self.check_offsets(fetched)?;
        for (offset, value) in fetched.records {
            self.see(fetched.place, *offset, *value, fetched.asked)?;
        }
        self.check_position(fetched)
    }

    /// Whether a follower shows an older log start than others have, and no deletion that was answered forbids it.
    fn has_start_of_follower(&mut self, fetched: &Fetched<'_>) -> bool {
        let is_of_follower = self.leaders.has_followed(fetched.place, fetched.asked);
        let log = self.log(fetched.place);
        is_of_follower
            && (0..log.starts.before(fetched.asked)).contains(&fetched.log_start)
            && (fetched.log_start >= log.deleted || fetched.asked <= log.deleted_at)
    }

    /// A leader that has just begun shows a lower high watermark until it has heard of all followers. It may do so to
    /// readers, who wait then, but not to those who ask for the end.
    fn check_shown_end(&mut self, fetched: &Fetched<'_>) -> Result<(), Violation> {
        let (place, asked, end) = (fetched.place, fetched.asked, fetched.high_watermark);
        let is_behind = self.has_followers && end < self.log(place).ends.before(asked);
        if self.excuses.grant(Excuse::NewLeader, is_behind) {
            return Ok(());
        }
        self.check_end(place, asked, end)
    }

    /// An end was given to somebody who asked at that time.
    pub(super) fn check_end(
        &mut self,
        place: Place,
        asked: Mono,
        end: i64,
    ) -> Result<(), Violation> {
        let now = self.now;
        let log = self.log(place);
        let known = log.ends.before(asked);
        if end < known {
            let what = format!(
                "the end of {} is {end}, after it was {known}",
                self.place_name(place)
            );
            return Err(self.broken(Rule::EndWentBack, what));
        }
        if log.is_uncut_since(asked) {
            log.ends.raise(now, end);
        }
        if self.leaders.has_led_since(place, asked) {
            self.commit_until(place, end)?;
        }
        Ok(())
    }

    /// A log start was given to somebody who asked at that time.
    pub(super) fn check_start(
        &mut self,
        place: Place,
        asked: Mono,
        start: i64,
    ) -> Result<(), Violation> {
        let now = self.now;
        let known = self.log(place).starts.before(asked);
        // Older versions of Fetch do not tell.
        if start < 0 {
            return Ok(());
        }
        if start < known {
            let what = format!(
                "the log start of {} is {start}, after it was {known}",
                self.place_name(place)
            );
            return Err(self.broken(Rule::StartWentBack, what));
        }
        self.check_asked(place, start)?;
        let went_back = self.log(place).starts.was_above(start);
        self.excuses
            .grant(Excuse::UnacknowledgedDeletion, went_back);
        // An answer of a process that died since may tell of a start that did not reach the disk.
        if asked > self.died_at {
            self.log(place).starts.raise(now, start);
        }
        Ok(())
    }

    /// Only retention moves the log start further than somebody has asked.
    pub(super) fn check_asked(&mut self, place: Place, start: i64) -> Result<(), Violation> {
        let asked = self.log(place).deletable;
        let has_retention = self.cleanup(place) == Cleanup::Retention;
        if start > asked && !self.excuses.grant(Excuse::Expired, has_retention) {
            let what = format!(
                "the log start of {} is {start}, and deletion was asked up to {asked} only",
                self.place_name(place)
            );
            return Err(self.broken(Rule::StartUnasked, what));
        }
        Ok(())
    }

    fn check_deleted(&mut self, fetched: &Fetched<'_>) -> Result<(), Violation> {
        let start = self.log(fetched.place).starts.before(fetched.asked);
        match fetched.records.first() {
            Some((offset, value)) if *offset < start => {
                let what = format!(
                    "{} at offset {offset} of {} was read after its log start was {start}",
                    name(*value),
                    self.place_name(fetched.place)
                );
                Err(self.broken(Rule::DeletedRead, what))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Offsets rise from the position on and stay below the high watermark. Only compaction leaves gaps.
    fn check_offsets(&self, fetched: &Fetched<'_>) -> Result<(), Violation> {
        let whole = self.cleanup(fetched.place) != Cleanup::Compaction;
        let place = || self.place_name(fetched.place);
        let mut next = fetched.position;
        for (offset, _) in fetched.records {
            if *offset < next {
                let what = format!("offset {offset} of {} came where {next} was due", place());
                return Err(self.broken(Rule::NonMonotonic, what));
            }
            if whole && *offset > next {
                let what = format!(
                    "offsets {next} to {} of {} are missing",
                    offset - 1,
                    place()
                );
                return Err(self.broken(Rule::Skipped, what));
            }
            next = offset + 1;
        }
        if !fetched.records.is_empty() && next > fetched.high_watermark {
            let what = format!(
                "offset {} of {} was read with a high watermark of {}",
                next - 1,
                place(),
                fetched.high_watermark
            );
            return Err(self.broken(Rule::BeyondHighWatermark, what));
        }
        Ok(())
    }

    /// Who reads on by itself goes on where it was.
    fn check_position(&mut self, fetched: &Fetched<'_>) -> Result<(), Violation> {
        let Reader::Assigned { seek } = fetched.reader else {
            return Ok(());
        };
        let place = fetched.place;
        let behind = fetched.records.last().map(|(offset, _)| offset + 1);
        let next = behind.unwrap_or(fetched.position);
        let key = (fetched.actor, place);
        let before = self.positions.insert(key, (seek, next));
        let Some((_, due)) = before.filter(|(same, _)| *same == seek) else {
            return Ok(());
        };
        let position = fetched.position;
        let rule = if position < due {
            Rule::NonMonotonic
        } else if position > due && self.cleanup(place) != Cleanup::Compaction {
            Rule::Skipped
        } else {
            return Ok(());
        };
        let what = format!(
            "a reader of {} asked for offset {position} where {due} was due",
            self.place_name(place)
        );
        Err(self.broken(rule, what))
    }

    /// What is known of a partition.
    pub(super) fn log(&mut self, place: Place) -> &mut Log {
        let topics = &self.topics;
        self.logs.entry(place).or_insert_with(|| {
            let topic = topics.get(&place.topic);
            Log::new(topic.is_none_or(|topic| topic.safety != Safety::Durable))
        })
    }

    /// Whether a topic's records may be gone, so that nothing is expected of them.
    pub(super) fn is_going(&self, place: Place) -> bool {
        let topic = self.topics.get(&place.topic);
        let is_going = topic.is_some_and(|topic| topic.going.is_some());
        self.excuses.grant(Excuse::RemovedTopic, is_going)
    }

    pub(super) fn cleanup(&self, place: Place) -> Cleanup {
        let topic = self.topics.get(&place.topic);
        topic.map_or(Cleanup::Never, |topic| topic.cleanup)
    }

    /// The time that binds the answer of a partition's leader to a question that was sent at `asked`.
    pub(super) fn binding(&self, place: Place, asked: Mono) -> Mono {
        let binding = self.leaders.binding(place, asked);
        self.excuses.grant(Excuse::DeposedLeader, binding < asked);
        binding
    }

    /// A partition in reports.
    pub(super) fn place_name(&self, place: Place) -> String {
        let topic = self.topics.get(&place.topic);
        let name = topic.map_or_else(|| place.topic.to_string(), |topic| topic.name.clone());
        format!("{name}-{}", place.partition)
    }
}
