//! How far a share group is with each record of a partition. The leader knows only offsets, so keys and times are read from the topic.

use std::cell::Cell;

use chronik_client::{Client, ClientError, ClientResult, InFlight, Isolation, list_offset, now_ms};
use chronik_client_core::calls::EARLIEST;
use chronik_model::batch::{OwnedRecord, RecordView};
use chronik_model::share_change::{RecordAction, Standing, StandingSpan};
use chronik_model::{ErrorCode, Offset, PartitionIndex, TopicId, TopicName};
use chronik_protocol::ApiKey;
use chronik_protocol::own::shares::{
    CancelRequest, ChangeRequest, ChangeResponse, Field, Standings,
};
use chronik_protocol::own::{OwnRequest, OwnResponse};

use super::read_as;
use super::reads::Reads;

/// One partition as one share group sees it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Place<'a> {
    pub(super) group: &'a str,
    pub(super) topic: &'a TopicName,
    /// See [`ChangeRequest::topic_id`].
    pub(super) topic_id: TopicId,
    pub(super) index: PartitionIndex,
    /// What is done to its records, for a refusal.
    pub(super) verb: &'static str,
}

/// Offsets from a first one to an end.
pub(super) type Spans = Vec<(Offset, Offset)>;

/// The span of a whole partition.
pub(super) const ALL_OFFSETS: (Offset, Offset) = (Offset::ZERO, Offset(i64::MAX));

impl Place<'_> {
    /// All its offsets.
    pub(super) fn look(&self, client: &mut Client) -> ClientResult<Standings> {
        Ok(self.change(client, RecordAction::Look, &[ALL_OFFSETS])?.0)
    }

    /// Returns how the offsets stood before, and whether an earlier attempt of this call may have changed them.
    pub(super) fn change(
        &self,
        client: &mut Client,
        action: RecordAction,
        spans: &[(Offset, Offset)],
    ) -> ClientResult<(Standings, bool)> {
        let (request, has_asked) = (self.request(action, spans), Cell::new(false));
        let ask = |client: &mut Client, leader| {
            let is_repeat = has_asked.replace(true) && action != RecordAction::Look;
            Ok((self.standings(client.call(leader, &request))?, is_repeat))
        };
        client.ask_leader(self.topic, self.index, ClientError::may_pass, ask)
    }

    /// [`Self::change`] for each, with all requests under way together. One that fails for a passing reason is repeated alone.
    /// After the outer error, nothing was sent.
    pub(super) fn change_all(
        client: &mut Client,
        action: RecordAction,
        all: &[(Self, Spans)],
    ) -> ClientResult<Vec<ClientResult<(Standings, bool)>>> {
        let routed = client.route(Vec::from_iter(
            all.iter().map(|it| (it.0.topic.clone(), it.0.index)),
        ))?;
        let requests = all
            .iter()
            .map(|(place, spans)| place.request(action, spans));
        let calls = Vec::from_iter(routed.into_iter().map(|it| it.1).zip(requests));
        let answers = all.iter().zip(client.call_all(&calls, InFlight::READS));
        let (may_pass, mut is_stuck) =
            (|it: &ClientError| it.is_transient() || it.may_pass(), false);
        let changed = answers.map(|((place, spans), answer)| match place.standings(answer) {
            Err(error) if may_pass(&error) && !is_stuck => {
                let again = place.change(client, action, spans);
                // Patience runs out only once.
                is_stuck = again.as_ref().is_err_and(may_pass);
                Ok((again?.0, action != RecordAction::Look))
            }
            before => Ok((before?, false)),
        });
        Ok(changed.collect())
    }

    fn request(
        &self,
        action: RecordAction,
        spans: &[(Offset, Offset)],
    ) -> OwnRequest<{ ApiKey::ChangeRecords.code() }> {
        let request = ChangeRequest {
            group: self.group.to_owned(),
            topic: self.topic.to_string(),
            topic_id: self.topic_id,
            partition: self.index.0,
            action,
            spans: spans.to_vec(),
        };
        OwnRequest(request.encode())
    }

    fn standings(&self, response: ClientResult<OwnResponse>) -> ClientResult<Standings> {
        let answer = match super::if_served(response)? {
            Some(it) => ChangeResponse::decode(&it.0).unwrap_or(Err(ErrorCode::UnknownServerError)),
            None => Err(ErrorCode::UnsupportedVersion),
        };
        answer.map_err(|code| self.refusal(code))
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
        let reads = &mut Reads::new(isolation_of(standings), []);
        self.read_from(client, reads, standings, see)
    }

    /// [`Self::read`] for one of several partitions. `reads` has the [`isolation_of`] the standings.
    pub(super) fn read_from(
        &self,
        client: &mut Client,
        reads: &mut Reads,
        standings: &Standings,
        see: &mut dyn FnMut(&RecordView<'_>, Standing),
    ) -> ClientResult<()> {
        let (spans, began_ms, mut next) = (&standings.spans, now_ms(), Offset::ZERO);
        let mut isolation = isolation_of(standings);
        while let Some(span) = spans.get(spans.partition_point(|it| it.end <= next)) {
            if u128::from(now_ms().abs_diff(began_ms)) > client.timeout().as_millis() {
                let what = format!("read the jobs of {} [{}]", self.topic, self.index.0);
                let error = ClientError::cannot(what, "they are too many for the timeout");
                return Err(error.advising(". Raise --timeout"));
            }
            let from = next.max(span.start);
            let read = match isolation == isolation_of(standings) {
                true => reads.read(client, (self.topic, self.index), from),
                false => read_as(client, (self.topic, self.index), from, isolation),
            };
            let Some((records, behind)) = read? else {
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

/// How the group reads.
pub(super) const fn isolation_of(standings: &Standings) -> Isolation {
    match standings.is_read_committed {
        true => Isolation::ReadCommitted,
        false => Isolation::ReadUncommitted,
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
