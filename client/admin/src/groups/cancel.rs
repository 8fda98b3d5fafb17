//! Finishes records of a share group without delivering them.

use std::ops::RangeInclusive;

use chronik_client::{Client, ClientError, ClientResult, described};
use chronik_client_core::calls::IfMissing;
use chronik_model::{ErrorCode, Offset, PartitionIndex, TopicName};
use chronik_protocol::ApiKey;
use chronik_protocol::own::OwnRequest;
use chronik_protocol::own::shares::{CancelRequest, Field};
use serde::Serialize;

use super::Group;

/// Which records a group is not to get.
#[derive(Debug, Clone)]
pub struct Cancel {
    /// The share group.
    pub group: String,
    /// The topic.
    pub topic: TopicName,
    /// The partition.
    pub partition: PartitionIndex,
    /// Those that are finished already stay so.
    pub offsets: RangeInclusive<i64>,
    /// Otherwise it only checks.
    pub execute: bool,
}

described! {
    /// Offsets that a share group does not get.
    #[derive(Debug, Serialize)]
    pub struct Cancelled {
        /// The topic.
        pub topic: String,
        /// The partition.
        pub partition: i32,
        /// The first offset.
        pub first: i64,
        /// The last offset.
        pub last: i64,
        /// What was done.
        pub result: &'static str,
    }
}

impl Cancel {
    /// Reads an offset, or a first and a last one as in `3-5`.
    ///
    /// # Errors
    /// What is expected instead.
    pub fn parse_offsets(text: &str) -> Result<RangeInclusive<i64>, String> {
        let (first, last) = text.split_once('-').unwrap_or((text, text));
        match (first.trim().parse(), last.trim().parse()) {
            (Ok(first), Ok(last)) if 0 <= first && first <= last => Ok(first..=last),
            _ => Err("give one offset, or the first and the last as in 3-5".to_owned()),
        }
    }

    /// Returns when the change is durable. Repeating it does no harm.
    ///
    /// # Errors
    /// Those of [`Client::call`], and [`ClientError::Refused`] with the reason and what to do.
    pub fn run(&self, client: &mut Client) -> ClientResult<Cancelled> {
        let topic = client.topic(&self.topic, IfMissing::Fail)?;
        if topic.partition(self.partition).is_none() {
            let (topic, index) = (&self.topic, self.partition.0);
            return Err(ClientError::Usage(format!(
                "{topic} has no partition {index}"
            )));
        }
        let result = if self.execute {
            self.ask_leader(client)?;
            "cancelled"
        } else {
            self.check(self.foresee(&super::describe(client, &self.group)?))?;
            "would be cancelled"
        };
        Ok(Cancelled {
            topic: self.topic.to_string(),
            partition: self.partition.0,
            first: *self.offsets.start(),
            last: *self.offsets.end(),
            result,
        })
    }

    fn ask_leader(&self, client: &mut Client) -> ClientResult<()> {
        let (topic, index) = (&self.topic, self.partition);
        client.ask_leader(topic, index, ClientError::may_pass, |client, leader| {
            let request = CancelRequest {
                group: self.group.clone(),
                topic: topic.to_string(),
                partition: index.0,
                start: Offset(*self.offsets.start()),
                end: Offset(*self.offsets.end()).next(),
            };
            let request = OwnRequest::<{ ApiKey::CancelRecords.code() }>(request.encode());
            self.check(match super::if_served(client.call(leader, &request))? {
                Some(it) => ErrorCode::decode(&it.0).unwrap_or(ErrorCode::UnknownServerError),
                None => ErrorCode::UnsupportedVersion,
            })
        })
    }

    /// The leader's answer, as far as a description shows it.
    fn foresee(&self, group: &Group) -> ErrorCode {
        let (first, last) = (*self.offsets.start(), *self.offsets.end());
        let mut partitions = group.partitions.iter();
        let position = partitions
            .find(|it| it.topic == self.topic.as_str() && it.partition == self.partition.0);
        let Some(position) = position.filter(|_| group.r#type == Group::SHARE) else {
            return ErrorCode::GroupIdNotFound;
        };
        let mut records = position.unfinished.iter().flat_map(|it| &it.records);
        if position.end.is_some_and(|end| last >= end) {
            ErrorCode::OffsetOutOfRange
        } else if records.any(|it| it.member.is_some() && it.first <= last && first <= it.last) {
            ErrorCode::InvalidRecordState
        } else {
            ErrorCode::None
        }
    }

    fn check(&self, code: ErrorCode) -> ClientResult<()> {
        if code.is_none() {
            return Ok(());
        }
        let (group, topic, index) = (&self.group, &self.topic, self.partition.0);
        let what = format!("cancel records of {topic} [{index}] for group {group}");
        Err(match REFUSALS.iter().find(|it| it.0 == code) {
            Some((_, why, next)) => {
                ClientError::refused(what, code.code(), Some(why)).advising(*next)
            }
            None => ClientError::refused(what, code.code(), None),
        })
    }
}

/// What the leader means by a code, and what to do.
#[rustfmt::skip]
const REFUSALS: [(ErrorCode, &str, &str); 6] = [
    (ErrorCode::InvalidRecordState, "A member holds one of them",
        ". Nothing was changed. See which with `group describe --records`, and leave it out or wait for the end of its lock"),
    (ErrorCode::OffsetOutOfRange, "The partition ends before the last of them",
        ". Nothing was changed. `group describe` shows the end"),
    (ErrorCode::PolicyViolation, "The group remembers 256 ranges of cancelled offsets there, which is the limit",
        ". Cancel a range that joins some of them, or wait until their records are due"),
    (ErrorCode::GroupIdNotFound, "No share group of this name reads the partition",
        ". Check the name, or create the group with `group reset-offsets --share`"),
    (ErrorCode::UnsupportedVersion, "That needs Chronik with feature version 3",
        ". Upgrade all nodes, and run `chronik cluster upgrade --finalize`"),
    (ErrorCode::RequestTimedOut, "The change was not confirmed in time",
        ". It may still count. Repeat the command, which does no harm"),
];
