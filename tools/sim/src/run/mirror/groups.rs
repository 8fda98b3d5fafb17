//! The only member of a group. It commits at one cluster, leaves, and joins at the other, as in a rolling restart.

use std::ops::RangeInclusive;

use bytes::{BufMut, Bytes, BytesMut};
use chronik_mirror::runtime::Target;
use chronik_model::ErrorCode;
use chronik_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use chronik_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use chronik_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use chronik_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use chronik_protocol::messages::{
    GroupId, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, OffsetCommitRequest,
    OffsetCommitResponse, OffsetFetchRequest, OffsetFetchResponse, StrBytes, SyncGroupRequest,
};

use super::caller::{Broken, Caller};
use super::desk::Site;
use super::ledger::{DEALS, PLAIN, Part};
use super::reading::{read, topic};
use crate::checker::Rule;

/// A group without members, in a partition whose offsets change on the way back to Kafka.
pub(super) const BOOKMARK: (&str, Part) = ("bookmark", DEALS[0]);

#[derive(Debug)]
pub(super) struct Member {
    caller: Caller,
    group: &'static str,
    site: Site,
    /// The highest offset that it has sent to the other site.
    left_at: i64,
    id: StrBytes,
    /// From the last commit that was acknowledged to the highest that was sent.
    offsets: RangeInclusive<i64>,
}

impl Member {
    pub(super) fn new(caller: Caller, group: &'static str) -> Self {
        Self {
            caller,
            group,
            site: Site::Old,
            left_at: 0,
            id: StrBytes::default(),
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
        let generation = self.join().await?;
        let knock = self.join_request().with_member_id(StrBytes::default());
        self.caller.ask(site, &self.target(), &knock).await;
        self.commit_on(generation, 10).await
    }

    async fn go(&mut self, site: Site) {
        let request = LeaveGroupRequest::default()
            .with_group_id(self.group_id())
            .with_member_id(std::mem::take(&mut self.id));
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
        let generation = self.join().await?;
        let found = committed(&mut self.caller, self.site, (self.group, PLAIN[0])).await?;
        if !self.offsets.contains(&found) {
            let rule = match found < *self.offsets.start() {
                true => Rule::CommitLost,
                false => Rule::CommitInvented,
            };
            let (group, site, offsets) = (self.group, self.site, &self.offsets);
            let what = format!("group {group} is at {found} in {site}, and not in {offsets:?}");
            self.caller.accuse(rule, what);
        }
        let times = self.caller.dice.between(1, 4);
        self.commit_on(generation, times).await
    }

    async fn commit_on(&mut self, generation: i32, times: u64) -> Result<(), ErrorCode> {
        for _ in 0..times {
            let inputs = self.caller.desk().ledger.inputs;
            let offset = (*self.offsets.end() + 1).min(inputs);
            self.offsets = *self.offsets.start()..=offset;
            self.commit(generation, (PLAIN[0], offset)).await?;
            self.offsets = offset..=offset;
            self.caller.desk().ledger.succeeded(self.group, self.site);
            self.caller.pause(50, 300).await;
        }
        Ok(())
    }

    fn join_request(&self) -> JoinGroupRequest {
        let protocol = JoinGroupRequestProtocol::default()
            .with_name(StrBytes::from_static_str("range"))
            .with_metadata(consumer_protocol(&[]));
        JoinGroupRequest::default()
            .with_group_id(self.group_id())
            .with_member_id(self.id.clone())
            .with_session_timeout_ms(1_500)
            .with_rebalance_timeout_ms(500)
            .with_protocol_type(StrBytes::from_static_str("consumer"))
            .with_protocols(vec![protocol])
    }

    async fn join(&mut self) -> Result<i32, ErrorCode> {
        let (site, target, request) = (self.site, self.target(), self.join_request());
        let is_first = |it: &JoinGroupResponse| it.error_code == ErrorCode::MemberIdRequired.code();
        let code = |it: &JoinGroupResponse| Some(if is_first(it) { 0 } else { it.error_code });
        let joined = self.caller.check((site, &target), &request, code).await;
        if joined.as_ref().err() == Some(&ErrorCode::UnknownMemberId) {
            self.id = StrBytes::default();
        }
        let joined = joined?;
        self.id = joined.member_id.clone();
        if is_first(&joined) {
            return Err(ErrorCode::MemberIdRequired);
        }
        let own = SyncGroupRequestAssignment::default()
            .with_member_id(self.id.clone())
            .with_assignment(consumer_protocol(&[1, 0]));
        let request = SyncGroupRequest::default()
            .with_group_id(self.group_id())
            .with_generation_id(joined.generation_id)
            .with_member_id(self.id.clone())
            .with_protocol_type(joined.protocol_type)
            .with_protocol_name(joined.protocol_name)
            .with_assignments(vec![own]);
        let synced = (self.caller).check((site, &target), &request, |it| Some(it.error_code));
        synced.await.map(|_| joined.generation_id)
    }

    async fn commit(
        &mut self,
        generation: i32,
        (part, offset): (Part, i64),
    ) -> Result<(), ErrorCode> {
        let partition = OffsetCommitRequestPartition::default()
            .with_partition_index(part.1)
            .with_committed_offset(offset);
        let offsets = OffsetCommitRequestTopic::default()
            .with_name(topic(part))
            .with_partitions(vec![partition]);
        let request = OffsetCommitRequest::default()
            .with_group_id(self.group_id())
            .with_generation_id_or_member_epoch(generation)
            .with_member_id(self.id.clone())
            .with_topics(vec![offsets]);
        let code =
            |it: &OffsetCommitResponse| Some(it.topics.first()?.partitions.first()?.error_code);
        let (site, target) = (self.site, self.target());
        let committed = self.caller.check((site, &target), &request, code).await;
        committed.map(drop)
    }

    fn target(&self) -> Target {
        Target::Group(self.group.to_owned())
    }

    fn group_id(&self) -> GroupId {
        GroupId(StrBytes::from_static_str(self.group))
    }
}

/// Commits an offset close to the end for [`BOOKMARK`], at the new cluster.
pub(super) async fn set_bookmark(caller: &mut Caller) -> Result<(), Broken> {
    let (group, part) = BOOKMARK;
    let mut member = Member::new(caller.another(), group);
    member.site = Site::New;
    let back = i64::from(caller.dice.small(0, 12));
    let end = caller
        .until("a bookmark", async |it| read(it, Site::New, part).await)
        .await?
        .extent
        .end;
    let commit = async |_: &mut Caller| {
        let done = member.commit(-1, (part, (end - back).max(0))).await;
        done.map_err(|it| it.name().to_owned())
    };
    caller.until("a bookmark", commit).await
}

/// A group's stable offset; 0 without one.
pub(super) async fn committed(
    caller: &mut Caller,
    site: Site,
    (group, part): (&'static str, Part),
) -> Result<i64, ErrorCode> {
    let wanted = OffsetFetchRequestTopic::default()
        .with_name(topic(part))
        .with_partition_indexes(vec![part.1]);
    let request = OffsetFetchRequest::default()
        .with_group_id(GroupId(StrBytes::from_static_str(group)))
        .with_topics(Some(vec![wanted]))
        .with_require_stable(true);
    let first = |it: &OffsetFetchResponse| {
        let found = it.topics.first()?.partitions.first()?;
        Some((found.error_code, found.committed_offset))
    };
    let code = |it: &OffsetFetchResponse| match it.error_code {
        0 => Some(first(it)?.0),
        code => Some(code),
    };
    let target = Target::Group(group.to_owned());
    let answer = caller.check((site, &target), &request, code).await?;
    Ok(first(&answer).map_or(0, |it| it.1.max(0)))
}

/// A subscription to [`PLAIN`] in version 0. With a count and indexes of partitions it is an assignment.
fn consumer_protocol(partitions: &[i32]) -> Bytes {
    let (mut bytes, name) = (BytesMut::new(), PLAIN[0].0);
    bytes.put_i16(0);
    bytes.put_i32(1);
    bytes.put_u16(u16::try_from(name.len()).unwrap_or(0));
    bytes.put_slice(name.as_bytes());
    partitions.iter().for_each(|it| bytes.put_i32(*it));
    bytes.put_i32(-1);
    bytes.freeze()
}
