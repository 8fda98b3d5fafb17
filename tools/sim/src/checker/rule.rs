//! The promises, each with a name and what breaking it means.

use std::fmt;

use chronik_model::Mono;

/// A promise to clients, or one the brokers make to themselves.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Rule {
    /// What was acknowledged is there.
    Lost,
    /// What was served stays.
    Withdrawn,
    /// What was acknowledged can be read when all is well again.
    Unseen,
    /// Nothing is there more often than it may be.
    Duplicate,
    /// What was refused is not there.
    Refused,
    /// What is there was sent, and to there.
    Unsent,
    /// One offset, one record.
    Inconsistent,
    /// A batch is there as a whole or not at all.
    Torn,
    /// A reader never goes back.
    NonMonotonic,
    /// A reader misses nothing.
    Skipped,
    /// A producer's batches stand in its order.
    OutOfOrder,
    /// Nobody reads at or behind the high watermark.
    BeyondHighWatermark,
    /// The end of a partition never moves back.
    EndWentBack,
    /// The start of a partition never moves back.
    StartWentBack,
    /// The start of a partition moves only where somebody asked for it.
    StartUnasked,
    /// What was deleted is not read.
    DeletedRead,
    /// A partition has one owner in a group.
    TwoOwners,
    /// A member's epochs rise.
    EpochWentBack,
    /// An acknowledged commit stays until the next.
    CommitLost,
    /// A committed offset was committed.
    CommitInvented,
    /// A transaction is visible everywhere or nowhere.
    PartialTransaction,
    /// Nothing of an undecided or aborted transaction is read.
    DirtyRead,
    /// A transaction has one end.
    DecisionChanged,
    /// Each input of a transformer is applied once.
    ExactlyOnce,
    /// Every transaction ends.
    Hanging,
    /// A replica's transactions are those of its log.
    TransactionState,
    /// A share group never delivers what it has finished.
    Redelivered,
    /// One leader lends a record to one member at a time.
    LentTwice,
    /// Exactly its holder may acknowledge a record.
    WrongHolder,
    /// A confirmed delivery count never falls.
    WrongCount,
    /// Every record is in the end accepted, rejected, exhausted or expired.
    Unfinished,
    /// No fetch waits while a record is available to it.
    IdleFetch,
    /// A share group with a delay gets no record before its time.
    Early,
    /// A record that has failed waits for its back-off.
    ShortBackoff,
    /// With order by key, one record of a key is held at a time.
    KeyOverlap,
    /// With order by key, no record is delivered after a later one of its key.
    KeyOrder,
    /// A task of a streams group is active once, and in a process once.
    TaskTwice,
    /// Exactly those get in who know a password of now.
    Login,
    /// Exactly that is allowed which the ACLs allow.
    Rights,
    /// A client keeps to its quota, and is not delayed without one.
    Quota,
    /// A restored partition is its backup.
    Restore,
    /// A mirrored partition is its source.
    Copy,
    /// The newest catalog gives back what it names, and an offset there keeps its batch.
    Bucket,
    /// No record leaves a disk before the bucket alone can give it back.
    Evicted,
    /// In the end the bucket has every record, and no orphan.
    Unsettled,
    /// An id of the registry names one schema for ever.
    TwoSchemas,
    /// The registry knows on every node what it has answered on one.
    StaleSchema,
    /// Replies are well formed and belong to their requests.
    Protocol,
    /// The replica's own numbers fit together.
    Replica,
    /// One controller decides in a term.
    Controllers,
    /// A partition has one leader in an epoch.
    Leaders,
    /// Without a fault nobody is elected or leaves an ISR.
    NeedlessElection,
    /// A leader that is out of touch stops writing, and one whose disk hangs sends its clients away.
    Resignation,
    /// One offset of the metadata log, one state of the cluster.
    Metadata,
    /// Nothing is written or sent above the level of `chronik.version`.
    Level,
    /// What is below the high watermark is the same on all replicas in sync.
    Replicas,
    /// One sick node slows nobody for long, and an overload only those who cause it.
    Latency,
    /// No request of an overload fails or times out.
    Overwhelmed,
    /// An overload goes at the speed of the slowest disk or link.
    Throughput,
    /// Only a sick node is demoted.
    WronglyDemoted,
    /// A demotion leaves enough replicas in sync.
    TooFewCopies,
    /// The controller moves a partition by itself only for a reason, and never back.
    NeedlessMove,
    /// A sickness causes few changes.
    Flapping,
    /// A node that is well again returns.
    NotBack,
    /// Nothing grows with time.
    Growth,
    /// A drill or a soak meets what it is for.
    Unexercised,
    /// The coordinator's state is what its records say.
    Coordinator,
    /// When all is healed, everything that waits is answered.
    Stuck,
    /// Every request is answered: none waits for memory that only another waiting one could give back.
    Unanswered,
    /// No consumer is told to give up a position that its partition has.
    Reset,
    /// Staging holds no request for too long, sends no stub in vain, and leaves nothing behind.
    Staging,
    /// No leader deletes by a clock that is days ahead, or checks and stamps by one that is days behind.
    WrongClock,
    /// No machine panics, and no assertion of theirs fails.
    Panicked,
    /// One seed, one history.
    Diverged,
}

impl Rule {
    /// Every rule.
    pub const ALL: [Self; 74] = [
        Self::Lost,
        Self::Withdrawn,
        Self::Unseen,
        Self::Duplicate,
        Self::Refused,
        Self::Unsent,
        Self::Inconsistent,
        Self::Torn,
        Self::NonMonotonic,
        Self::Skipped,
        Self::OutOfOrder,
        Self::BeyondHighWatermark,
        Self::EndWentBack,
        Self::StartWentBack,
        Self::StartUnasked,
        Self::DeletedRead,
        Self::TwoOwners,
        Self::EpochWentBack,
        Self::CommitLost,
        Self::CommitInvented,
        Self::PartialTransaction,
        Self::DirtyRead,
        Self::DecisionChanged,
        Self::ExactlyOnce,
        Self::Hanging,
        Self::TransactionState,
        Self::Redelivered,
        Self::LentTwice,
        Self::WrongHolder,
        Self::WrongCount,
        Self::Unfinished,
        Self::IdleFetch,
        Self::Early,
        Self::ShortBackoff,
        Self::KeyOverlap,
        Self::KeyOrder,
        Self::TaskTwice,
        Self::Login,
        Self::Rights,
        Self::Quota,
        Self::Restore,
        Self::Copy,
        Self::Bucket,
        Self::Evicted,
        Self::Unsettled,
        Self::TwoSchemas,
        Self::StaleSchema,
        Self::Protocol,
        Self::Replica,
        Self::Controllers,
        Self::Leaders,
        Self::NeedlessElection,
        Self::Resignation,
        Self::Metadata,
        Self::Level,
        Self::Replicas,
        Self::Latency,
        Self::Overwhelmed,
        Self::Throughput,
        Self::WronglyDemoted,
        Self::TooFewCopies,
        Self::NeedlessMove,
        Self::Flapping,
        Self::NotBack,
        Self::Growth,
        Self::Unexercised,
        Self::Coordinator,
        Self::Stuck,
        Self::Unanswered,
        Self::Reset,
        Self::Staging,
        Self::WrongClock,
        Self::Panicked,
        Self::Diverged,
    ];

    /// Its name in reports.
    #[must_use]
    pub const fn name(self) -> &'static str {
        self.text().0
    }

    /// What it promises, and what follows when it does not hold.
    #[must_use]
    pub const fn meaning(self) -> &'static str {
        self.text().1
    }

    #[expect(clippy::too_many_lines, reason = "a table")]
    const fn text(self) -> (&'static str, &'static str) {
        match self {
            Self::Lost => (
                "lost write",
                "A record that was acknowledged, and that nobody asked to delete, has to be there for \
                 ever. Whoever wrote it has forgotten it by now.",
            ),
            Self::Withdrawn => (
                "withdrawn record",
                "A record that one consumer was given has to be there for the next one too, whether \
                 its producer heard of it or not. Two consumers now believe in two histories.",
            ),
            Self::Unseen => (
                "unseen after heal",
                "When every fault is over, all that was acknowledged has to be readable. Nobody could \
                 read this partition to its end.",
            ),
            Self::Duplicate => (
                "duplicate",
                "An idempotent producer's record stands in the log once, however often it was sent; \
                 another's at most once for each attempt that was not refused.",
            ),
            Self::Refused => (
                "refused write appeared",
                "An error that says \"not done\" lets its producer give up or send something else. \
                 The record may not be there after all.",
            ),
            Self::Unsent => (
                "record from nowhere",
                "What is read was sent by somebody, and to this partition of this life of the topic.",
            ),
            Self::Inconsistent => (
                "inconsistent offset",
                "An offset names one record for ever: every reader and every acknowledgement agree.",
            ),
            Self::Torn => (
                "torn batch",
                "A batch is appended as a whole: all of its records follow each other, or none is \
                 there.",
            ),
            Self::NonMonotonic => (
                "non-monotonic read",
                "Who reads on gets offsets that rise, at or behind the position asked for.",
            ),
            Self::Skipped => (
                "skipped offset",
                "Who reads on without seeking gets every record. Only compaction and deletion leave \
                 gaps, and nobody asked for either here.",
            ),
            Self::OutOfOrder => (
                "out of order",
                "With at most five batches under way, the batches of an idempotent producer stand in \
                 the partition in the order of their sequence numbers.",
            ),
            Self::BeyondHighWatermark => (
                "read beyond the high watermark",
                "What is at or behind the high watermark may still be gone after a crash, so nobody \
                 may see it.",
            ),
            Self::EndWentBack => (
                "the end went back",
                "High watermark and end offset never fall below what was acknowledged or shown before \
                 the question was asked.",
            ),
            Self::StartWentBack => (
                "the start went back",
                "The log start never falls below what was shown before the question was asked: what \
                 was deleted would come back.",
            ),
            Self::StartUnasked => (
                "records deleted unasked",
                "The log start of a topic that keeps everything moves only as far as DeleteRecords \
                 asked.",
            ),
            Self::DeletedRead => (
                "deleted record read",
                "Once DeleteRecords is answered, nothing below the log start is given to anybody.",
            ),
            Self::TwoOwners => (
                "two owners",
                "In one group a partition has one member at a time: its next owner begins after its \
                 last one has given it up.",
            ),
            Self::TaskTwice => (
                "task twice",
                "A task is active in one thread of a streams group at a time. Two threads of one \
                 process never have the same task, since they would share its state.",
            ),
            Self::EpochWentBack => (
                "epoch went back",
                "The epochs a member is given rise; an older one would fence the wrong member.",
            ),
            Self::CommitLost => (
                "lost commit",
                "A committed offset that was acknowledged is what OffsetFetch returns until a later \
                 commit replaces it. The group would process records again, or never.",
            ),
            Self::CommitInvented => (
                "commit from nowhere",
                "OffsetFetch returns what a member committed, and never what was refused.",
            ),
            Self::PartialTransaction => (
                "partial transaction",
                "A committed transaction is visible in all of its partitions and groups, and any other \
                 in none.",
            ),
            Self::DirtyRead => (
                "dirty read",
                "With read_committed nobody sees a record or an offset of a transaction that is open or \
                 aborted. The last stable offset passes a transaction only when its marker is committed.",
            ),
            Self::DecisionChanged => (
                "decision changed",
                "The coordinator acknowledges only the end that a transaction has for everybody.",
            ),
            Self::ExactlyOnce => (
                "not exactly once",
                "The inputs of a group's committed transactions follow each other without a gap or an \
                 overlap.",
            ),
            Self::Hanging => (
                "hanging transaction",
                "Soon after the faults no transaction is open, the last stable offset is the high \
                 watermark, and no offset is pending.",
            ),
            Self::TransactionState => (
                "transaction state",
                "The open transactions of a replica are those that a plain replay of its log finds.",
            ),
            Self::Redelivered => (
                "finished record delivered",
                "A record whose accept, reject or cancellation was confirmed is not delivered again, by \
                 any leader, unless the group's offsets are reset.",
            ),
            Self::LentTwice => (
                "lent twice",
                "While a member holds a record, its leader gives that record to nobody else.",
            ),
            Self::WrongHolder => (
                "wrong holder",
                "The member that holds a record may acknowledge it, and no other.",
            ),
            Self::WrongCount => (
                "wrong delivery count",
                "Each attempt has a higher count than the last one that was confirmed, and none \
                 passes the limit. Otherwise a poisonous record returns for ever.",
            ),
            Self::Unfinished => (
                "skipped by a share group",
                "Every committed record is in the end accepted, rejected, exhausted, cancelled or \
                 expired. The rejected and the exhausted ones are the dead letters, if the group has those. Otherwise the \
                 group keeps the offsets of the exhausted ones. A job expires only when it has been due for the whole retention.",
            ),
            Self::IdleFetch => (
                "idle fetch",
                "A fetch of a share group does not wait while a record is available to it.",
            ),
            Self::Early => (
                "early job",
                "A record is not delivered before its timestamp plus the group's delay, by the clock of \
                 a leader that has had it.",
            ),
            Self::ShortBackoff => (
                "short back-off",
                "A record that was released, or whose lock ran out, is not delivered before its \
                 back-off ends. A confirmed release binds every leader.",
            ),
            Self::KeyOverlap => (
                "key held twice",
                "With order by key, a leader lends no record while a member holds another of its key.",
            ),
            Self::KeyOrder => (
                "key out of order",
                "With order by key, no leader delivers a record after a later one of its key, unless \
                 it was not due then.",
            ),
            Self::Login => (
                "wrong login",
                "A broker lets in whoever knows a password that is in force, and nobody else. It serves \
                 no request before that.",
            ),
            Self::Rights => (
                "wrong rights",
                "A request is served only if the ACLs may have allowed it, and refused only if they may \
                 have forbidden it.",
            ),
            Self::Quota => (
                "quota not kept",
                "A client beyond its byte rate is told a delay that covers its debt, and is not read \
                 meanwhile. A client without a quota has no delay.",
            ),
            Self::Restore => (
                "restore differs",
                "What a leader has acknowledged to a restore stays. Consumers find nothing before the \
                 topic is opened, and then the records of the backup at their offsets.",
            ),
            Self::TwoSchemas => (
                "id of two schemas",
                "Records name their schema by its id. Those of one schema would be read with another.",
            ),
            Self::StaleSchema => (
                "stale registry",
                "A consumer asks any node for an id that a producer has just got. It takes a 404 as final.",
            ),
            Self::Copy => (
                "copy differs",
                "Up to its cutover point, a mirrored partition has the batches of its source at their offsets. It \
                 gives records up only where the source has lost them.",
            ),
            Self::Protocol => (
                "protocol",
                "Every reply decodes, carries its request's correlation id, and gives errors that its \
                 API may give. The pushes of a replication stream keep their order.",
            ),
            Self::Replica => (
                "replica invariant",
                "Inside a replica: log start <= high watermark <= durable end <= log end, and none of \
                 them goes back in one life.",
            ),
            Self::Controllers => (
                "two controllers",
                "A term of the quorum has one leader. Two would decide different things.",
            ),
            Self::Leaders => (
                "two leaders",
                "One process leads a partition in a leader epoch. Followers could not tell the records of \
                 two apart.",
            ),
            Self::NeedlessElection => (
                "needless election",
                "Before the first fault no leader changes or resigns, and no replica leaves an ISR.",
            ),
            Self::Resignation => (
                "deposed leader writes",
                "A leader that was paused or cut off from all other brokers for a session timeout, and has a successor, \
                 appends nothing more.",
            ),
            Self::Level => (
                "above the level",
                "A broker writes and sends only what the level of its cluster allows, and only after its \
                 data directory names that level. An earlier version would misread it.",
            ),
            Self::Metadata => (
                "metadata differ",
                "Brokers that have applied the metadata log up to the same entry know the same, and no election loses a committed entry.",
            ),
            Self::Replicas => (
                "replicas differ",
                "Every new leader and every running member of ISR and ELR has what a high watermark has \
                 passed, and nothing ever takes its place.",
            ),
            Self::Latency => (
                "held back",
                "A few seconds after one node has turned sick, records wait no longer than in a healthy \
                 cluster. Beside an overload, other topics, groups and the controller answer promptly.",
            ),
            Self::Overwhelmed => (
                "overwhelmed",
                "While nothing is broken, no request of an overload fails or times out. Its repetition would be stored too.",
            ),
            Self::Throughput => (
                "slow under load",
                "While nothing is broken, an overload goes nearly at the speed of the slowest disk or link.",
            ),
            Self::WronglyDemoted => (
                "wrongly demoted",
                "A node keeps its partitions and its places in ISRs unless it is sicker than the others, \
                 and the cluster may demote nodes.",
            ),
            Self::TooFewCopies => (
                "too few copies",
                "A demoted node leaves min ISR, two replicas and a majority of them in sync. \
                 Otherwise one more failure takes acknowledged records.",
            ),
            Self::NeedlessMove => (
                "needless move",
                "The controller moves replicas by itself only after a fault, to healthy nodes, and not back to one that they have left.",
            ),
            Self::Flapping => (
                "flapping",
                "One sickness demotes a node once, and an hour of a flapping disk a handful of times.",
            ),
            Self::NotBack => (
                "not taken back",
                "A node that is well again gets its places in ISRs and its partitions back by itself.",
            ),
            Self::Bucket => (
                "bucket differs",
                "The newest catalog and each committed head give back all that they name, and an offset keeps its batch.",
            ),
            Self::Evicted => (
                "evicted too early",
                "A record leaves a disk only when the newest catalog has the same one.",
            ),
            Self::Unsettled => (
                "bucket unsettled",
                "Some time after the last fault the bucket has every record of a tiered topic, and no orphan.",
            ),
            Self::Growth => (
                "growth",
                "Under the same load, memory, files, sockets and latency stay where they are.",
            ),
            Self::Unexercised => (
                "not exercised",
                "A run in which nothing happened proves nothing.",
            ),
            Self::Coordinator => (
                "coordinator invariant",
                "A coordinator's state is what a replay of its partition yields.",
            ),
            Self::Stuck => (
                "stuck",
                "Some time after the last fault every broker serves and every client's request is \
                 answered.",
            ),
            Self::Reset => (
                "consumer reset",
                "No node answers OFFSET_OUT_OF_RANGE for an offset that the partition has, not even a follower that lacks it.",
            ),
            Self::Staging => (
                "staging",
                "No request waits for the bucket beyond chronik.staging.timeout.ms. Until a node fails, each stub finds \
                 its records. In the end, no memory and no object is left.",
            ),
            Self::Unanswered => (
                "unanswered",
                "No Fetch waits for memory that only other waiting Fetches could give back.",
            ),
            Self::WrongClock => (
                "wrong clock",
                "No leader deletes by a clock that is days ahead, or checks and stamps by one that is days behind.",
            ),
            Self::Panicked => (
                "panic",
                "The machines hold their own assertions. One of them did not.",
            ),
            Self::Diverged => (
                "two runs of one seed differ",
                "Everything follows from the seed. Something else had a say: a clock, an address, the \
                 order of a hash map.",
            ),
        }
    }
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A promise was broken.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// Which promise.
    pub rule: Rule,
    /// When that came to light.
    pub at: Mono,
    /// What was seen, in one line.
    pub what: String,
}

impl Violation {
    /// A promise was broken, as came to light at that time.
    #[must_use]
    pub const fn new(rule: Rule, at: Mono, what: String) -> Self {
        Self { rule, at, what }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.rule, self.what)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::Rule;

    #[test]
    fn every_rule_has_a_name_of_its_own() {
        let names: BTreeSet<_> = Rule::ALL.iter().map(|rule| rule.name()).collect();
        assert_eq!(names.len(), Rule::ALL.len());
        assert!(Rule::ALL.iter().all(|rule| !rule.meaning().is_empty()));
    }
}
