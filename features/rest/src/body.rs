//! What has arrived of a request and is not worked on yet.

use crate::refusal::{Done, Refusal, TOO_LARGE};
use crate::room::Share;

/// Of a request, or of one record in a stream.
const MAX_BODY_BYTES: usize = 4 << 20;

#[derive(Debug)]
pub(crate) struct Body {
    /// After a refusal the rest is read and dropped. A caller who is still sending would not see the answer.
    bytes: Done<Vec<u8>>,
    share: Share,
}

impl Body {
    pub(crate) const fn new(share: Share) -> Self {
        let bytes = Ok(Vec::new());
        Self { bytes, share }
    }

    pub(crate) fn add(&mut self, piece: &[u8]) {
        let Ok(bytes) = &mut self.bytes else { return };
        bytes.extend_from_slice(piece);
        let fits = if bytes.len() > MAX_BODY_BYTES {
            let why = format!("the JSON has more than {MAX_BODY_BYTES} bytes: send less at once");
            Err(Refusal::new(TOO_LARGE, why))
        } else {
            self.share.grow(bytes.len())
        };
        if let Err(refusal) = fits {
            self.bytes = Err(refusal);
        }
        self.share.hold(self.bytes.as_ref().map_or(0, Vec::len));
    }

    pub(crate) fn bytes(&self) -> Done<&[u8]> {
        self.bytes.as_deref().map_err(Refusal::clone)
    }

    /// Forgets so many bytes at its start.
    pub(crate) fn advance(&mut self, count: usize) {
        if let (Ok(bytes), 1..) = (&mut self.bytes, count) {
            *bytes = bytes.split_off(count);
            self.share.hold(bytes.len());
        }
    }
}
