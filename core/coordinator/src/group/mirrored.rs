//! Groups that a mirror follows. Such a group lives on one side.
//!
//! It is *held* while it lives at the source: the mirror stores its offsets, and no client can join or commit. Then it is
//! *opened*, and the mirror never writes to it again. A record in the group's own partition, its *mark*, says which.
//!
//! A mark counts only while its mirror follows a topic. So the entry of the metadata that promotes the last topic opens all
//! groups, without a request. A sweep then removes the marks.
//!
//! Being empty at the source does not open a group: a client must also have tried to join or commit
//! here. Groups are often empty for a moment, and a standby would stop following their offsets.
//!
//! A share group is held too, and is never opened: members can join once their topics are promoted.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_model::codec::{Encode, kafka};
use chronik_model::{ErrorCode, Mono, fields, mutant};

use super::offsets::record::OffsetValue;
use super::request::{CommittedPartition, GroupRequest};
use super::response::{GroupResponse, JoinResponse};
use super::share::ShareGroup;
use super::{CoordinatorRecord, Group, Groups, Step};
use crate::outcome::Record;
use crate::record::{Versions, versioned};
use crate::warrant::Warrant;

/// Key version of a mark. Kafka's tools pass over versions that they do not know.
pub(super) const MARK_KEY: i16 = 10_000;
/// The value of a mark has one version, which is not flexible.
pub(super) const MARK_VERSIONS: Versions = Versions {
    newest: 0,
    first_flexible: i16::MAX,
};
/// So long a held group counts as wanted after a client has tried it.
const WANTED_MS: i64 = 10_000;
/// An offset that stands still is written again after this time, so that its retention does not run out.
const REFRESH_MS: i64 = 3_600_000;

/// What a mirror wants done with one group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MirrorGroup {
    /// The group.
    pub group_id: String,
    /// Who asks.
    pub warrant: Warrant,
    /// The topics that `offsets` speak for.
    pub topics: Arc<BTreeSet<String>>,
    /// All offsets of those topics; `None` leaves them as they are.
    pub offsets: Option<Vec<CommittedPartition>>,
    /// What the group is afterwards; `None` removes its mark.
    pub stage: Option<MirrorStage>,
    /// When the source had the offsets, in ms since the Unix epoch; -1 to leave it.
    pub as_of_ms: i64,
    /// For people.
    pub note: String,
}

/// Where a mirrored group lives.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MirrorStage {
    /// At the source.
    Held,
    /// Here.
    Opened,
}

/// A group that has a mark.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MirroredGroup {
    /// The group.
    pub group_id: String,
    /// Where it lives.
    pub stage: MirrorStage,
    /// Whether a client was refused in the last seconds.
    pub is_wanted: bool,
    /// See [`MirrorGroup::as_of_ms`]. It is not stored: -1 after a load.
    pub as_of_ms: i64,
    /// See [`MirrorGroup::note`]. It is not stored.
    pub note: String,
}

/// The value of a mark's record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct MarkValue {
    mirror: Arc<str>,
    stage: MirrorStage,
}

/// A mark, with what is known of its group in memory only.
#[derive(Debug)]
pub(super) struct Mark {
    value: MarkValue,
    wanted_until: Option<Mono>,
    as_of_ms: i64,
    note: String,
}

impl Groups {
    /// Serves a mirror. Returns the group's mark, if it has one of this mirror afterwards.
    pub(super) fn mirror_group(
        &mut self,
        step: &mut Step<'_>,
        request: &MirrorGroup,
    ) -> Result<Option<MirroredGroup>, ErrorCode> {
        let (group_id, mirror): (Arc<str>, _) =
            ((*request.group_id).into(), &request.warrant.mirror);
        request.warrant.check(step.topics)?;
        if self.gives_way(step, request) {
            let value = request.stage.map(|stage| MarkValue {
                mirror: Arc::clone(mirror),
                stage,
            });
            let mut records = self.copied_offsets(step, &group_id, request);
            // The mark comes first when a hold begins and last when it ends: a large group takes several batches.
            let old = self.marks.get(&group_id).map(|mark| &mark.value);
            if old != value.as_ref() {
                let is_taken = old.is_none_or(|old| old.mirror != *mirror);
                if is_taken {
                    self.take_over(step, &group_id, mirror);
                }
                if !is_taken || request.stage != Some(MirrorStage::Held) {
                    let group_id = Arc::clone(&group_id);
                    records.push(CoordinatorRecord::Mark { group_id, value });
                }
            }
            for record in records {
                self.emit(step, record);
            }
        }
        let mark = self.marks.get_mut(&group_id);
        Ok(mark.filter(|it| it.value.mirror == *mirror).map(|mark| {
            if request.as_of_ms >= 0 {
                mark.as_of_ms = request.as_of_ms;
            }
            mark.note.clone_from(&request.note);
            mark.described(step, &group_id)
        }))
    }

    /// The groups that have a mark of this mirror.
    pub(super) fn list_mirrored(&self, step: &Step<'_>, mirror: &str) -> Vec<MirroredGroup> {
        if step.topics.mirror_version(mirror).is_none() {
            return Vec::new();
        }
        let marks = self.marks.iter();
        let own = marks.filter(|(_, mark)| *mark.value.mirror == *mirror);
        own.map(|(id, mark)| mark.described(step, id)).collect()
    }

    /// The refusal of a request with which a client would begin to use a held group. Every client tries again after it.
    pub(super) fn refuse_if_held(
        &mut self,
        step: &Step<'_>,
        request: &GroupRequest,
    ) -> Option<GroupResponse> {
        const WAIT: ErrorCode = ErrorCode::CoordinatorLoadInProgress;
        let group_id = request.group_id()?;
        let mark = self.marks.get_mut(group_id)?;
        if mark.value.stage != MirrorStage::Held
            || !mark.counts(step)
            || self.by_id.get(group_id).is_some_and(|it| !it.is_empty())
            || mutant!(HeldGroupJoined)
        {
            return None;
        }
        let commit = if let GroupRequest::CommitOffsets(commit) = request {
            Some(commit)
        } else if let GroupRequest::CommitTransactional(commit) = request {
            Some(&commit.offsets)
        } else {
            None
        };
        let refusal = if let GroupRequest::Join(join) = request {
            GroupResponse::Join(JoinResponse::failed(&join.member_id, WAIT))
        } else if matches!(request, GroupRequest::ConsumerHeartbeat(it) if it.member_epoch == 0) {
            let mirror = &mark.value.mirror;
            let message = format!("The group lives at the source of mirror {mirror}.");
            GroupResponse::ConsumerHeartbeat(Err((WAIT, message)))
        } else if matches!(request, GroupRequest::Streams(it) if it.joins()) {
            GroupResponse::Unavailable(WAIT)
        } else {
            // A member of the source's group is unknown here, and has to hear that.
            let commit = commit.filter(|it| it.fence.generation_or_epoch < 0)?;
            GroupResponse::CommitOffsets(vec![WAIT; commit.partitions.len()])
        };
        mark.wanted_until = Some(step.now.mono.plus_ms(WANTED_MS));
        Some(refusal)
    }

    /// The mirror at whose source a share group lives, if a member that joins with these topics would run its jobs again.
    pub(super) fn holder_of_jobs(
        &self,
        step: &Step<'_>,
        group_id: &str,
        topics: &[String],
    ) -> Option<&str> {
        let mark = self.marks.get(group_id)?;
        let is_held = mark.value.stage == MirrorStage::Held && mark.counts(step);
        let waits = is_held && topics.iter().any(|it| step.topics.awaits_promotion(it));
        waits.then_some(&*mark.value.mirror)
    }

    /// Tombstones of the marks whose mirror follows no topic any more.
    pub(super) fn lapsed_marks(&self, step: &Step<'_>) -> Vec<CoordinatorRecord> {
        // The question looks at topics, so it is asked once for each mirror.
        let mut counts = BTreeMap::new();
        let lapsed = self.marks.iter().filter(|(_, mark)| {
            !*counts
                .entry(mark.value.mirror.clone())
                .or_insert_with(|| mark.counts(step))
        });
        let tombstones = lapsed.map(|(group_id, _)| CoordinatorRecord::Mark {
            group_id: Arc::clone(group_id),
            value: None,
        });
        tombstones.collect()
    }

    /// Takes in the record of a mark.
    pub(super) fn apply_mark(&mut self, group_id: Arc<str>, value: Option<MarkValue>) {
        match value {
            Some(value) => {
                let mark = Mark {
                    value,
                    wanted_until: None,
                    as_of_ms: -1,
                    note: String::new(),
                };
                self.marks.insert(group_id, mark)
            }
            None => self.marks.remove(&group_id),
        };
    }

    /// Whether the mirror may write to the group.
    fn gives_way(&self, step: &Step<'_>, request: &MirrorGroup) -> bool {
        let group_id = request.group_id.as_str();
        let is_idle_share = self.of::<ShareGroup>(group_id).is_some_and(Group::is_empty)
            && request.offsets.as_ref().is_none_or(Vec::is_empty);
        let is_idle = (is_idle_share || self.get(group_id).is_none_or(Group::is_disposable))
            && self.pending.of_group(group_id).is_none();
        let is_free = match self.marks.get(group_id).filter(|mark| mark.counts(step)) {
            Some(Mark { value, .. }) => {
                value.mirror == request.warrant.mirror
                    && (value.stage == MirrorStage::Held || mutant!(OpenedGroupRewound))
            }
            None => {
                let topics = self.offsets.of_group(group_id).into_iter().flatten();
                let is_unused = topics.flat_map(|it| it.1.values()).all(|it| it.is_copied);
                request.stage.is_some() && (is_unused || request.warrant.replaces)
            }
        };
        is_idle && is_free
    }

    /// Holds a group. It becomes one that only keeps offsets: those of any other expire by the time at which it became empty.
    fn take_over(&mut self, step: &mut Step<'_>, group_id: &Arc<str>, mirror: &Arc<str>) {
        let mut records = vec![CoordinatorRecord::Mark {
            group_id: Arc::clone(group_id),
            value: Some(MarkValue {
                mirror: Arc::clone(mirror),
                stage: MirrorStage::Held,
            }),
        }];
        let group = self.get(group_id).filter(|it| it.is_disposable());
        records.extend(group.map_or_else(Vec::new, Group::tombstones));
        for (topic, partitions) in self.offsets.of_group(group_id).into_iter().flatten() {
            records.extend(partitions.iter().map(|(partition, value)| {
                let commit_ms = step.now.wall_ms;
                let value = OffsetValue {
                    commit_ms,
                    ..value.clone()
                };
                offset_record(group_id, topic, *partition, Some(value))
            }));
        }
        for record in records {
            self.emit(step, record);
        }
    }

    /// The records that make the group's offsets those of the request.
    fn copied_offsets(
        &self,
        step: &Step<'_>,
        group_id: &Arc<str>,
        request: &MirrorGroup,
    ) -> Vec<CoordinatorRecord> {
        let Some(offsets) = &request.offsets else {
            return Vec::new();
        };
        let commit_ms = step.now.wall_ms;
        let fresh_ms = commit_ms - REFRESH_MS.min(step.config.offsets_retention_ms / 4);
        let mut records = Vec::new();
        let mut copied = BTreeSet::new();
        for it in offsets {
            copied.insert((it.topic.as_str(), it.partition));
            let value = OffsetValue {
                offset: it.offset,
                leader_epoch: -1,
                metadata: it.metadata.as_str().into(),
                commit_ms,
                expire_ms: None,
                topic_id: it.topic_id,
                is_copied: true,
            };
            let is_same = |old: &OffsetValue| {
                old.commit_ms > fresh_ms
                    && OffsetValue {
                        commit_ms,
                        ..old.clone()
                    } == value
            };
            if !(self.offsets.get(group_id, &it.topic, it.partition)).is_some_and(is_same) {
                records.push(offset_record(
                    group_id,
                    &it.topic,
                    it.partition,
                    Some(value),
                ));
            }
        }
        let kept = self.offsets.of_group(group_id).into_iter().flatten();
        for (topic, partitions) in kept.filter(|(topic, _)| request.topics.contains(&***topic)) {
            let gone = (partitions.keys()).filter(|it| !copied.contains(&(&**topic, **it)));
            records.extend(gone.map(|partition| offset_record(group_id, topic, *partition, None)));
        }
        records
    }
}

impl Mark {
    fn counts(&self, step: &Step<'_>) -> bool {
        step.topics.mirror_version(&self.value.mirror).is_some()
    }

    fn described(&self, step: &Step<'_>, group_id: &str) -> MirroredGroup {
        MirroredGroup {
            group_id: group_id.to_owned(),
            stage: self.value.stage,
            is_wanted: self.wanted_until.is_some_and(|until| step.now.mono < until),
            as_of_ms: self.as_of_ms,
            note: self.note.clone(),
        }
    }
}

fields! { kafka:
    struct MarkValue { mirror, stage }
    enum MirrorStage { 0 => Held, 1 => Opened; otherwise Opened }
}

impl MarkValue {
    /// The record of a group's mark.
    pub(super) fn encode(group_id: &str, value: Option<&Self>) -> Record {
        Record {
            key: versioned(MARK_KEY, false, |key| key.string(group_id)),
            value: value.map(|it| versioned(0, false, |out| it.write(out))),
        }
    }
}

fn offset_record(
    group_id: &Arc<str>,
    topic: &str,
    partition: i32,
    value: Option<OffsetValue>,
) -> CoordinatorRecord {
    CoordinatorRecord::OffsetCommit {
        group_id: Arc::clone(group_id),
        topic: topic.into(),
        partition,
        value,
    }
}
