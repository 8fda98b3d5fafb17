//! The bodies that requests without a place wait for. They are few, and one that stalls keeps no other out.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::Poll;
use std::time::Duration;

use axum::body::{Body, Bytes, to_bytes};
use tokio::sync::{Mutex, oneshot};
use tokio::time::timeout;

use crate::Problem;

/// Largest body of a request. It holds the token of a search in about 15,000 partitions.
const MAX_BODY_BYTES: usize = 1 << 20;
/// Each holds memory and a connection of the port. One more ends the oldest.
const AWAITED: usize = 16;
const TIMEOUT: Duration = Duration::from_secs(10);

/// The bodies that are on their way.
#[derive(Debug, Default)]
pub(super) struct Bodies {
    /// The oldest first. A read ends when its sender is dropped.
    awaited: Mutex<VecDeque<oneshot::Sender<()>>>,
}

impl Bodies {
    /// # Errors
    /// The body is too large or too slow, or has made way for a newer one.
    pub(super) async fn read(&self, body: Body) -> Result<Bytes, Problem> {
        let mut ended = self.join().await;
        let mut whole = pin!(timeout(TIMEOUT, whole(body)));
        let read = poll_fn(|context| match whole.as_mut().poll(context) {
            Poll::Ready(read) => Poll::Ready(Some(read)),
            Poll::Pending => Pin::new(&mut ended).poll(context).map(|_| None),
        });
        match read.await {
            Some(Ok(body)) => body,
            Some(Err(_)) => Err(Problem::new(408, "the body took too long")),
            None => Err(Problem::new(
                429,
                "too many bodies are on their way, and this was the oldest: try again",
            )),
        }
    }

    async fn join(&self) -> oneshot::Receiver<()> {
        let (sender, ended) = oneshot::channel();
        let mut awaited = self.awaited.lock().await;
        awaited.retain(|it| !it.is_closed());
        if awaited.len() == AWAITED {
            awaited.pop_front();
        }
        awaited.push_back(sender);
        ended
    }
}

/// # Errors
/// The body is too large, or its connection has ended.
pub(super) async fn whole(body: Body) -> Result<Bytes, Problem> {
    to_bytes(body, MAX_BODY_BYTES).await.map_err(|_cause| {
        let why = format!("the body has more than {MAX_BODY_BYTES} bytes, or was cut off");
        Problem::new(413, why)
    })
}
