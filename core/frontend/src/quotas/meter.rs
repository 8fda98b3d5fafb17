//! What quotas know of one connection.

use std::collections::BTreeMap;
use std::time::Duration;

use chronik_messages::{ReplyPiece, ReplyPieces};
use chronik_model::Mono;
use chronik_protocol::ApiKey;
use chronik_protocol::throttle::with_throttle_time;
use chronik_security::quotas::{Key, Limit, Quotas};

use super::mutations::Mutations;

/// The quotas of one connection, and the delays that its replies name. A connection gets one with its first request while there are quotas.
#[derive(Debug, Default)]
pub(crate) struct Meter {
    /// User and client id of the newest request that was counted.
    names: Option<(Box<str>, Box<str>)>,
    /// The limits of these names, by the number of their key.
    limits: [Option<Limit>; Key::ALL.len()],
    /// Number, API and version of the newest request; `None` if quotas do not apply to it.
    newest: Option<(u64, (ApiKey, i16))>,
    /// API, version and delay of the requests whose replies name one, by their number.
    marks: BTreeMap<u64, ((ApiKey, i16), Duration)>,
    pub(super) paused_until: Option<Mono>,
    /// Its address has made too many connections.
    pub(super) is_refused: bool,
    /// Of the request that waits for the controller.
    pub(super) mutations: Option<Mutations>,
}

impl Meter {
    /// Whether the connection is not to be read.
    pub(crate) const fn is_paused(&self) -> bool {
        self.paused_until.is_some()
    }

    /// Whether the reply to this request names a delay.
    pub(crate) fn is_marked(&self, request: u64) -> bool {
        self.marks.contains_key(&request)
    }

    /// Forgets a delay under the number of a request that is yet to come. A request without a reply has left it there.
    pub(super) fn unmark(&mut self, request: u64) {
        self.marks.remove(&request);
    }

    /// Writes the delay of a request into its reply.
    #[cold]
    pub(crate) fn stamp(&mut self, request: u64, reply: &mut ReplyPieces) {
        let Some(((key, version), delay)) = self.marks.remove(&request) else {
            return;
        };
        let head = match reply {
            ReplyPieces::One(bytes) => bytes,
            ReplyPieces::Many(pieces) => match pieces.first_mut() {
                Some(ReplyPiece::Memory(bytes)) => bytes,
                Some(ReplyPiece::File(_)) | None => panic!("a reply begins with its header"),
            },
        };
        let ms = i32::try_from(delay.as_millis()).unwrap_or(i32::MAX);
        if let Some(stamped) = with_throttle_time(head, key, version, ms) {
            *head = stamped;
        }
    }

    pub(super) fn begin(
        &mut self,
        request: u64,
        api: (ApiKey, i16),
        quotas: &Quotas,
        (user, client_id): (&str, &str),
    ) {
        self.newest = Some((request, api));
        let known = self.names.as_ref();
        if known.is_none_or(|known| (&*known.0, &*known.1) != (user, client_id)) {
            self.names = Some((user.into(), client_id.into()));
            self.look_up(quotas);
        }
    }

    /// Finds the limits of the names. Returns whether they are other ones than before.
    pub(super) fn look_up(&mut self, quotas: &Quotas) -> bool {
        let Some((user, client_id)) = &self.names else {
            return false;
        };
        let limits = Key::ALL.map(|key| quotas.of_client(key, user, client_id));
        std::mem::replace(&mut self.limits, limits) != self.limits
    }

    pub(super) fn limit(&self, key: Key) -> Option<&Limit> {
        // A Fetch may wait while its client logs in again, and is counted all the same.
        let applies = self.newest.is_some() || key == Key::ConsumerByteRate;
        self.limits[key as usize].as_ref().filter(|_| applies)
    }

    pub(super) const fn begin_exempt(&mut self) {
        self.newest = None;
    }

    /// API and version of a request, if it is the newest one and counted.
    pub(super) fn api_of(&self, request: u64) -> Option<(ApiKey, i16)> {
        let (newest, api) = self.newest?;
        (newest == request).then_some(api)
    }

    pub(super) fn mark(&mut self, request: u64, api: (ApiKey, i16), delay: Duration) {
        let (_, longest) = self.marks.entry(request).or_insert((api, delay));
        *longest = delay.max(*longest);
    }
}
