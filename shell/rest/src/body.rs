//! What has arrived of a request and is not worked on yet. Each body has a limit, and so have all together.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use chronik_http::Lease;

use crate::refusal::{BUSY, Done, Refusal, TOO_LARGE};

/// Of a request, or of one record in a stream.
const MAX_BODY_BYTES: usize = 4 << 20;
/// Of all bodies, beyond [`FREE_BYTES`] for each.
const ROOM_BYTES: usize = 32 << 20;
/// A usual request is never refused for what others hold.
const FREE_BYTES: usize = 128 << 10;

/// The bytes that all bodies hold.
#[derive(Debug, Default)]
pub(crate) struct Room(AtomicUsize);

#[derive(Debug)]
pub(crate) struct Body {
    /// After a refusal the rest is read and dropped. A caller who is still sending would not see the answer.
    bytes: Done<Vec<u8>>,
    room: Arc<Room>,
    /// Its share of the room.
    held_bytes: usize,
    lease: Box<dyn Lease>,
}

impl Body {
    pub(crate) fn new(room: &Arc<Room>, lease: Box<dyn Lease>) -> Self {
        Self {
            bytes: Ok(Vec::new()),
            room: Arc::clone(room),
            held_bytes: 0,
            lease,
        }
    }

    pub(crate) fn add(&mut self, piece: &[u8]) {
        let Ok(bytes) = &mut self.bytes else { return };
        bytes.extend_from_slice(piece);
        let length = bytes.len();
        let all_bytes = self.hold(length);
        let refusal = if length > MAX_BODY_BYTES {
            let why = format!("the JSON has more than {MAX_BODY_BYTES} bytes: send less at once");
            Refusal::new(TOO_LARGE, why)
        } else if length > FREE_BYTES && all_bytes > ROOM_BYTES {
            Refusal::new(BUSY, "too many large requests are on their way: try again")
        } else {
            return;
        };
        self.bytes = Err(refusal);
        self.hold(0);
    }

    pub(crate) fn bytes(&self) -> Done<&[u8]> {
        self.bytes.as_deref().map_err(Refusal::clone)
    }

    /// Forgets so many bytes at its start.
    pub(crate) fn advance(&mut self, count: usize) {
        if let (Ok(bytes), 1..) = (&mut self.bytes, count) {
            *bytes = bytes.split_off(count);
            let length = bytes.len();
            self.hold(length);
        }
    }

    /// Returns what all hold now.
    fn hold(&mut self, length: usize) -> usize {
        self.lease.resize(length as u64);
        let before = std::mem::replace(&mut self.held_bytes, length.saturating_sub(FREE_BYTES));
        self.room.0.fetch_sub(before, Ordering::Relaxed);
        self.room.0.fetch_add(self.held_bytes, Ordering::Relaxed) + self.held_bytes
    }
}

impl Drop for Body {
    fn drop(&mut self) {
        self.hold(0);
    }
}
