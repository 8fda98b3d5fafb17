//! Deliberate bugs, for the proof that the simulator finds them.
//!
//! [`mutant!`](crate::mutant!) marks the place of one: a literal `false` in every build but those with
//! `--cfg mutants`. There it asks whether the bug is the one that was chosen for this thread, as the
//! simulator runs each seed in one thread.
//!
//! ```
//! if chronik_model::mutant!(AckBeforeSync) {
//!     unreachable!("no build that anybody uses has bugs on purpose");
//! }
//! ```

/// Whether a deliberate bug is switched on.
#[cfg(not(mutants))]
#[macro_export]
macro_rules! mutant {
    ($name:ident) => {
        false
    };
}

/// Whether a deliberate bug is switched on.
#[cfg(mutants)]
#[macro_export]
macro_rules! mutant {
    ($name:ident) => {
        $crate::mutant::is_on($crate::mutant::Mutant::$name)
    };
}

/// Says that a test fails with a deliberate bug which seeds find too rarely. `cargo xtask mutants` holds it to that.
#[macro_export]
macro_rules! killed_by {
    ($name:ident, $test:ident) => {
        #[cfg(mutants)]
        #[allow(
            non_snake_case,
            reason = "`cargo xtask mutants` finds it by the mutant's name"
        )]
        mod $name {
            #[test]
            #[should_panic]
            fn is_killed() {
                $crate::mutant::set(Some($crate::mutant::Mutant::$name));
                super::$test();
            }
        }
    };
}

#[cfg(mutants)]
pub use chosen::{Mutant, is_on, reached, set};

#[cfg(mutants)]
mod chosen {
    use std::cell::Cell;
    use std::fmt;
    use std::str::FromStr;

    macro_rules! mutants {
        ($($name:ident: $broken:literal,)+) => {
            /// A deliberate bug.
            #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
            pub enum Mutant {
                $(#[doc = $broken] $name,)+
            }

            impl Mutant {
                /// Every one with its name and what is broken.
                pub const ALL: &'static [(Self, &'static str, &'static str)] =
                    &[$((Self::$name, stringify!($name), $broken),)+];
            }
        };
    }

    mutants! {
        AckBeforeSync: "a produce is acknowledged once it is appended, before the journal has it",
        HighWatermarkBeforeDurable: "the high watermark goes to the end of the log with whatever is durable first",
        HighWatermarkOffByOne: "the high watermark is one beyond the stable end",
        SkipDirectorySync: "recovery syncs the segments that it wrote, but not their names",
        SkipCheckpointSync: "a checkpoint is put in place without syncing it or its name",
        FrameChecksumIgnored: "replay of the journal takes frames whose checksum is wrong",
        StaleLapReplayed: "replay goes on into what an earlier lap left behind the newest frame",
        LiveRingOverwritten: "the journal goes round its ring without waiting for a trim",
        LentJournalWaitsForTrim: "an event loop that finds the journal full keeps it, and waits for a trim",
        LogNotOpened: "the journal is never told what a log id means",
        FailedSyncRetried: "a sync that failed is tried again, and believed the second time",
        TrimBeforeSync: "what is written to a segment counts as synced, so the journal forgets it too early",
        RecoveryNotSynced: "recovery writes segments and begins anew without syncing them",
        ScanChecksumIgnored: "recovery of a log that does not journal takes batches unchecked",
        UnwrittenEvicted: "the hot tail lets go of batches that are not in a segment yet",
        FullDiskIgnored: "a segment write that found no space counts as done",
        ReadChecksumIgnored: "batches are served from disk without checking their checksum",
        ReadSkipsABatch: "a read that begins with the last record of a batch in memory passes it over",
        LogIdReused: "a start after a crash hands out log ids that the journal has used",
        LogStartForgotten: "replay does not hear of a log start",
        DeleteRecordsAnsweredEarly: "DeleteRecords is answered before the new log start is durable",
        RetentionTakesAll: "retention deletes closed segments of topics that keep everything",
        RetentionHidesSegment: "with `retention.ms`, a read passes over the oldest segment, as if that had expired",
        CompactionDropsCompressed: "compaction drops a compressed batch whole when one of its records goes",
        DamageSpreads: "a damaged batch makes the batches behind it unreadable, too",
        CompactionDropsNewest: "compaction drops the newest record of a key",
        BulkWithoutSync: "a commit in bulk is acknowledged once its segment is written, before it is synced",
        SwitchWithoutSync: "a log begins to journal without a sync of what it had written before",
        EndTurnForgets: "the end of a turn passes over the last log that waits for its segment write",
        FetchAsksForEachShard: "a Fetch stands in line for memory again for each shard, while it holds the records of those before",
        QueueHasNoTime: "a node takes in as many batches as its memory holds, however slow its disk is",
        SlowSendersTakeAll: "memory is promised to slow senders until none is left for others",
        SegmentsPileUp: "a log goes on through the journal, however many of its segments wait to be made",
        NothingPassesWindow: "a log with a few batches waits for its turn behind those that fill a follower's window",
        StalledKeepMemory: "a connection that does not move keeps its memory while others wait",
        BulkWaitsInBackground: "a commit past the journal waits for its log's sync in the queue of a trim",
        ProducersNotInCheckpoint: "checkpoints leave out the idempotent producers",
        ProducersForgotten: "replay appends batches but does not learn their producers",
        ProducersAheadOfLog: "recovery keeps what producers wrote behind the end of the log",
        AbortedBatchRepeated: "a batch that reuses the sequences of an aborted one is acknowledged as its repetition",
        WindowOfOne: "of an idempotent producer only the newest batch is known again",
        DuplicateAnsweredEarly: "a duplicate is acknowledged before its original is durable",
        RunToldOneOffset: "requests that are decided together are all told the offset of the first",
        SequenceGapAccepted: "a batch whose sequence leaves a gap is appended",
        OldProducerEpochAccepted: "a batch of a producer's earlier epoch is appended",
        OldEpochDeduplicated: "a batch of a new producer epoch is taken for a duplicate of the epoch before",
        OpenTransactionsNotInCheckpoint: "checkpoints leave out the open transactions",
        TruncationKeepsProducers: "a truncation keeps what producers and their transactions did behind the new end",
        StableBeforeMarkerCommitted: "the last stable offset passes a transaction whose marker is not below the high watermark",
        StableEarlyIfCompacted: "in a compacted log the last stable offset passes a transaction once it has a marker",
        StableEarlyAfterDeletion: "the same in a log that has lost its start",
        ZombieCommitsOffsets: "a member that has lost its partitions may commit their offsets in a transaction",
        InputRepeated: "the simulated transformer reads offsets while faults happen, and then applies each input again that it has just committed",
        AbortedOfAnotherView: "a read of a closed segment is told the aborted transactions in memory, not those in its file",
        MarkerCompactedEarly: "compaction removes a marker although batches of its transaction stay",
        RepliesOutOfOrder: "replies leave a connection as they are ready",
        FetchBeyondHighWatermark: "a fetch reads to the end of the log",
        DeletedRecordsServed: "a fetch may begin before the log start",
        CommitAnsweredEarly: "a group's replies leave before its records are durable",
        GroupLoadStopsShort: "loading a coordinator leaves out the last batch",
        TombstonesIgnored: "loading a coordinator passes over tombstones",
        AnswersBeforeLoaded: "a coordinator answers while it is being loaded",
        OlderCommitWins: "of several commits of one partition, the oldest counts when loading",
        StaleMemberCommits: "a member of an earlier generation or epoch may commit",
        HandedOutBeforeRevoked: "a member is given partitions that another has not given back",
        GroupReplyForgotten: "a group's reply waits for the next record even if it is safe already",
        LateEndTxnAccepted: "an EndTxn with the epoch of the last transaction ends the next one",
        PreparedNotResumed: "a new coordinator completes decided transactions without sending their markers",
        PreparedCommitAborted: "a new coordinator sends abort markers for a transaction that was committed",
        MarkersBeforeCommit: "markers leave before the record of their decision is committed",
        EpochOverflows: "a producer whose epochs are used up gets no new producer id",
        MarkerAnsweredBeforeOffsets: "a commit marker is answered although its group has not taken the offsets yet",
        MetadataAnsweredEarly: "the controller answers before its records are durable",
        ProducerIdsAnsweredEarly: "producer ids are handed out before their block is durable",
        StopForgetsLateWrites: "a stop ends the journal while clients still write",
        MetadataTrimmedEarly: "the metadata log lets go of entries before their snapshot is durable",
        PositionBeforeSync: "a follower's position counts before its disk has the records",
        AskedEndCounts: "a leader counts what it has sent a follower, although that follower's disk is not so far",
        NothingIsPaced: "the disk gets all background work at once",
        WriteBackStarves: "write-back yields to commits however much they write",
        ScarceBytesWrittenTwice: "a disk that is short of bytes keeps the highest threshold for bypassing the journal",
        BulkNeverEnds: "a log bypasses the journal for as long as any record waits",
        CatchUpSharesFetcher: "replicas that catch up are fetched together with those that only compare",
        PushIgnoresWindow: "a leader sends a follower more than its window",
        OneLogFillsWindow: "one partition may take all of a stream's window",
        PushesOvertake: "a push may overtake the one before it on its way to the event loop",
        EveryBatchPushedAtOnce: "batches with `acks=1` are pushed while earlier ones are not confirmed",
        FetchKeepsSubscription: "a late Fetch takes a follower's position back, and its stream does not name it again",
        SubscriptionOutlivesEpoch: "a follower's stream goes on in a new leader epoch, without a comparison of the logs",
        FencedReportForgotten: "what a fenced follower has reported does not count once it is unfenced",
        HighWatermarkWaitsForBatches: "a follower hears of a high watermark only with the next batch or ping",
        LostStreamKeepsSubscriptions: "a follower waits for batches on a connection that is lost",
        AnyPushContinues: "a follower takes a push that does not continue its log",
        TransferHasDeadline: "a connection between nodes is given up while a large frame moves on it",
        UnknownSubscriptionStays: "a follower leaves a leader its subscriptions of a lost connection",
        RestartedBrokerLeads: "a broker that has just restarted is elected like any other",
        StepsNeverPause: "compaction and discards go on at full speed beside late commits",
        DiskNeverSlowsDown: "background work takes the delay of a disk that others keep busy for its own",
        CatchUpStaysSmall: "a catch-up keeps its small answers although its lag grows",
        NewReplicasAtOnce: "a node opens all new replicas that it follows in one step",
        NewReplicaKeepsLog: "a compacted log that was never in sync goes on under another leader",
        KeptBatchHoldsAnswer: "a follower keeps a whole answer in memory for a large batch that is only a part of it",
        LaterCommitVouches: "a commit counts as durable once one that began later is written",
        OldPositionCounts: "a follower's position counts although it is one of an earlier leader epoch",
        HighWatermarkOfLeaderAlone: "the high watermark is the leader's own durable end, whatever followers have",
        ProduceNotVerified: "the first batch of a transaction is appended without asking its coordinator",
        VerificationOutlivesMarker: "a coordinator's yes still counts after the marker of that transaction has arrived",
        LateMarkerAccepted: "a delayed copy of a marker is appended after the copy that was sent later",
        LogsNotCompared: "a follower keeps records that its new leader does not have",
        NewLeaderCommitsItsLog: "a new leader takes its whole log for committed",
        MinIsrIgnored: "the high watermark moves although the ISR is smaller than min.insync.replicas",
        FollowerJoinsEarly: "a follower joins the ISR before it has all committed records",
        ShrinkCountsAtOnce: "a leader stops waiting for a follower before the controller has removed it from the ISR",
        DeadFollowerJoins: "the controller adds a follower to the ISR that was fenced or restarted since its Fetch",
        LazyAckedByLeaderAlone: "with `flush.messages` above 1, `acks=all` does not wait for followers",
        FencedBrokersNotPlaced: "a new partition is refused while one of the brokers that it needs is fenced",
        AlwaysEligible: "a replica stays eligible although enough others go on without it",
        AnyReplicaLeads: "a replica that is neither in sync nor eligible is elected",
        CrashedReplicaLeadsAlone: "a crashed replica leads without a second log to compare with",
        WipedDiskStaysEligible: "a broker with a new data directory keeps its place in the ELR",
        LevelUsedBeforeMark: "shards act on a raised level before `meta.properties` names it",
        SnapshotForgetsLevel: "a snapshot of the metadata leaves out the level",
        RaiseWithoutEveryNode: "the level is raised although a member is away, or does not know it",
        LowerLevelHeard: "a node listens to a node that does not know the cluster's level",
        LowerLevelAdmitted: "the controller admits a node that does not know the cluster's level",
        FoundedAboveFounder: "a cluster begins at a level that one of its founders does not know",
        RestartLockGivenTwice: "the controller grants the restart lock while another node has it",
        RollCallSkipped: "a voter that has just started is trusted to have all entries that it had confirmed",
        SlowByItself: "a node is demoted for a slow disk although the others are as slow",
        LoadTakenForSlowness: "a node is demoted for the time that records and pings wait in its own queue",
        RequestsTimeOutInSockets: "a connection stays open although its sockets hold more than its client waits for",
        LaggardStaysInSync: "a follower that gets no records stays in the ISR for the whole of its lag, also in a handover",
        HandoverAtOnce: "a leader hands over before its followers have what it has acknowledged",
        HandoverTakesRecords: "a leader acknowledges further records while it hands over",
        HangingLeaderAwaited: "a planned change of leader waits for a leader whose disk hangs",
        UnreachableLeadsOn: "a node that no follower reaches keeps its partitions, because it answers pings",
        ComplaintIgnored: "a voter keeps a silent controller for which the records of another broker wait",
        SilentByItself: "a node counts as silent although the others are too",
        OneWitnessSuffices: "a node is demoted on the word of one other node",
        DemotedBelowTwoCopies: "a demoted node leaves an ISR of two",
        DemotedLeavesOneCopy: "with `min.insync.replicas=1`, a leader goes on alone while a slow replica is demoted",
        ReturnLeavesOneCopy: "with `min.insync.replicas=1`, a leader goes on alone before a node that was slow has caught up",
        DemotedNeverNeeded: "a demoted node stays out of an ISR that has become too small",
        CopyIgnoresDisk: "a copy begins on a node that has no room for it",
        PausedCopyStays: "a node that runs short keeps its unfinished copies",
        BalancerReturns: "the controller moves a partition back to a node that it has just left",
        DemotedLeadsOn: "a demoted node keeps its partitions",
        RelapseForgotten: "a node that is demoted again returns as soon as the first time",
        CutOffLeaderWrites: "a leader whose lease is over goes on taking records",
        HungLeaderKeepsLease: "a broker that can not store metadata goes on naming itself as leader",
        DiskWaitsNeverEnd: "a request that is at the disk waits for as long as that hangs",
        BulkNotTimed: "a write or sync past the journal can hang without making the broker stuck",
        EarliestClockStamps: "while clocks disagree, the earliest one also checks and stamps records",
        OwnClockTrusted: "a broker goes by its own wall clock, however far that is from the others'",
        LapseNotChecked: "a lease holds again as soon as the controller answers, whatever that has decided meanwhile",
        WaitingFetchCounts: "a Fetch that has waited through a pause shows that its follower is still there",
        OneFollowerKeepsLeader: "a leader without a lease goes on while any follower fetches",
        FetchingIsrIgnored: "a leader without a lease resigns although its whole ISR fetches",
        StableOffsetsUnconfirmed: "a coordinator that may have a successor answers OffsetFetch with `require_stable` from its memory",
        RefusedClientKept: "a leader that has resigned names itself to the clients that it refuses",
        JavaClientKept: "a leader that has resigned repeats its guess to Java's client, which then asks no other node",
        PredecessorGetsWholeSession: "the silence of a controller counts only from the election of the next one",
        DeadLeaderNamed: "Metadata is answered without a look whether the other brokers still run",
        DemotedCountsAsHealed: "the status calls a node healed that is demoted and still in every ISR",
        ServedAfterFailedLogin: "a connection whose login has failed is served until it is closed",
        RemovedUserStays: "the removal of a user is acknowledged and has no effect",
        TeamForgetsOwnRequest: "the topics of one request are each held to their team's limit alone",
        BurstOfGroupsUnbounded: "a shard takes all groups that are left to a team before the next count",
        SnapshotForgetsUsers: "a snapshot of the metadata leaves out the users",
        SnapshotForgetsAcls: "a snapshot of the metadata leaves out the ACLs",
        AllowBeatsDeny: "the first ACL that applies decides, even an ALLOW before a DENY",
        QuotaPerFrontend: "each event loop counts quotas by itself",
        DelayNotEnforced: "a reply names a delay, and its connection is read all the same",
        TunnelNotIntroduced: "a tunnel does not name its client, so the leader checks the rights of the forwarding node",
        HeldRequestOvertaken: "a request that is not staged passes the held ones of its connection",
        HeldReleasedOutOfOrder: "a held request goes on when its own object is done, before earlier ones",
        HeldDroppedAtClose: "held requests with acks=0 are dropped when their connection closes",
        HeldWithoutTimeout: "a held request waits for the bucket for as long as that takes",
        FailingStoreAwaited: "requests are held however many objects have failed",
        SilentReplicaAwaited: "requests wait for a replica however many loads it has missed",
        LoadNotChecked: "a replica says that it has loaded records whose checksum is wrong",
        EveryReplicaHasLoaded: "a node that has not loaded a batch is sent only its header",
        OldReferenceUsed: "a reference is used after its holders may have dropped the records",
        LoadedKept: "loaded records that nobody takes stay in memory",
        ReferenceForAnyPartition: "a reference gives its records to any partition",
        ClientReferenceForwarded: "a reference that a client has made up goes through a tunnel",
        StagedGapNotDoubted: "the leader of a staged topic takes a first batch behind a gap",
        FollowerSaysOutOfRange: "a follower that is shown as the leader answers OFFSET_OUT_OF_RANGE",
        CutOffFollowerStandsIn: "a follower without a lease goes on in the leader's place",
        StandInEndsEarly: "a follower that is shown as the leader ends a partition before an acknowledged record",
        LeftObjectsStay: "nobody deletes the objects that their writers have left",
        LostForwardRefused: "a forwarded batch whose leader does not answer is reported as refused",
        RefusalOrphans: "a mirror takes a topic that the source refuses to describe for deleted",
        NewTopicFollowed: "a mirror goes on with a topic that the source has created anew",
        FenceIsCopied: "a mirror copies the settings and ACLs by which it has fenced the source",
        PromotedUnfenced: "a promotion does not wait until the fenced source stands still",
        PromotedInTransaction: "a promotion does not wait for the source's open transactions",
        PromotedBehind: "a promotion opens a partition that lacks the source's last records",
        PromotedWithoutIsr: "a promotion takes a leader's end before the whole ISR has exactly that",
        LateRecordsIgnored: "records that reach the source after a promotion are not quarantined",
        ReverseCutsByEpochs: "a reversed mirror cuts its logs by leader epochs, and not at the cutover point",
        GapNotedLate: "a mirror that writes back to Kafka sends a batch before it has noted the gap in front of it",
        MirroredTakesProduce: "a topic that is mirrored or fenced takes the records of producers",
        MirroredTakesMarkers: "a mirrored topic takes the markers of this cluster's coordinators",
        MirroredRetention: "retention deletes records of a mirrored topic that its source still has",
        StaleCopierAppends: "a leader takes batches from the copier of another leader epoch",
        CopierAppendsAnywhere: "a leader takes the source's batches from a copier that names another log end",
        CopyAnsweredEarly: "a copier is answered before the high watermark has passed its batches",
        HoleKeepsTransactions: "a log that begins anew beyond its end keeps its open transactions",
        SealedTakesBatches: "a sealed topic takes the source's batches",
        SourceEpochAboveOurs: "a leader takes a batch whose leader epoch is not below its own",
        CutOnlyAtLeader: "only the leader carries out the cut of a mirrored log",
        CutRepeated: "a replica forgets that it has carried out a cut, and cuts again after a start",
        StaleCutoverAccepted: "a topic is opened with an end that an earlier leader reported",
        TailBehindCutoverKept: "a replica of an opened topic keeps the source's batches behind the cutover point",
        SkipIgnored: "an opened log gives out the offsets that a failover was told to skip",
        OpenedWithoutAborts: "the leader of an opened topic leaves the source's transactions open",
        MirroredCoordinatorEpochCounts: "the coordinator epoch of a mirrored marker fences this cluster's coordinators",
        ProducerIdsFromZero: "a cluster gives out the producer ids that Kafka gives out",
        MirroredProducersMistaken: "an opened log takes a producer of this cluster for the source's with the same id",
        DeletedIdReturns: "a mirrored topic gets the id of a topic that this cluster has deleted",
        CopyForgetsRestore: "the copy of a restored topic waits for markers that its restored batches never had",
        SnapshotForgetsMirrors: "a snapshot of the metadata leaves out what topics keep of their mirrors",
        MirrorTrustsAnyCluster: "a mirror uses a connection to another cluster than its source",
        MirrorAppendsUncompared: "a copier appends to a log that it has not compared with the source's",
        MirrorSkipsPastStart: "a copier that the source's log start has passed begins anew at the source's end",
        MirrorCutsOnLowerEnd: "a copier cuts its log because a leader of the source reports a lower end",
        MirrorCutsWithoutQuarantine: "a copier gives records up without quarantining them",
        LossTakenForDeletion: "a copier follows the log start of a source that has lost its oldest records",
        MirrorCutsCompactedLog: "a copier cuts a compacted log and goes on, although the records that it cuts have replaced older ones",
        MirrorMissesTombstones: "a copier goes on after the source may have removed tombstones and markers that it has not read",
        HeldGroupJoined: "members can join a group that lives at the source of a mirror",
        OpenedGroupRewound: "a mirror stores offsets for a group that it has opened",
        LateCopyStored: "a coordinator takes offsets and transactional ids from any version of a mirror",
        OffsetsAheadOfRecords: "a mirror stores the offsets of groups before the records and markers that came with them",
        BusyGroupOpened: "a mirror opens a group that has members at the source",
        OpenTransactionImported: "a producer whose transaction is open at the source goes on with it at the target",
        RestoreAnsweredEarly: "restored batches are acknowledged before the high watermark has passed them",
        UncheckedBatchOvertaken: "a connection is read on while one of its batches waits for the schema registry",
        DeletedVersionPasses: "an event loop trusts for ever what it has heard of a schema id",
        ClosedTopicServed: "consumers can read a topic while it is being restored",
        UploadsUnstable: "a leader uploads records beyond the last stable offset",
        UploadNotReadBack: "an object is committed without being read back",
        DeposedLeaderCommitsHead: "the controller takes a head from a leader of an earlier epoch",
        HeadOnAnyBase: "the controller takes a head that was made on top of another than its newest",
        ObjectNameUsedTwice: "a PUT that has failed is repeated under the same name, although the first may still arrive",
        CatalogNotListed: "a catalog is published without a look whether the bucket has a newer one",
        ForeignCatalogTaken: "a catalog counts as this cluster's whatever its token is",
        LostCatalogStopsForEver: "a cluster whose catalog is gone can not claim a bucket",
        RecoverTakesForeignBucket: "a cluster with topics of its own is told to recover from the bucket of another one, and may",
        LaterHeadCountsAsPublished: "a head counts as published that was committed after the catalog was made",
        EvictsUnpublished: "a replica evicts what a head covers that no catalog has",
        EvictsDiverged: "a replica evicts although its log does not agree with the head",
        UploadsToAnyBucket: "a node uploads before it has read this cluster's catalog",
        LocalStartBecomesLogStart: "each head takes its log start from the leader's first segment",
        SweepIgnoresFloor: "a sweep deletes objects at and above the floor",
        DeletesBeforePublished: "a leader deletes what a commit has dropped before a catalog has that commit",
        UnreadablePageIsEmpty: "a sweep takes a page that it can not read for an empty one",
        OrphansStay: "a leader never raises the floor for the orphans of failed uploads",
        EachRoundTriesTheStore: "all rounds of a node send their requests to a store that fails them all",
        RefusedWriteIsListed: "each round that follows a refused write lists its folder",
        LeaderIgnoresBucket: "a new leader goes on with a log that lacks records of the bucket",
        RecordsPublishedBeforeSchemas: "the registry's topic is uploaded like any other, so a catalog may have records without their schemas",
        SchemaIdsWithoutGap: "a registry that has lost schemas goes on with the next id that it knows",
        RecoveryWritesNoMarkers: "a new leader writes no marker for a transaction whose outcome only the bucket knows",
        PassOutlivesFailure: "a compaction in the bucket goes on although a part of it was not committed",
        ReturnEndsWithLeader: "a topic leaves its bucket as soon as its leaders have their records back",
        SwitchOffKeepsLeadersDisk: "switching tiering off keeps what the leader's disk has, although another replica in sync has more",
        BlockChecksumIgnored: "a block of the bucket is served without checking its checksum",
        AbortedListLeftOut: "an object is uploaded without the list of its aborted transactions",
        EvictsWithoutHead: "a shard evicts what its local retention takes, whatever the bucket has",
        BaseOfUnpublishedHead: "a follower gets a base at the end of a head that no catalog has",
        BaseWithoutProducers: "a log that begins at a base knows no producers",
        RecoveredStartKept: "a replica keeps the log start that its recovery has found, although the head has a lower one",
        TieredDeletionAnsweredEarly: "DeleteRecords for a tiered partition is answered before the head has the new start",
        DivergedLeaderKeepsLog: "a new leader goes on with a log that has other records than the bucket",
        DeletedFolderStays: "nobody empties the folder of a deleted topic",
        SchemaAppendedAnywhere: "the leader of the registry's topic appends without checking where its log ends",
        SchemaAnsweredEarly: "a write of the registry is answered before it is committed",
        LaggingEndTold: "a new leader tells the registry a high watermark that may lag",
        DeposedEndTold: "a leader that may have a successor tells the registry its high watermark",
        AbsenceNotConfirmed: "a node that lacks the registry's topic does not ask the controller",
        DoubtForgotten: "after an append without an answer the registry decides anew",
        DoubtTrusted: "after an append without an answer the registry takes any record at that offset for its own",
        StandbyBesideActive: "a standby task goes to the process that has the task active",
        ResetKeepsStateEpoch: "a share group resets its offsets without a new state epoch",
        ShareReadWithoutFence: "the read of a new leader does not fence the leader before it at the state coordinator",
        LateShareWriteApplied: "the state coordinator applies a write that a later one has overtaken",
        ShareUpdateNotCumulative: "an update of a share-partition has only the last changes, and compaction drops the others",
        FinishedBeforeDeadLetter: "a record is finished before its dead letter is committed",
        AcknowledgedBeforeCommit: "an acknowledgement of a share group is answered before its write is committed",
        ReadWithoutFence: "a new leader reads the state of a share-partition without its leader epoch",
        ShareStateNotCut: "a new leader keeps the state of offsets that other records have taken",
        ResetStaysWithoutEpoch: "a leader does not store its epoch with a share-partition whose offsets were reset",
        ShareCutAtHighWatermark: "a new leader cuts the state of a share-partition at its high watermark",
        StartOffsetNotWritten: "the first start offset of a share-partition stays in memory",
        NoWakeAfterRelease: "no waiting member is woken once a record was released",
        AbortedRecordLent: "a share group with read_committed gets aborted records",
        AnybodyAcknowledges: "a member may acknowledge the records of another",
        WriteHasLastChangeOnly: "a write of a share-partition lacks the earlier changes that are not confirmed",
        BadRecordTakesItsBatch: "records that have failed often are delivered in full batches up to their last attempt",
        BackoffEndNotStored: "the end of a back-off stays in the leader's memory",
        CursorWithoutOffset: "a pass raises the cursor also of offsets that it has not read",
        CursorAheadAdmits: "new records extend a stretch whose cursor is ahead of the clock",
        UnequalCursorsJoin: "two stretches join although their cursors differ",
        AdmissionNotStored: "a write moves the cursor, but lacks the record that has become due",
        StartPassesWaiting: "the start offset of a share-partition passes records that wait for their time",
        DueWakesNobody: "a share-partition sets no timer for its next due record",
        CancelNotStored: "cancelled offsets stay in the leader's memory",
        KeyGoesOnBeforeConfirm: "the next record of a key is lent before the finish of the last is durable",
        StartChosenAtFirstFetch: "a new share group begins where each partition ends at its first fetch",
        LineageNotStored: "the state of a share group does not say which leader epochs its log had",
        LocksNotStored: "with order by key, a new leader lends records that members of the last still hold",
        SoonRecordLent: "with order by key, a job is lent as soon as it joins its key, seconds before it is due",
        BlockedRecordLent: "with order by key, a record is lent although an earlier one of its key is unfinished",
        ParkedKeyNotStored: "the keys whose records wait in the log stay in the leader's memory",
        SpillNotLoaded: "a new leader forgets the records that wait in the log for the end of a back-off",
        KeysNotReadAtLoad: "a new leader lends the records in flight without reading their keys",
        NewRecordsPassDueOnes: "with order by key, new records go ahead of due ones that a new leader has yet to find",
        ArrivalNotJournaled: "a crash takes the arrival of records that had expired when they came",
        RetentionIgnoresHold: "retention deletes records that a reader holds",
        CompactionIgnoresHold: "compaction removes records that a reader holds",
        BucketIgnoresHold: "retention and compaction in the bucket take records that a reader holds",
        RetentionIgnoresDelay: "retention counts from a job's timestamp, and not from when it is due",
        GivenUpForgotten: "a share group without dead letters does not store which records it has given up",
        TableCommitIgnoresOffsets: "a table's writer commits its files although the table's offsets have moved",
        TableCommitIgnoresCleanup: "a table's writer commits files that a cleanup may have deleted",
    }

    thread_local! {
        static CHOSEN: Cell<Option<Mutant>> = const { Cell::new(None) };
        static REACHED: Cell<u64> = const { Cell::new(0) };
    }

    /// Switches one bug on for this thread, or all off.
    pub fn set(mutant: Option<Mutant>) {
        CHOSEN.set(mutant);
        REACHED.set(0);
    }

    /// How often this thread has come to the place of the chosen bug since [`set`].
    #[must_use]
    pub fn reached() -> u64 {
        REACHED.get()
    }

    /// What [`mutant!`](crate::mutant!) asks.
    #[must_use]
    pub fn is_on(mutant: Mutant) -> bool {
        let on = CHOSEN.get() == Some(mutant);
        if on {
            REACHED.set(REACHED.get() + 1);
        }
        on
    }

    impl Mutant {
        /// Its name.
        #[must_use]
        pub fn name(self) -> &'static str {
            let found = Self::ALL.iter().find(|(mutant, ..)| *mutant == self);
            found.map_or("?", |(_, name, _)| name)
        }
    }

    impl fmt::Display for Mutant {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str(self.name())
        }
    }

    impl FromStr for Mutant {
        type Err = String;

        fn from_str(name: &str) -> Result<Self, String> {
            let found = Self::ALL.iter().find(|(_, known, _)| *known == name);
            found
                .map(|(mutant, ..)| *mutant)
                .ok_or_else(|| format!("no mutant is called {name:?}"))
        }
    }
}

#[cfg(all(test, mutants))]
mod tests {
    use super::{Mutant, reached, set};

    #[test]
    fn one_is_on_at_a_time_and_known_by_name() {
        assert!(!crate::mutant!(AckBeforeSync));
        set(Some("AckBeforeSync".parse().unwrap()));
        assert!(crate::mutant!(AckBeforeSync));
        assert!(!crate::mutant!(FetchBeyondHighWatermark));
        assert_eq!(reached(), 1);
        set(None);
        assert!(!crate::mutant!(AckBeforeSync));
        for (mutant, name, broken) in Mutant::ALL {
            assert_eq!(name.parse(), Ok(*mutant));
            assert_eq!(mutant.to_string(), *name);
            assert!(!broken.is_empty());
        }
    }
}
