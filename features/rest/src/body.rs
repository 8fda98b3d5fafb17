//! What has arrived of a request and is not worked on yet.

use crate::refusal::{Done, Refusal, TOO_LARGE};
use crate::room::Share;

/// Of a request, or of one record in a stream.
const MAX_BODY_BYTES: usize = 4 << 20;
/// A piece below this takes in the next one, so that a body that trickles in has few.
const SMALL_PIECE_BYTES: usize = 4 << 10;

#[derive(Debug)]
pub(crate) struct Body {
    /// After a refusal the rest is read and dropped. A caller who is still sending would not see the answer.
    ///
    /// The pieces are joined only when they are read: a growing buffer would leave each of its sizes with the allocator.
    pieces: Done<Vec<Vec<u8>>>,
    /// Of all pieces.
    length: usize,
    share: Share,
}

impl Body {
    pub(crate) const fn new(share: Share) -> Self {
        Self {
            pieces: Ok(Vec::new()),
            length: 0,
            share,
        }
    }

    pub(crate) fn add(&mut self, piece: &[u8]) {
        let Ok(pieces) = &mut self.pieces else { return };
        self.length += piece.len();
        let fits = if self.length > MAX_BODY_BYTES {
            let why = format!("the JSON has more than {MAX_BODY_BYTES} bytes: send less at once");
            Err(Refusal::new(TOO_LARGE, why))
        } else {
            self.share.grow(self.length)
        };
        match (fits, pieces.last_mut()) {
            (Ok(()), Some(last)) if last.len() < SMALL_PIECE_BYTES => last.extend_from_slice(piece),
            (Ok(()), _) => pieces.push(piece.to_vec()),
            (Err(refusal), _) => (self.pieces, self.length) = (Err(refusal), 0),
        }
        self.share.hold(self.length);
    }

    pub(crate) fn bytes(&mut self) -> Done<&[u8]> {
        let pieces = self.pieces.as_mut().map_err(|refusal| refusal.clone())?;
        if let Some((first, others)) = pieces.split_first_mut() {
            first.reserve(self.length - first.len());
            others.iter().for_each(|it| first.extend_from_slice(it));
        }
        pieces.truncate(1);
        Ok(pieces.first().map_or(&[], Vec::as_slice))
    }

    /// Forgets so many bytes at its start.
    pub(crate) fn advance(&mut self, count: usize) {
        if let (Ok(bytes), 1..) = (self.bytes(), count) {
            self.pieces = Ok(vec![bytes.split_at(count).1.to_vec()]);
            self.length -= count;
            self.share.hold(self.length);
        }
    }
}
