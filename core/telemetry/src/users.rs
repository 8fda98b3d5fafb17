//! The connections and bytes of each user on one node.
//!
//! A connection adds to a [`Traffic`] of its own, which takes no lock. [`Users`] sums those up when somebody asks.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

use chronik_model::Mono;
use chronik_model::config::Teams;

use crate::MAX_WORD_BYTES;

/// Users that have series of their own, and stay known without a connection.
const MAX_LISTED: usize = 500;
/// A listed user that has had no connection for so long gives its place to a new one.
const IDLE_MS: i64 = 3_600_000;

/// The bytes of one connection's requests and replies. Only the thread that serves the connection changes it.
#[derive(Debug, Default)]
pub struct Traffic {
    bytes_in: AtomicU64,
    bytes_out: AtomicU64,
    is_of_node: AtomicBool,
}

/// The users of one node.
#[derive(Debug, Default)]
pub struct Users {
    by_name: BTreeMap<Arc<str>, Account>,
    /// How many of them are listed.
    listed: usize,
    /// The bytes of users that were not listed, and have left.
    others: Totals,
    /// Connections that have entered.
    entered: u64,
}

/// Names a connection among those of its user.
#[derive(Debug)]
pub struct UserConnection {
    user: Arc<str>,
    number: u64,
}

/// What one user, or several, have on a node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Totals {
    /// Open connections.
    pub connections: u64,
    /// Bytes of requests.
    pub bytes_in: u64,
    /// Bytes of replies.
    pub bytes_out: u64,
}

/// One user at one time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UserSample {
    /// Empty for the users that were not listed, and have left.
    pub user: Arc<str>,
    /// The name of its team, or empty.
    pub team: String,
    /// Whether it has series of its own.
    pub is_listed: bool,
    /// Its figures.
    pub totals: Totals,
}

#[derive(Debug, Default)]
struct Account {
    open: BTreeMap<u64, Arc<Traffic>>,
    /// The bytes of its closed connections.
    closed: Totals,
    last_close: Mono,
    /// Those of its newest login.
    groups: Vec<Box<str>>,
    /// It never changes, so that no counter of the metrics falls.
    is_listed: bool,
}

impl Traffic {
    /// Counts bytes that were read from the connection.
    #[inline]
    pub fn received(&self, bytes: usize) {
        self.add(&self.bytes_in, bytes);
    }

    /// Counts bytes that were written to it.
    #[inline]
    pub fn sent(&self, bytes: usize) {
        self.add(&self.bytes_out, bytes);
    }

    /// Counts nothing more: another node replicates or forwards on this connection.
    #[inline]
    pub fn exempt(&self) {
        self.is_of_node.store(true, Relaxed);
    }

    #[inline]
    fn add(&self, counter: &AtomicU64, bytes: usize) {
        if !self.is_of_node.load(Relaxed) {
            counter.store(counter.load(Relaxed).wrapping_add(bytes as u64), Relaxed);
        }
    }

    fn totals(&self) -> Totals {
        Totals {
            connections: u64::from(!self.is_of_node.load(Relaxed)),
            bytes_in: self.bytes_in.load(Relaxed),
            bytes_out: self.bytes_out.load(Relaxed),
        }
    }
}

impl Users {
    /// Counts a connection for a user, until [`Self::leave`].
    pub fn enter(
        &mut self,
        now: Mono,
        user: &str,
        groups: &[Box<str>],
        traffic: &Arc<Traffic>,
    ) -> UserConnection {
        let known = self.by_name.get_key_value(user).map(|it| Arc::clone(it.0));
        let user = known.unwrap_or_else(|| self.add(now, user));
        self.entered += 1;
        let number = self.entered;
        let account = self.by_name.get_mut(&user).expect("it was found or added");
        account.open.insert(number, Arc::clone(traffic));
        groups.clone_into(&mut account.groups);
        UserConnection { user, number }
    }

    /// The connection has logged in again, with other groups.
    pub fn set_groups(&mut self, connection: &UserConnection, groups: &[Box<str>]) {
        let account = self.by_name.get_mut(&connection.user);
        let account = account.expect("a user stays while it has a connection");
        groups.clone_into(&mut account.groups);
    }

    /// The connection is closed. Its bytes stay.
    pub fn leave(&mut self, now: Mono, connection: &UserConnection) {
        let account = self.by_name.get_mut(&connection.user);
        let account = account.expect("a user stays while it has a connection");
        let traffic = account.open.remove(&connection.number);
        let last = traffic.expect("a connection leaves once").totals();
        account.closed = account.closed.plus(Totals {
            connections: 0,
            ..last
        });
        account.last_close = now;
        if account.open.is_empty() && !account.is_listed {
            self.others = self.others.plus(account.closed);
            self.by_name.remove(&connection.user);
        }
    }

    /// All users that have connections or bytes, by name.
    #[must_use]
    pub fn sample(&self, teams: &Teams) -> Vec<UserSample> {
        let others = UserSample {
            user: Arc::default(),
            team: String::new(),
            is_listed: false,
            totals: self.others,
        };
        let named = self.by_name.iter().map(|(user, account)| UserSample {
            user: Arc::clone(user),
            team: (teams.of_user(user, &account.groups))
                .map_or_else(String::new, |it| it.name.clone()),
            is_listed: account.is_listed,
            totals: (account.open.values()).fold(account.closed, |sum, it| sum.plus(it.totals())),
        });
        let all = std::iter::once(others).chain(named);
        all.filter(|it| it.totals != Totals::default()).collect()
    }

    fn add(&mut self, now: Mono, user: &str) -> Arc<str> {
        if self.listed == MAX_LISTED {
            let before = self.by_name.len();
            // Only listed users are here without a connection.
            let is_recent = |it: &Account| now < it.last_close.plus_ms(IDLE_MS);
            (self.by_name).retain(|_, it| !it.open.is_empty() || is_recent(it));
            self.listed -= before - self.by_name.len();
        }
        let is_listed = self.listed < MAX_LISTED && (1..=MAX_WORD_BYTES).contains(&user.len());
        self.listed += usize::from(is_listed);
        let account = Account {
            is_listed,
            ..Account::default()
        };
        let user: Arc<str> = user.into();
        self.by_name.insert(Arc::clone(&user), account);
        user
    }
}

impl Totals {
    /// Both together.
    #[must_use]
    pub const fn plus(self, other: Self) -> Self {
        Self {
            connections: self.connections + other.connections,
            bytes_in: self.bytes_in.wrapping_add(other.bytes_in),
            bytes_out: self.bytes_out.wrapping_add(other.bytes_out),
        }
    }
}

#[cfg(test)]
mod tests {
    use chronik_model::rng::Rng;

    use super::*;

    #[test]
    fn no_byte_is_lost_and_the_listed_users_are_bounded() {
        let (mut users, mut rng, mut open) = (Users::default(), Rng::new(7), Vec::new());
        let (mut received, mut unlisted) = (0, 0);
        for round in 1..=4_000 {
            let traffic = Arc::<Traffic>::default();
            let name = format!("u{}", rng.below(900));
            open.push(users.enter(Mono(0), &name, &[], &traffic));
            traffic.received(round);
            received += round as u64;
            if rng.below(4) > 0 {
                let place = usize::try_from(rng.below(open.len() as u64)).unwrap();
                users.leave(Mono(0), &open.swap_remove(place));
            }
            if round % 100 == 0 {
                let all = users.sample(&Teams::default());
                let sum = (all.iter()).fold(Totals::default(), |sum, it| sum.plus(it.totals));
                assert_eq!(
                    (sum.bytes_in, sum.connections),
                    (received, open.len() as u64)
                );
                assert!(all.iter().filter(|it| it.is_listed).count() <= MAX_LISTED);
                let rest = all.iter().filter(|it| !it.is_listed);
                let now: u64 = rest.map(|it| it.totals.bytes_in).sum();
                assert!(std::mem::replace(&mut unlisted, now) <= now);
            }
        }
        let is_listed = |users: &mut Users, now, name: &str| {
            users.enter(now, name, &[], &Arc::default());
            let all = users.sample(&Teams::default());
            all.iter().any(|it| &*it.user == name && it.is_listed)
        };
        assert!(!is_listed(&mut users, Mono(0), "early"));
        assert!(is_listed(&mut users, Mono(0).plus_ms(IDLE_MS), "late"));
    }
}
