//! How far a share group is with each record of a partition. The leader knows only offsets, so keys and times are read from the topic.

use std::cell::Cell;

use chronik_client::{Client, ClientError, ClientResult, Isolation, list_offset, now_ms};
use chronik_client_core::calls::EARLIEST;
use chronik_model::batch::{OwnedRecord, RecordView};
use chronik_model::share_change::{RecordAction, Standing, StandingSpan};
use chronik_model::{ErrorCode, Offset, PartitionIndex, TopicName};
use chronik_protocol::ApiKey;
use chronik_protocol::own::OwnRequest;
use chronik_protocol::own::shares::{
    CancelRequest, ChangeRequest, ChangeResponse, Field, Standings,
};

use super::read_as;

/// One partition as one share group sees it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Place<'a> {
    pub(super) group: &'a str,
    pub(super) topic: &'a TopicName,
    pub(super) index: PartitionIndex,
    /// What is done to its records, for a refusal.
    pub(super) verb: &'static str,
}

impl Place<'_> {
    /// All its offsets.
    pub(super) fn look(&self, client: &mut Client) -> ClientResult<Standings> {
        let all = [(Offset::ZERO, Offset(i64::MAX))];
        Ok(self.change(client, RecordAction::Look, &all)?.0)
    }

    /// Returns how the offsets stood before, and whether an earlier attempt of this call may have changed them.
    pub(super) fn change(
        &self,
        client: &mut Client,
        action: RecordAction,
        spans: &[(Offset, Offset)],
    ) -> ClientResult<(Standings, bool)> {
        let request = ChangeRequest {
            group: self.group.to_owned(),
            topic: self.topic.to_string(),
            partition: self.index.0,
            action,
            spans: spans.to_vec(),
        };
        let request = OwnRequest::<{ ApiKey::ChangeRecords.code() }>(request.encode());
        let has_asked = Cell::new(false);
        let ask = |client: &mut Client, leader| {
            let is_repeat = has_asked.replace(true) && action != RecordAction::Look;
            let answer = match super::if_served(client.call(leader, &request))? {
                Some(it) => {
                    ChangeResponse::decode(&it.0).unwrap_or(Err(ErrorCode::UnknownServerError))
                }
                None => Err(ErrorCode::UnsupportedVersion),
            };
            Ok((answer.map_err(|code| self.refusal(code))?, is_repeat))
        };
        client.ask_leader(self.topic, self.index, ClientError::may_pass, ask)
    }

    /// Cancels offsets at feature version 3, where the leader does not say how they stood.
    pub(super) fn cancel_unseen(
        &self,
        client: &mut Client,
        (start, end): (Offset, Offset),
    ) -> ClientResult<()> {
        let request = CancelRequest {
            group: self.group.to_owned(),
            topic: self.topic.to_string(),
            partition: self.index.0,
            start,
            end,
        };
        let request = OwnRequest::<{ ApiKey::CancelRecords.code() }>(request.encode());
        let ask = |client: &mut Client, leader| {
            let code = match super::if_served(client.call(leader, &request))? {
                Some(it) => ErrorCode::decode(&it.0).unwrap_or(ErrorCode::UnknownServerError),
                None => ErrorCode::UnsupportedVersion,
            };
            code.is_none()
                .then_some(())
                .ok_or_else(|| self.refusal(code))
        };
        client.ask_leader(self.topic, self.index, ClientError::may_pass, ask)
    }

    /// Shows each record of these spans with its standing, in order. It may take as long as the client's timeout.
    pub(super) fn read(
        &self,
        client: &mut Client,
        standings: &Standings,
        see: &mut dyn FnMut(&RecordView<'_>, Standing),
    ) -> ClientResult<()> {
        let (spans, began_ms, mut next) = (&standings.spans, now_ms(), Offset::ZERO);
        let mut isolation = match standings.is_read_committed {
            true => Isolation::ReadCommitted,
            false => Isolation::ReadUncommitted,
        };
        while let Some(span) = spans.get(spans.partition_point(|it| it.end <= next)) {
            if u128::from(now_ms().abs_diff(began_ms)) > client.timeout().as_millis() {
                let what = format!("read the jobs of {} [{}]", self.topic, self.index.0);
                let error = ClientError::cannot(what, "they are too many for the timeout");
                return Err(error.advising(". Raise --timeout"));
            }
            let from = next.max(span.start);
            let Some((records, behind)) =
                read_as(client, (self.topic, self.index), from, isolation)?
            else {
                // Retention has passed it, or a transaction is open there. Jobs may lie behind that.
                next = list_offset(client, self.topic, self.index, EARLIEST)?;
                match (next <= from, isolation) {
                    (true, Isolation::ReadUncommitted) => break,
                    (true, Isolation::ReadCommitted) => {
                        (next, isolation) = (from, Isolation::ReadUncommitted)
                    }
                    (false, _) => {}
                }
                continue;
            };
            for record in records.iter().map(OwnedRecord::view) {
                if let Some(span) = span_at(spans, record.offset).filter(|_| record.offset >= from)
                {
                    let place = (record.offset, record.timestamp);
                    see(&record, span.of(place, record.key, &standings.parked));
                }
            }
            next = behind.max(from.next());
        }
        Ok(())
    }

    /// What the leader means by a code, and what to do.
    pub(super) fn refusal(&self, code: ErrorCode) -> ClientError {
        let (verb, group, topic, index) = (self.verb, self.group, self.topic, self.index.0);
        let what = format!("{verb} records of {topic} [{index}] for group {group}");
        match REFUSALS.iter().find(|it| it.0 == code) {
            Some((_, why, next)) => {
                ClientError::refused(what, code.code(), Some(why)).advising(*next)
            }
            None => ClientError::refused(what, code.code(), None),
        }
    }
}

/// Of sorted spans, the one that has an offset.
pub(super) fn span_at(spans: &[StandingSpan], offset: Offset) -> Option<&StandingSpan> {
    let behind = spans.get(spans.partition_point(|it| it.end <= offset));
    behind.filter(|it| it.start <= offset)
}

#[rustfmt::skip]
const REFUSALS: [(ErrorCode, &str, &str); 6] = [
    (ErrorCode::InvalidRecordState, "A member holds one of them",
        ". Nothing was changed. See which with `group describe --records`, and leave it out or wait for the end of its lock"),
    (ErrorCode::OffsetOutOfRange, "The partition ends before the last of them",
        ". Nothing was changed. `group describe` shows the end"),
    (ErrorCode::PolicyViolation, "The group would have to remember too many ranges of offsets there: the limit is 50,000, or 256 below feature version 4",
        ". Name fewer records, or wait until some that were cancelled have had their time"),
    (ErrorCode::GroupIdNotFound, "No share group of this name reads the partition",
        ". Check the name, or create the group with `queue create`"),
    (ErrorCode::UnsupportedVersion, "That needs Chronik with a newer feature version",
        ". Upgrade all nodes, and run `chronik cluster upgrade --finalize`"),
    (ErrorCode::RequestTimedOut, "The change was not confirmed in time",
        ". It may still count. Repeat the command, which does no harm"),
];
