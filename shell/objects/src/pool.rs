//! The threads that carry out a node's requests.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use chronik_tier::{ObjectDone, ObjectError, ObjectRequest, Token};
use tokio::runtime::{Builder, Runtime};

use crate::store::{User, open};
use crate::{Settings, Store};

/// Requests that run at once. Others wait in their order; the machines bound their number.
const MAX_THREADS: usize = 64;
/// A thread without work ends after this time.
const IDLE_TIME: Duration = Duration::from_secs(10);
/// Added to the nice value, so that event loops and the journal come first.
const NICENESS: i32 = 10;

/// A node's way to its bucket. To drop it waits for nothing.
pub struct Objects {
    store: Arc<dyn Store>,
    done: Arc<dyn Fn(ObjectDone) + Send + Sync>,
    moving: Arc<dyn Fn(Token) + Send + Sync>,
    /// Only its pool of blocking threads is used. `None` while it is dropped.
    threads: Option<Runtime>,
}

impl Objects {
    /// Nothing is sent or touched yet. `done` gets each answer, on a thread of the pool. `moving` hears about once a second
    /// of each request whose bytes are moving.
    ///
    /// # Errors
    /// One line that says which setting is wrong or missing.
    pub fn start(
        settings: &Settings,
        done: impl Fn(ObjectDone) + Send + Sync + 'static,
        moving: impl Fn(Token) + Send + Sync + 'static,
    ) -> Result<Self, String> {
        Self::start_for(User::Tier, settings, Arc::new(done), Arc::new(moving))
    }

    /// The same for staging. Producers wait for its threads, so these give way to nobody.
    ///
    /// # Errors
    /// One line that says which setting is wrong or missing.
    pub fn start_staging(
        settings: &Settings,
        done: impl Fn(ObjectDone) + Send + Sync + 'static,
    ) -> Result<Self, String> {
        Self::start_for(User::Staging, settings, Arc::new(done), Arc::new(drop))
    }

    fn start_for(
        user: User,
        settings: &Settings,
        done: Arc<dyn Fn(ObjectDone) + Send + Sync>,
        moving: Arc<dyn Fn(Token) + Send + Sync>,
    ) -> Result<Self, String> {
        let store = open(settings, user)?.into();
        let threads = Builder::new_current_thread()
            .thread_name("objects")
            .max_blocking_threads(MAX_THREADS)
            .thread_keep_alive(IDLE_TIME)
            .on_thread_start(if user == User::Tier { give_way } else { || () })
            .build();
        Ok(Self {
            store,
            done,
            moving,
            threads: Some(threads.map_err(|error| format!("no threads for the store: {error}"))?),
        })
    }

    /// See [`Store::keeps_versions`].
    #[must_use]
    pub fn keeps_versions(&self) -> bool {
        self.store.keeps_versions()
    }

    /// Returns at once. The request is tried once, and answered once. A directory that hangs may answer after the request's timeout.
    pub fn submit(&self, request: ObjectRequest) {
        let (store, done) = (Arc::clone(&self.store), Arc::clone(&self.done));
        let (ObjectRequest { token, op, timeout }, began) = (request, Instant::now());
        let moving = Arc::clone(&self.moving);
        let work = move || {
            let result = match timeout.checked_sub(began.elapsed()) {
                Some(time) => store.once_watched(&op, time, &|| moving(token)),
                None => Err(ObjectError::Failed(
                    "the store has not answered earlier requests in time".to_owned(),
                )),
            };
            // The answer may give the memory of an upload to another.
            drop(op);
            done(ObjectDone { token, result });
        };
        if let Some(threads) = &self.threads {
            drop(threads.spawn_blocking(work));
        }
    }
}

impl Drop for Objects {
    fn drop(&mut self) {
        if let Some(threads) = self.threads.take() {
            threads.shutdown_background();
        }
    }
}

impl fmt::Debug for Objects {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Objects")
    }
}

/// Lowers the priority of this thread. Only Linux has a nice value for each thread.
pub fn give_way() {
    if cfg!(target_os = "linux") {
        rustix::process::nice(NICENESS).unwrap_or_default();
    }
}
