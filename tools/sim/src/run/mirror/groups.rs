//! The only member of a group. It commits at one cluster, leaves, and joins at the other, as in a rolling restart.

use std::ops::RangeInclusive;

use chronik_mirror::runtime::Target;
use chronik_model::ErrorCode;
use chronik_protocol::messages::{JoinGroupRequest, StrBytes};

use super::caller::{Broken, Caller};
use super::desk::Site;
use super::ledger::{DEALS, PLAIN, Part};
use super::reading::read;
use crate::checker::Rule;
use crate::client::group::Member;
use crate::client::group::assignment::{assignment, subscription};

/// A group without members, in a partition whose offsets change on the way back to Kafka.
pub(super) const BOOKMARK: (&str, Part) = ("bookmark", DEALS[0]);

#[derive(Debug)]
pub(super) struct Consumer {
    caller: Caller,
    group: &'static str,
    site: Site,
    /// The highest offset that it has sent to the other site.
    left_at: i64,
    member: Member,
    /// From the last commit that was acknowledged to the highest that was sent.
    offsets: RangeInclusive<i64>,
}

impl Consumer {
    pub(super) fn new(caller: Caller, group: &'static str) -> Self {
        Self {
            caller,
            group,
            site: Site::Old,
            left_at: 0,
            member: Member::outside(group.into()),
            offsets: 0..=0,
        }
    }

    /// Until the work is over. If `is_early`, it goes to the new cluster long before the topics do.
    pub(super) async fn consume(mut self, is_early: bool) {
        let now = self.caller.now();
        let mut early = is_early.then(|| self.caller.dice.later(now, 1_500, 4_000));
        let (mut ordered, mut goal) = (Site::Old, Site::Old);
        while self.caller.is_working() {
            self.caller.pause(20, 200).await;
            let order = self.caller.desk().groups_at;
            if std::mem::replace(&mut ordered, order) != order {
                (goal, early) = (order, None);
            } else if early.take_if(|at| *at < self.caller.now()).is_some() {
                goal = Site::New;
            }
            if goal != self.site && self.is_expected(goal).await {
                if self.caller.dice.chance(30) {
                    let _may_fail = self.overlap(goal).await;
                }
                self.go(goal).await;
            }
            let _may_fail = self.session().await;
        }
    }

    /// A mirror holds only the groups that it has seen, so the operator waits for their first offsets. A failover can not.
    async fn is_expected(&mut self, site: Site) -> bool {
        let found = committed(&mut self.caller, site, (self.group, PLAIN[0])).await;
        let is_forced =
            self.caller.terms.case.has_failover() && self.caller.serving() == Some(site);
        is_forced || found.is_ok_and(|it| it > self.left_at)
    }

    /// Another consumer knocks at the other cluster, while this member goes on. It does not join again, as the group may move
    /// once it has no member.
    async fn overlap(&mut self, site: Site) -> Result<(), ErrorCode> {
        self.join().await?;
        let knock = self.join_request().with_member_id(StrBytes::default());
        self.caller.ask(site, &self.target(), &knock).await;
        self.commit_on(10).await
    }

    async fn go(&mut self, site: Site) {
        let request = self.member.leave(2);
        self.member.id = StrBytes::new();
        self.caller.ask(self.site, &self.target(), &request).await;
        (self.site, self.left_at) = (site, *self.offsets.end());
        self.caller.desk().members.insert(self.group, site);
        self.caller.desk().count("groups-moved");
        self.caller.tell(format!("{} goes to {site}", self.group));
        if self.caller.terms.case.has_failover() {
            // The last commits may not have been copied. A member that waits for its group is let in by the failover.
            self.offsets = 0..=*self.offsets.end();
        }
    }

    /// Joins, checks the group's offset, and commits a few times.
    async fn session(&mut self) -> Result<(), ErrorCode> {
        self.join().await?;
        let found = committed(&mut self.caller, self.site, (self.group, PLAIN[0])).await?;
        // An offset in the gap of a failover is reported as the gap's end.
        let (skip, last) = (self.caller.desk().ledger.skip, *self.offsets.end());
        let is_behind_gap =
            self.site == Site::New && found > last && (0..=last).contains(&(found - skip));
        if !self.offsets.contains(&found) && !is_behind_gap {
            let rule = match found < *self.offsets.start() {
                true => Rule::CommitLost,
                false => Rule::CommitInvented,
            };
            let (group, site, offsets) = (self.group, self.site, &self.offsets);
            let what = format!("group {group} is at {found} in {site}, and not in {offsets:?}");
            self.caller.accuse(rule, what);
        }
        let times = self.caller.dice.between(1, 4);
        self.commit_on(times).await
    }

    async fn commit_on(&mut self, times: u64) -> Result<(), ErrorCode> {
        for _ in 0..times {
            let inputs = self.caller.desk().ledger.inputs;
            let offset = (*self.offsets.end() + 1).min(inputs);
            self.offsets = *self.offsets.start()..=offset;
            let (target, request) = (
                self.target(),
                self.member.commit(&[(PLAIN[0].named(), offset)]),
            );
            self.caller.check(self.site, &target, &request).await?;
            self.offsets = offset..=offset;
            self.caller.desk().ledger.succeeded(self.group, self.site);
            self.caller.pause(50, 300).await;
        }
        Ok(())
    }

    fn join_request(&self) -> JoinGroupRequest {
        let subscription = subscription(0, &[PLAIN[0].0], &[], -1);
        (self.member.join("range", subscription))
            .with_session_timeout_ms(1_500)
            .with_rebalance_timeout_ms(500)
    }

    async fn join(&mut self) -> Result<(), ErrorCode> {
        let (site, target, request) = (self.site, self.target(), self.join_request());
        let joined = self.caller.check(site, &target, &request).await;
        if joined == Err(ErrorCode::UnknownMemberId) {
            self.member.id = StrBytes::new();
        }
        let joined = joined?;
        (self.member.id, self.member.epoch) = (joined.member_id.clone(), joined.generation_id);
        if joined.error_code != 0 {
            return Err(ErrorCode::MemberIdRequired);
        }
        let own = (self.member.id.clone(), assignment(&[PLAIN[0].named()]));
        let request = self.member.sync(joined, vec![own]);
        self.caller.check(site, &target, &request).await.map(drop)
    }

    fn target(&self) -> Target {
        Target::Group(self.group.to_owned())
    }
}

/// Commits an offset close to the end for [`BOOKMARK`], at the new cluster.
pub(super) async fn set_bookmark(caller: &mut Caller) -> Result<(), Broken> {
    let (group, part) = BOOKMARK;
    let (mut committer, target) = (caller.another(), Target::Group(group.to_owned()));
    let back = i64::from(caller.dice.small(0, 12));
    let end = caller
        .until("a bookmark", async |it| read(it, Site::New, part).await)
        .await?
        .extent
        .end;
    let request = Member::outside(group.into()).commit(&[(part.named(), (end - back).max(0))]);
    let commit = async |_: &mut Caller| {
        let done = committer.check(Site::New, &target, &request).await;
        done.map(drop).map_err(|it| it.name().to_owned())
    };
    caller.until("a bookmark", commit).await
}

/// A group's stable offset; 0 without one.
pub(super) async fn committed(
    caller: &mut Caller,
    site: Site,
    (group, part): (&'static str, Part),
) -> Result<i64, ErrorCode> {
    let request = Member::outside(group.into()).fetch_offsets(&[part.named()]);
    let request = request.with_require_stable(true);
    let target = Target::Group(group.to_owned());
    let answer = caller.check(site, &target, &request).await?;
    Ok(answer.topics[0].partitions[0].committed_offset.max(0))
}
