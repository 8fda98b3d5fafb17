//! A client of both clusters, for the scripts of a run.

use std::cell::RefMut;
use std::rc::Rc;
use std::time::Duration;

use chronik_mirror::document::Source;
use chronik_mirror::runtime::{Cluster, Handle, Target};
use chronik_model::{ErrorCode, Mono};
use chronik_protocol::api::Api;

use super::case::Terms;
use super::desk::{Desk, Shared, Site};
use crate::actor::BrokerId;
use crate::checker::Rule;
use crate::client::api::Request;
use crate::client::dice::{Dice, MS};
use crate::client::script::RETRIABLE;
use crate::host::client_address;

/// One client. It has connections of its own.
#[derive(Debug)]
pub(super) struct Caller {
    pub(super) handle: Handle,
    pub(super) terms: Terms,
    pub(super) dice: Dice,
    shared: Shared,
    /// By site.
    clusters: [Option<Cluster>; 2],
}

/// A promise is broken, and the desk knows which.
#[derive(Debug)]
pub(super) struct Broken;

impl Caller {
    pub(super) fn new(handle: Handle, shared: Shared) -> Self {
        let terms = shared.borrow().terms;
        Self {
            dice: Dice::new(chronik_model::rng::Rng::new(handle.random())),
            handle,
            terms,
            shared,
            clusters: [None, None],
        }
    }

    pub(super) fn another(&self) -> Self {
        Self::new(self.handle.clone(), Rc::clone(&self.shared))
    }

    pub(super) fn desk(&self) -> RefMut<'_, Desk> {
        self.shared.borrow_mut()
    }

    pub(super) fn now(&self) -> Mono {
        self.handle.now().mono
    }

    pub(super) fn is_working(&self) -> bool {
        self.desk().is_working
    }

    pub(super) fn serving(&self) -> Option<Site> {
        self.desk().serving
    }

    pub(super) fn tell(&self, line: impl Into<String>) {
        self.desk().tell(line.into());
    }

    pub(super) fn accuse(&self, rule: Rule, what: String) -> Broken {
        self.desk().accuse(rule, what);
        Broken
    }

    /// The way to a cluster, with any of its brokers first.
    pub(super) fn source(&mut self, site: Site) -> Source {
        let brokers = (0..self.terms.brokers[site as usize]).map(BrokerId);
        let mut bootstrap: Vec<_> = brokers.map(|it| client_address(site as u8, it)).collect();
        let first = self.dice.index(bootstrap.len());
        bootstrap.rotate_left(first);
        Source {
            bootstrap,
            config: None,
            cluster_id: self.desk().worlds[site as usize].hosts()[0].cluster_id(),
        }
    }

    /// Sends a request once. Without an answer the client hangs up, and forgets what it knows of the cluster.
    pub(super) async fn ask<A: Api>(
        &mut self,
        site: Site,
        target: &Target,
        request: &A,
    ) -> Option<A::Response> {
        let cluster = self.clusters[site as usize].take().unwrap_or_else(|| {
            let source = self.source(site);
            self.handle.source(&source)
        });
        self.desk().count("operations");
        let call = Box::pin(cluster.call(target, request));
        let answer = self.handle.within(TIMEOUT, call).await?.ok()?;
        self.clusters[site as usize] = Some(cluster);
        Some(answer)
    }

    /// The same, with the first error in the answer. No answer is REQUEST_TIMED_OUT.
    pub(super) async fn check<R, A: Api<Response = R> + Request<Reply = R>>(
        &mut self,
        site: Site,
        target: &Target,
        request: &A,
    ) -> Result<R, ErrorCode> {
        let answer = self.ask(site, target, request).await;
        let answer = answer.ok_or(ErrorCode::RequestTimedOut)?;
        let code = ErrorCode::from_code(A::error(&answer)).unwrap_or(ErrorCode::UnknownServerError);
        // The second comes with the id that a new member needs.
        if matches!(code, ErrorCode::None | ErrorCode::MemberIdRequired) {
            return Ok(answer);
        }
        self.clusters[site as usize]
            .iter()
            .for_each(|it| it.forget(target));
        Err(code)
    }

    /// Waits for a time of this range, in ms.
    pub(super) async fn pause(&mut self, low_ms: u64, high_ms: u64) {
        let at = self.dice.later(self.now(), low_ms, high_ms);
        self.handle.sleep_until(at).await;
    }

    /// The same between two pieces of work. See [`Desk::slows_at`].
    pub(super) async fn rest(&mut self, low_ms: u64, high_ms: u64) {
        let late_ns = self.now().0.saturating_sub(self.desk().slows_at.0);
        for _ in 0..=late_ns.div_ceil(500 * MS).min(MOST_RESTS) {
            self.pause(low_ms, high_ms).await;
            if !self.is_working() || self.now() < self.desk().slows_at {
                return;
            }
        }
    }

    /// Tries until there is a result. After two minutes the run is stuck, for the last reason that `attempt` gave.
    pub(super) async fn until<T>(
        &mut self,
        what: &str,
        mut attempt: impl AsyncFnMut(&mut Self) -> Result<T, String>,
    ) -> Result<T, Broken> {
        let (end, mut pause_ms) = (self.now() + PATIENCE, 5);
        loop {
            match attempt(self).await {
                Ok(found) => return Ok(found),
                Err(why) if self.now() > end => {
                    return Err(self.accuse(Rule::Stuck, format!("{what}: {why}")));
                }
                Err(_) => self.pause(pause_ms, 2 * pause_ms).await,
            }
            pause_ms = (pause_ms * 3 / 2).min(200);
        }
    }

    /// The same for something that the desk shows.
    pub(super) async fn watch<T>(
        &mut self,
        what: &str,
        look: impl Fn(&mut Desk) -> Result<T, String>,
    ) -> Result<T, Broken> {
        self.until(what, async |it| look(&mut it.desk())).await
    }
}

/// Whether a client sends the same request again after this error.
pub(super) fn passes(error: ErrorCode) -> bool {
    // These clients name their topics, and repeat no read.
    RETRIABLE.contains(&error)
        && ![ErrorCode::UnknownTopicId, ErrorCode::OffsetNotAvailable].contains(&error)
}

/// `Ok` if `holds`, and otherwise the reason.
pub(super) fn unless(holds: bool, why: impl FnOnce() -> String) -> Result<(), String> {
    holds.then_some(()).ok_or_else(why)
}

/// The pauses that a slow producer adds to its usual one.
const MOST_RESTS: u64 = 6;
const TIMEOUT: Duration = Duration::from_millis(800);
const PATIENCE: Duration = Duration::from_secs(120);
