//! The clients of one node, each with its last push. Nothing here has a timer: old entries go when somebody comes by.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_model::Mono;

use crate::{InstanceId, Reading, Series, Session, Terms, Users, Who};

/// Instances of a node.
pub(crate) const MAX_INSTANCES: usize = 16_384;
/// Series of a node. They take about 20 MB, and less than 100 MB if all are as large as a series can be.
pub(crate) const MAX_SERIES: usize = 50_000;
/// An instance is kept for so many of its intervals.
const KEPT_INTERVALS: i64 = 3;
/// Requests look for old entries at most this often.
const SWEEP_MS: i64 = 1_000;

/// The clients of one node.
#[derive(Debug, Default)]
pub struct Store {
    instances: BTreeMap<InstanceId, Entry>,
    counts: Counts,
    users: Users,
    /// Something has found no room since the last sweep.
    is_crowded: bool,
    next_sweep: Mono,
}

/// What a store holds, and what it has seen since the start.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    /// Series of all instances.
    pub series: usize,
    /// Pushes that were taken.
    pub pushes: u64,
    /// Pushes that were answered with an error.
    pub refused_pushes: u64,
    /// Points of pushes that were over a limit, or were differences.
    pub dropped_series: u64,
}

/// One client. A copy shares the texts and the series.
#[derive(Debug, Clone, PartialEq)]
pub struct Instance {
    /// Who it is.
    pub who: Arc<Who>,
    /// Whether the connection of its last request is open.
    pub is_connected: bool,
    /// When its last request came, if that was a push.
    pub pushed_at: Option<Mono>,
    /// What that push has said.
    pub series: Arc<[Series]>,
}

#[derive(Debug)]
struct Entry {
    instance: Instance,
    /// Of the session that has sent the last request.
    token: [u8; 16],
    until: Mono,
}

impl Store {
    /// A client was told its terms, or with a reading has pushed.
    pub fn note(
        &mut self,
        now: Mono,
        (session, who): (&Session, &Who),
        terms: &Terms,
        reading: Option<Reading>,
    ) {
        if self.next_sweep <= now {
            self.sweep(now);
        }
        let pushed_at = reading.is_some().then_some(now);
        let Reading {
            mut series,
            dropped,
        } = reading.unwrap_or_default();
        self.remove(who.instance);
        let has_place = self.instances.len() < MAX_INSTANCES;
        let room = if has_place {
            MAX_SERIES - self.counts.series
        } else {
            0
        };
        let surplus = series.len().saturating_sub(room);
        self.is_crowded |= !has_place || surplus > 0;
        self.counts.pushes += u64::from(pushed_at.is_some());
        self.counts.dropped_series += dropped + surplus as u64;
        if !has_place {
            return;
        }
        series.truncate(room);
        self.counts.series += series.len();
        let entry = Entry {
            instance: Instance {
                who: Arc::new(who.shortened()),
                is_connected: true,
                pushed_at,
                series: series.into(),
            },
            token: session.token,
            until: now.plus_ms(KEPT_INTERVALS * i64::from(terms.interval_ms)),
        };
        self.instances.insert(who.instance, entry);
    }

    /// The connections and bytes of each user.
    pub const fn users(&mut self) -> &mut Users {
        &mut self.users
    }

    /// A push was answered with an error.
    pub const fn note_refusal(&mut self) {
        self.counts.refused_pushes += 1;
    }

    /// A session has ended. Its last push stays for the next scrapes.
    pub fn leave(&mut self, session: &Session) {
        let entry = self.instances.get_mut(&session.instance());
        if let Some(entry) = entry.filter(|it| it.token == session.token) {
            entry.instance.is_connected = false;
            if entry.instance.series.is_empty() {
                self.remove(session.instance());
            }
        }
    }

    /// All instances by id, and the counts.
    pub fn sample(&mut self, now: Mono) -> (Vec<Instance>, Counts) {
        self.sweep(now);
        let instances = self.instances.values().map(|it| it.instance.clone());
        (instances.collect(), self.counts)
    }

    fn remove(&mut self, instance: InstanceId) {
        if let Some(entry) = self.instances.remove(&instance) {
            self.counts.series -= entry.instance.series.len();
        }
    }

    /// Clients that have left give way to those that are there.
    fn sweep(&mut self, now: Mono) {
        let is_crowded = std::mem::take(&mut self.is_crowded);
        self.instances.retain(|_, entry| {
            let stays = now < entry.until && (entry.instance.is_connected || !is_crowded);
            if !stays {
                self.counts.series -= entry.instance.series.len();
            }
            stays
        });
        self.next_sweep = now.plus_ms(SWEEP_MS);
    }
}

impl Instance {
    /// Its mean time for a request to the slowest node, in ms. Where a consumer tells only that of its fetches, the wait for
    /// records is part of it.
    #[must_use]
    pub fn latency_ms(&self) -> Option<f64> {
        let most = |suffix| self.values(suffix).reduce(f64::max);
        most("_request_latency_avg").or_else(|| most("_fetch_latency_avg"))
    }

    /// Records, logins and rebalances that have failed since its start.
    #[must_use]
    pub fn errors(&self) -> Option<f64> {
        const COUNTERS: [&str; 3] = [
            "_producer_record_error_total",
            "_failed_authentication_total",
            "_failed_rebalance_total",
        ];
        let values = COUNTERS.into_iter().flat_map(|suffix| self.values(suffix));
        values.reduce(|sum, value| sum + value)
    }

    fn values(&self, suffix: &'static str) -> impl Iterator<Item = f64> {
        let named = self
            .series
            .iter()
            .filter(move |it| it.name.ends_with(suffix));
        named.map(|it| it.value)
    }
}
