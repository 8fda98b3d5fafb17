//! The node's one back-off for its uploads and deletions, however many partitions it leads.
//!
//! While the store fails all requests, one at a time goes out to see whether it is back. The others get its last error at once, so
//! their rounds end as they would have, and retention goes on.

use std::collections::BTreeMap;
use std::time::Duration;

use chronik_model::{Mono, mutant};
use chronik_tier::{ObjectDone, ObjectError, ObjectOp, ObjectRequest, Token};

/// So many failures in a row are no longer those of one object.
const MAX_FAILURES: u32 = 16;

#[derive(Debug, Default)]
pub(super) struct Backoff {
    /// A store that is full refuses only these, and deletions must go on there.
    writes: Failures,
    others: Failures,
    /// The requests under way, and whether each writes.
    sent: BTreeMap<Token, bool>,
    /// The answers to requests that were not sent.
    unsent: Vec<ObjectDone>,
}

/// Those since the store has last served a request.
#[derive(Debug, Default)]
struct Failures {
    count: u32,
    last: Option<ObjectError>,
    next_try: Mono,
}

impl Backoff {
    /// Whether the request goes out. If not, [`Self::next_unsent`] has its answer.
    pub(super) fn admits(&mut self, request: &ObjectRequest, now: Mono, pause: Duration) -> bool {
        let token = request.token;
        let writes = matches!(request.op, ObjectOp::Put { .. } | ObjectOp::PutNew { .. });
        let failures = self.of(writes);
        let waits = failures.count >= MAX_FAILURES && now < failures.next_try;
        if let Some(error) = failures
            .last
            .clone()
            .filter(|_| waits && !mutant!(EachRoundTriesTheStore))
        {
            let result = Err(error);
            self.unsent.push(ObjectDone { token, result });
            return false;
        }
        failures.next_try = now + pause;
        self.sent.insert(token, writes);
        true
    }

    /// Takes any answer of the store.
    pub(super) fn note(&mut self, done: &ObjectDone) {
        let Some(writes) = self.sent.remove(&done.token) else {
            return;
        };
        let failures = self.of(writes);
        match &done.result {
            Err(error) if error.is_refusal() => {
                failures.count = failures.count.saturating_add(1);
                failures.last = Some(error.clone());
            }
            Ok(_) | Err(_) => *failures = Failures::default(),
        }
    }

    pub(super) fn next_unsent(&mut self) -> Option<ObjectDone> {
        self.unsent.pop()
    }

    const fn of(&mut self, writes: bool) -> &mut Failures {
        if writes {
            &mut self.writes
        } else {
            &mut self.others
        }
    }
}
