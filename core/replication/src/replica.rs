//! The leader's view of its partition, for one leader epoch.

use std::time::Duration;

use chronik_model::{BrokerEpoch, LeaderEpoch, Mono, NodeId, Offset, mutant};

use crate::follower::{Backlog, Follower, Member, Position};

/// A follower outside the ISR holds the high watermark back only while it lags by less than this.
const JOINING_LAG: Duration = Duration::from_millis(250);

/// A follower has a broken link if it lacks records, and is not heard for this long. Producers wait for it, and most time
/// out after 30 s.
pub const LONGEST_STANDSTILL: Duration = Duration::from_secs(5);
/// The only follower in sync gets this long, as the fault may be the leader's. That leader is demoted sooner (rule S7).
const LONGEST_LONE_STANDSTILL: Duration = Duration::from_secs(10);
/// The leader's own links work if another follower stands still for no longer than this.
const USUAL_STANDSTILL: Duration = Duration::from_secs(1);

/// When a follower leaves the ISR (rules I1 and O2).
#[derive(Debug, Clone, Copy)]
pub struct Patience {
    /// `replica.lag.time.max.ms`.
    pub max_lag: Duration,
    /// One that lacks records before this leaves sooner.
    pub due_end: Option<Offset>,
    /// The leader's node stops. A follower that stayed in the ISR for the sake of min ISR could be elected.
    pub is_stopping: bool,
}

/// The partition's replicas, as the controller has committed them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Membership {
    /// Rises with every change.
    pub partition_epoch: i32,
    /// `min.insync.replicas`, but no more than there are replicas.
    pub min_isr: usize,
    /// All replicas but the leader.
    pub followers: Vec<Member>,
}

/// The ISR that the leader wants.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IsrProposal {
    /// The state that it would replace. Any later partition epoch answers the proposal.
    pub partition_epoch: i32,
    /// Its members beside the leader.
    pub followers: Vec<(NodeId, BrokerEpoch)>,
}

/// A partition as its leader knows it.
///
/// The high watermark rises to the smallest stable end of all replicas that the controller may elect: the ISR, and the
/// followers that a proposal would add (rule H1). It also waits for followers that are about to join, and stands still
/// while the ISR is smaller than `min_isr` (rule H2).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Replica {
    leader_epoch: LeaderEpoch,
    partition_epoch: i32,
    min_isr: usize,
    high_watermark: Offset,
    /// Where this epoch began in the leader's log. A high watermark below may be older than what consumers have seen.
    epoch_start: Offset,
    /// No follower joins the ISR without the records before this.
    joining_end: Offset,
    /// The leader's own durable end.
    stable_end: Offset,
    followers: Vec<Follower>,
    /// At most one is on its way (rule I2).
    proposal: Option<IsrProposal>,
}

impl Replica {
    /// A replica begins to lead. Its log ends at `log_end`, and is known to be committed up to `committed`.
    #[must_use]
    pub fn leading(
        now: Mono,
        leader_epoch: LeaderEpoch,
        membership: &Membership,
        committed: Offset,
        log_end: Offset,
    ) -> Self {
        assert!(
            committed <= log_end,
            "{committed} is beyond the log's end {log_end}"
        );
        let followers = membership.followers.iter();
        Self {
            leader_epoch,
            partition_epoch: membership.partition_epoch,
            min_isr: membership.min_isr,
            high_watermark: committed,
            epoch_start: log_end,
            joining_end: log_end,
            stable_end: committed,
            followers: followers
                .map(|member| Follower::new(*member, now))
                .collect(),
            proposal: None,
        }
    }

    #[must_use]
    pub const fn leader_epoch(&self) -> LeaderEpoch {
        self.leader_epoch
    }

    /// End of what consumers may read.
    #[must_use]
    pub const fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// Whether the high watermark has reached the start of this epoch. Until then it may lie before what consumers were
    /// told (rule H3).
    #[must_use]
    pub fn is_caught_up(&self) -> bool {
        self.high_watermark >= self.epoch_start
    }

    /// Whether the partition has other replicas, in sync or not.
    #[must_use]
    pub const fn has_followers(&self) -> bool {
        !self.followers.is_empty()
    }

    /// Whether the node has a replica.
    #[must_use]
    pub fn is_followed_by(&self, node_id: NodeId) -> bool {
        self.followers.iter().any(|it| it.member.node_id == node_id)
    }

    /// The followers in the ISR that have fetched in this epoch, and what each has.
    pub fn in_sync_positions(&self) -> impl Iterator<Item = (NodeId, Position)> {
        let in_sync = self.followers.iter().filter(|it| it.member.is_in_sync);
        in_sync.filter_map(|it| Some((it.member.node_id, it.position?)))
    }

    /// How far all replicas in sync have the log, if the leader has it up to `own_end`.
    #[must_use]
    pub fn end_on_all_in_sync(&self, own_end: Offset) -> Offset {
        let in_sync = self.followers.iter().filter(|it| it.member.is_in_sync);
        let ends = in_sync.map(|it| it.position.map_or(self.high_watermark, |it| it.end));
        ends.fold(own_end, Offset::min)
    }

    /// Whether the high watermark waits for the node.
    #[must_use]
    pub fn awaits(&self, node_id: NodeId) -> bool {
        let joining = self.followers.iter().filter(|it| it.is_joining);
        self.electable()
            .chain(joining)
            .any(|it| it.member.node_id == node_id)
    }

    /// Whether the ISR is large enough for the high watermark to move (rule H2).
    #[must_use]
    #[inline]
    pub fn has_min_isr(&self) -> bool {
        let in_sync = self.followers.iter().filter(|it| it.member.is_in_sync);
        1 + in_sync.count() >= self.min_isr || mutant!(MinIsrIgnored)
    }

    /// Whether every replica that may lead next has deleted the records before `log_start`. Below min ISR, the members of
    /// the `elr` may.
    #[must_use]
    pub fn all_start_at(&self, log_start: Offset, elr: &[NodeId]) -> bool {
        let wanted = Position {
            log_start,
            end: log_start,
        };
        let is_eligible = |it: &&Follower| !self.has_min_isr() && elr.contains(&it.member.node_id);
        let eligible = self.followers.iter().filter(is_eligible);
        self.electable().chain(eligible).all(|it| it.has(wanted))
    }

    /// Whether the log is committed up to its `end`, and each follower that may lead next has shown that it ends there too.
    #[must_use]
    pub fn all_end_at(&self, end: Offset) -> bool {
        let ends_there = |it: &Follower| it.position.is_some_and(|it| it.end == end);
        self.has_min_isr() && self.high_watermark == end && self.electable().all(ends_there)
    }

    /// The leader hands over with a log up to `end`. Whoever joins the ISR from now on may be its successor.
    pub fn hand_over_at(&mut self, end: Offset) {
        self.joining_end = self.joining_end.max(end);
    }

    /// Whether the records before `end` are on the disks of the leader, and of each follower that may lead next.
    #[must_use]
    pub fn all_have(&self, end: Offset) -> bool {
        let has = |it: &Follower| it.position.is_some_and(|it| it.end >= end);
        self.high_watermark >= end
            || (!self.has_min_isr() && self.stable_end >= end && self.electable().all(has))
    }

    /// Whether time alone changes nothing: the ISR has all of the leader's log, and no follower is about to join.
    #[must_use]
    pub fn is_at_rest(&self, leader: Position) -> bool {
        let rests = |it: &Follower| !it.is_joining && (it.has(leader) || !it.member.is_in_sync);
        self.followers.iter().all(rests)
    }

    /// Whether [`Replica::update`] would have nothing new to take from this.
    #[must_use]
    pub fn knows(&self, membership: &Membership) -> bool {
        let members = self.followers.iter().map(|it| &it.member);
        (self.partition_epoch, self.min_isr) == (membership.partition_epoch, membership.min_isr)
            && members.eq(&membership.followers)
    }

    /// The metadata has changed within this leader epoch. Returns whether the high watermark moved.
    pub fn update(&mut self, now: Mono, membership: &Membership) -> bool {
        assert!(
            membership.partition_epoch >= self.partition_epoch,
            "metadata is applied in order"
        );
        (self.partition_epoch, self.min_isr) = (membership.partition_epoch, membership.min_isr);
        self.proposal
            .take_if(|it| it.partition_epoch < membership.partition_epoch);
        // A position holds for one process of a broker: the next one may have lost its disk.
        let updated = |member: &Member| {
            let is_same = |known: &&Follower| {
                (known.member.node_id, known.member.broker_epoch)
                    == (member.node_id, member.broker_epoch)
            };
            let known = self.followers.iter().find(is_same).copied();
            let mut follower = known.unwrap_or_else(|| Follower::new(*member, now));
            follower.member = *member;
            follower.is_joining &= !member.is_kept_out;
            follower
        };
        self.followers = membership.followers.iter().map(updated).collect();
        self.raise_high_watermark()
    }

    /// The leader's log is empty, and begins anew at `start`. There is nothing to commit before that. It lies before the
    /// high watermark only if the log had no record, and its start was inside the batch that comes now.
    pub fn begin_at(&mut self, start: Offset) {
        (self.high_watermark, self.stable_end) = (start, start);
    }

    /// The leader's own log is durable up to `stable_end`. Returns whether the high watermark moved.
    pub fn advance(&mut self, stable_end: Offset) -> bool {
        self.stable_end = stable_end + i64::from(mutant!(HighWatermarkOffByOne));
        self.raise_high_watermark()
    }

    /// A follower has named its position in this leader epoch, while the leader could give records up to `leader_end`. Returns whether
    /// the high watermark moved.
    pub fn take_position(
        &mut self,
        now: Mono,
        node_id: NodeId,
        broker_epoch: BrokerEpoch,
        position: Position,
        leader_end: Offset,
    ) -> bool {
        let is_sender = |it: &&mut Follower| {
            it.member.node_id == node_id && it.member.broker_epoch == Some(broker_epoch)
        };
        // The follower is fenced, or one of the two nodes has older metadata.
        let Some(follower) = self.followers.iter_mut().find(is_sender) else {
            return false;
        };
        let keeps_pace = follower.take_position(now, position, leader_end);
        follower.is_joining = (keeps_pace || follower.is_joining)
            && !follower.member.is_in_sync
            && !follower.member.is_kept_out
            && now.since(follower.caught_up_at) < JOINING_LAG;
        self.raise_high_watermark()
    }

    /// Compares each follower with the leader's log. One that had all of it lags from now on, if the log has grown.
    pub fn compare(&mut self, now: Mono, leader: Position) {
        for follower in &mut self.followers {
            follower.compare(now, leader);
        }
    }

    /// Stops waiting for followers that were about to join and have fallen silent. Returns whether the high watermark moved.
    pub fn forget_slow_joiners(&mut self, now: Mono) -> bool {
        for follower in &mut self.followers {
            follower.is_joining &= now.since(follower.caught_up_at) < JOINING_LAG;
        }
        self.raise_high_watermark()
    }

    /// A new proposal, if the ISR should change and none is on its way. `leader` is the leader's own log.
    ///
    /// A follower leaves when it has lacked something for `max_lag`. It joins when it has everything that this leader or an
    /// earlier one may have committed (rule I1). One may [leave sooner](Self::leaves_early).
    /// `silence` says for how long a node has sent no Fetch and no ping.
    pub fn propose(
        &mut self,
        now: Mono,
        leader: Position,
        patience: Patience,
        silence: impl Fn(NodeId) -> Duration,
    ) -> Option<&IsrProposal> {
        self.compare(now, leader);
        let committed = Position {
            end: self.high_watermark.max(self.joining_end),
            ..leader
        };
        let belongs = |follower: &&Follower| {
            let is_timely = follower.lag(now) <= patience.max_lag
                && !self.leaves_early(now, follower, patience, &silence);
            let is_complete = follower.has(committed) || mutant!(FollowerJoinsEarly);
            let may_join = follower.position.is_some() && !follower.member.is_kept_out;
            is_timely && (follower.member.is_in_sync || (is_complete && may_join))
        };
        let is_settled = self
            .followers
            .iter()
            .all(|it| belongs(&it) == it.member.is_in_sync);
        if is_settled || self.proposal.is_some() {
            return None;
        }
        let members = self.followers.iter().filter(belongs).map(|it| it.member);
        let followers = members.filter_map(|it| Some((it.node_id, it.broker_epoch?)));
        Some(self.proposal.insert(IsrProposal {
            partition_epoch: self.partition_epoch,
            followers: followers.collect(),
        }))
    }

    /// How far each follower is behind a leader that could give records up to `leader_end`.
    pub fn backlogs(
        &self,
        now: Mono,
        leader_end: Offset,
    ) -> impl Iterator<Item = (NodeId, Backlog)> {
        self.followers.iter().map(move |follower| {
            let backlog = match follower.position.map(|it| leader_end.since(it.end)) {
                Some(..=0) => Backlog::default(),
                lacking => Backlog {
                    records: lacking.map_or(0, i64::unsigned_abs),
                    time: follower.lag(now),
                },
            };
            (follower.member.node_id, backlog)
        })
    }

    /// Each follower with its durable end, if it has fetched, and the time since it had all that the leader had.
    pub fn arrears(&self, now: Mono) -> impl Iterator<Item = (Member, Option<Offset>, Duration)> {
        self.followers.iter().map(move |it| {
            let behind = it.lag(now);
            (it.member, it.position.map(|position| position.end), behind)
        })
    }

    /// Whether a follower is cut off or late, and the ISR can do without it (rules I1, O2 and O4).
    fn leaves_early(
        &self,
        now: Mono,
        follower: &Follower,
        patience: Patience,
        silence: &impl Fn(NodeId) -> Duration,
    ) -> bool {
        let is_late = |it: &Follower| it.position.map(|it| it.end) < patience.due_end;
        let is_cut_off = |it: &Follower, most: Duration| {
            it.standstill(now) > most && silence(it.member.node_id) > most
        };
        let lags = is_late(follower) || is_cut_off(follower, LONGEST_STANDSTILL);
        if !lags || mutant!(LaggardStaysInSync) {
            return false;
        }
        let least_isr = if patience.is_stopping {
            1
        } else {
            self.min_isr
        };
        let in_sync = || self.followers.iter().filter(|it| it.member.is_in_sync);
        if in_sync().map(|it| it.member).eq([follower.member]) {
            let most = match patience.is_stopping {
                true => USUAL_STANDSTILL,
                false => LONGEST_LONE_STANDSTILL,
            };
            return least_isr == 1 && is_cut_off(follower, most);
        }
        let others = in_sync().filter(|it| !is_late(it) && !is_cut_off(it, USUAL_STANDSTILL));
        1 + others.count() >= least_isr.max(2)
    }

    /// The followers that are in the ISR, or may be by now.
    fn electable(&self) -> impl Iterator<Item = &Follower> {
        // The controller may commit a proposal at any moment, so both the old and the proposed members count.
        self.followers.iter().filter(|Follower { member, .. }| {
            self.proposal
                .as_ref()
                .map_or(member.is_in_sync, |proposal| {
                    let is_proposed = proposal
                        .followers
                        .iter()
                        .any(|(node, _)| *node == member.node_id);
                    is_proposed || (member.is_in_sync && !mutant!(ShrinkCountsAtOnce))
                })
        })
    }

    /// Raises the high watermark to what is durable on the leader and on every follower that it waits for.
    /// A follower without a position holds it back, as it may lack what an earlier epoch wrote.
    fn raise_high_watermark(&mut self) -> bool {
        // Without waiting for a follower that keeps pace, the high watermark would always be a step ahead of it, and it
        // could never join.
        let joining = self.followers.iter().filter(|it| it.is_joining);
        let awaited = self.electable().chain(joining);
        let on_all = awaited
            .filter(|_| !mutant!(HighWatermarkOfLeaderAlone))
            .try_fold(self.stable_end, |least, it| {
                Some(least.min(it.position?.end))
            });
        let reached = on_all.filter(|end| *end > self.high_watermark && self.has_min_isr());
        self.high_watermark = reached.unwrap_or(self.high_watermark);
        reached.is_some()
    }
}
