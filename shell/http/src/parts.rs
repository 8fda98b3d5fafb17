//! The body of a large page of metrics. Each part is made when the connection has taken the one before, so a scraper that
//! reads slowly holds one part, and no thread.

use std::convert::Infallible;
use std::io::Write;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use axum::body::{Body, Bytes};
use chronik_metrics::PageParts;
use flate2::Compression;
use flate2::write::GzEncoder;
use http_body::Frame;
use tokio::task::{JoinHandle, spawn_blocking};

use crate::Response;
use crate::pieces::PIECE_BYTES;

/// An answer that begins with the body of `first`.
#[derive(Debug)]
pub struct ResponseInParts {
    pub(crate) first: Response,
    /// `None` if `first` is the whole answer.
    pub(crate) rest: Option<Box<Parts>>,
}

/// The parts of a page as they are sent. To make one takes time, so it is not for the port's thread.
#[derive(Debug)]
pub(crate) struct Parts {
    pub(crate) page: PageParts,
    /// One stream over all parts.
    gzip: Option<GzEncoder<Vec<u8>>>,
}

impl Parts {
    pub(crate) fn new(page: PageParts, is_gzip: bool) -> Self {
        let gzip = is_gzip.then(|| GzEncoder::new(Vec::new(), Compression::fast()));
        Self { page, gzip }
    }
}

impl Iterator for Parts {
    type Item = Vec<u8>;

    fn next(&mut self) -> Option<Vec<u8>> {
        let text = self.page.next()?;
        let Some(gzip) = &mut self.gzip else {
            return Some(text.into_bytes());
        };
        let mut written = gzip.write_all(text.as_bytes());
        if self.page.is_complete() {
            written = written.and_then(|()| gzip.try_finish());
        }
        written.expect("a vector takes all bytes");
        Some(std::mem::take(gzip.get_mut()))
    }
}

impl From<ResponseInParts> for axum::response::Response {
    fn from(ResponseInParts { mut first, rest }: ResponseInParts) -> Self {
        if rest.is_none() {
            return first.into();
        }
        let unsent = std::mem::take(&mut first.body).into_owned().into();
        let making = None;
        Self::from(first).map(|_| {
            Body::new(PartsBody {
                unsent,
                rest,
                making,
            })
        })
    }
}

struct PartsBody {
    unsent: Bytes,
    rest: Option<Box<Parts>>,
    making: Option<JoinHandle<Made>>,
}

/// The next part if there is one, and what makes the others.
type Made = (Option<Vec<u8>>, Box<Parts>);

impl http_body::Body for PartsBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        while self.unsent.is_empty() {
            if let Some(mut rest) = self.rest.take() {
                self.making = Some(spawn_blocking(move || (rest.next(), rest)));
            }
            let Some(making) = &mut self.making else {
                return Poll::Ready(None);
            };
            let made = ready!(Pin::new(making).poll(context));
            self.making = None;
            // The runtime cancels the task when the server stops.
            if let Ok((Some(part), rest)) = made {
                (self.unsent, self.rest) = (part.into(), Some(rest));
            }
        }
        let length = self.unsent.len().min(PIECE_BYTES);
        Poll::Ready(Some(Ok(Frame::data(self.unsent.split_to(length)))))
    }
}
