//! Every reason for which the simulator accepts what would otherwise break a promise.
//!
//! An excuse is as narrow as its reason, and each use is counted. A range of seeds prints the counts, so that an excuse
//! which hides a whole check shows.

use std::cell::Cell;

macro_rules! excuses {
    ($($excuse:ident $name:literal: $reason:literal,)+) => {
        /// Why something that looks like a broken promise is none.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Excuse {
            $(#[doc = $reason] $excuse,)+
        }

        impl Excuse {
            /// Every excuse, with its name and its reason.
            pub const ALL: &'static [(Self, &'static str, &'static str)] =
                &[$((Self::$excuse, $name, $reason),)+];
        }
    };
}

excuses! {
    RemovedTopic "removed-topic":
        "Nothing is expected of a topic whose removal was asked for, or whose only disk was replaced.",
    Expired "expired":
        "Retention moves the log start without being asked. Every record from that start on has to be there.",
    Superseded "superseded":
        "Compaction takes a record if a later one has the same key.",
    Unsynced "unsynced":
        "With `flush.messages` above 1, a power cut of the only broker takes any suffix that was not synced.",
    UnsyncedOnTwoReplicas "unsynced-on-two-replicas":
        "With `flush.messages` above 1, a new leader may lack committed records of a partition if two of its replicas have died, one with its power.",
    UncleanElection "unclean-election":
        "An unclean election loses what the new leader lacks, also what the old leader still writes, but nothing that a committed head has. Without a head the log starts where the new leader's does.",
    DamagedBatch "damaged-batch":
        "A damaged batch on the only disk is answered with an error. If its header is hit, so may be the rest of its segment.",
    CutAtDamage "cut-at-damage":
        "With `flush.messages` above 1, a start takes a damaged batch for the torn end of the log, and cuts the log there.",
    OfflineAtDamage "offline-at-damage":
        "A start that meets a damaged batch behind its checkpoint can not know producers and transactions. It leaves that partition of the only disk offline.",
    UnacknowledgedDeletion "unacknowledged-deletion":
        "A log start that readers saw goes back if its broker dies or loses the lead before DeleteRecords is answered.",
    LostCheckpoints "lost-checkpoints":
        "Deleted records may be there again after both checkpoints of the only disk were damaged.",
    ForgottenEnd "forgotten-end":
        "A log without records begins at offset 0 again if the only disk was too full for its empty file, and then loses both checkpoints. It stays offline if its old batches in the journal have a gap. The run ends.",
    StrayRetry "stray-retry":
        "A batch that is sent by name while its topic is removed may reach the next topic of that name.",
    LeaderAlone "leader-alone":
        "A record with `acks=1` may vanish with a leader that fails, until a leader has shown a high watermark behind it. A planned change counts as a failure only if the leader may hang or is cut off, if it has been waited for 3 s, or below feature version 4 unless it is a stop.",
    NewLeader "new-leader":
        "Fetch may show a lower high watermark until a new leader has heard of all followers. ListOffsets may not.",
    FollowersStart "followers-start":
        "A follower shows the log start that it has last heard of, so retention reaches its readers later. A start below an answered DeleteRecords is not excused.",
    RefusedAnew "refused-anew":
        "A leader that has begun anew at the log start may refuse a repeated batch for its sequence.",
    StoredAnew "stored-anew":
        "A leader that has begun anew may store a repeated batch again if the first copy lies before its start.",
    DeletedAtSource "deleted-at-source":
        "A replica that has begun anew at the log start of a mirror's source may lack the records before it, although the next leader still has them.",
    StoppedTiering "stopped-tiering":
        "While a copy of the cluster owns the bucket, a new replica waits if its leader lacks records that no catalog names. If all other partitions heal, the run ends with a scan of the leaders' logs.",
    CrashedInElr "crashed-in-elr":
        "A member of the ELR whose disk lost data may lack committed records. The controller compares its log before it leads.",
    SilentVoter "silent-voter":
        "A voter may win the quorum without a committed entry that a `rollback` has taken, after 100 ms without a refusal or 5 s after one. Nothing is promised from then on, so the run ends.",
    DeposedLeader "deposed-leader":
        "A leader or coordinator that has not heard of its successor answers with what was true when the successor began. OffsetFetch with `require_stable` may not.",
    MisledMember "misled-member":
        "A member that a deposed coordinator still answers may keep a partition that another member is given.",
    StableAtLogStart "stable-at-log-start":
        "The last stable offset is never below the log start, also where a transaction begins before it.",
    StableAtBucketEnd "stable-at-bucket-end":
        "The last stable offset is never below the end of the bucket. Each transaction there is decided, though a replica may not show its marker yet.",
    ForgottenHighWatermark "forgotten-high-watermark":
        "After a crash a replica may show an older high watermark, although compaction has taken transactions that ended behind it.",
    PassedByLogStart "passed-by-log-start":
        "A share group finishes the records that a leader's log start has passed, and passes over their acknowledgements. An unfinished one that came while the group read may be passed only by a deletion, by `retention.bytes` in a group without delay and back-off, or after it has been due for `retention.ms` by the latest clock of a leader. That time is not judged if no client has learnt its timestamp.",
    ResetOffsets "reset-offsets":
        "A share group delivers records again from the offset to which it was reset, and after its offsets were deleted. A change without a clear answer may be made at any later time.",
    DeliveredInDoubt "delivered-in-doubt":
        "After an unclean election, a share group gets finished records again if its state does not show that the new log has the same.",
    ClockAhead "clock-ahead":
        "The end of a back-off, and with order by key that of a lock, is stored as a time of day. It comes early by as much as a leader's clock is ahead of the one that stored it.",
    UnseenAttempts "unseen-attempts":
        "Each ShareFetch whose answer was lost may have used up one attempt of a record. A redrive still has to find that record.",
    LaggingMetadata "lagging-metadata":
        "A broker judges logins, rights and quotas by its own metadata, which may lack a change that was acknowledged.",
    FailingDisk "failing-disk":
        "A broker does not start while its disk fails on purpose.",
    LostVote "lost-vote":
        "A voter that has lost its vote with both checkpoints refuses to start, and gets an empty disk.",
}

/// How often each excuse was used. Checks that only look at the history count, too.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Excuses([Cell<u64>; Excuse::ALL.len()]);

impl Default for Excuses {
    fn default() -> Self {
        Self(std::array::from_fn(|_| Cell::new(0)))
    }
}

impl Excuses {
    /// Counts one use of `excuse` if it `applies`, and returns that. Call it last, when nothing else would keep the promise.
    pub fn grant(&self, excuse: Excuse, applies: bool) -> bool {
        self.0[excuse as usize].update(|count| count + u64::from(applies));
        applies
    }

    /// Adds the uses that `other` has counted.
    pub fn add(&self, other: &Self) {
        for (own, other) in self.0.iter().zip(&other.0) {
            own.update(|count| count + other.get());
        }
    }

    /// The name of each excuse, with its uses.
    pub fn counts(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let names = Excuse::ALL.iter().map(|(_, name, _)| *name);
        names.zip(self.0.iter().map(Cell::get))
    }
}

#[cfg(test)]
mod tests {
    use super::Excuse;

    #[test]
    fn the_manual_has_every_excuse_with_its_reason() {
        let page = include_str!("../../../../docs/internals/simulation.md");
        let rows = Excuse::ALL.iter();
        let rows = rows.map(|(_, name, reason)| format!("| `{name}` | {reason} |\n"));
        let table: String = rows.collect();
        assert!(
            page.contains(&table),
            "docs/internals/simulation.md needs:\n{table}"
        );
    }
}
