//! The connections of each user and team, and who gets no more.
//!
//! A user is known only after TLS or SASL, when its connection has a place already. So a user with many may not have the last
//! places of the node: the others need them to say who they are.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use chronik_model::config::{TeamLimit, Teams};

use super::Refusal;

/// A user gets no more once it has so many times as many connections as are free: seven eighths of all if it is alone.
const TIMES_FREE: usize = 7;

/// The users that have a connection.
#[derive(Debug, Default)]
pub(super) struct Users {
    by_name: HashMap<Arc<str>, User>,
    /// Of all users.
    connections: usize,
    /// The user with the most, as of the last new connection or [`Users::find_largest`].
    largest: Option<Arc<str>>,
    /// The teams by which the users are assigned.
    teams: Arc<Teams>,
    by_team: BTreeMap<String, usize>,
}

#[derive(Debug, Default)]
struct User {
    connections: usize,
    /// Those of its newest login.
    groups: Vec<Box<str>>,
    team: Option<String>,
}

/// What a user's next connection is held to, beside the limit of its team.
#[derive(Debug, Clone, Copy)]
pub(crate) struct UserLimits {
    /// `chronik.max.connections.per.user`.
    pub(crate) own: usize,
    /// The connections of the node. `None` for anonymous clients, who may be anybody.
    pub(crate) all: Option<usize>,
}

impl Users {
    /// Counts one more connection of a user, and returns what [`Self::leave`] needs. A super user has no `limits`.
    pub(super) fn enter(
        &mut self,
        name: &str,
        groups: &[Box<str>],
        teams: &Arc<Teams>,
        limits: Option<UserLimits>,
    ) -> Result<Arc<str>, Refusal> {
        self.follow(teams);
        if let Some(limits) = limits {
            self.check(name, limits)?;
            if let Some(team) = teams.of_user(name, groups)
                && let Some(most) = team.limit(TeamLimit::Connections)
                && self.by_team.get(&team.name).map_or(0, |it| *it as u64) >= most
            {
                let why = format!(
                    "its team {} has the {most} that its limit allows",
                    team.name
                );
                return Err(Refusal::new("team", name, why));
            }
        }
        let name = Arc::<str>::from(name);
        let user = self.by_name.entry(Arc::clone(&name)).or_default();
        user.uncount(&mut self.by_team, user.connections);
        user.team = None;
        user.connections += 1;
        self.connections += 1;
        if user.connections > self.largest().map_or(0, |it| it.1) {
            self.largest = Some(Arc::clone(&name));
        }
        self.set_groups(&name, groups, teams);
        Ok(name)
    }

    /// The user of a connection has a new token. Its connections follow it to another team, even beyond the limit.
    pub(super) fn set_groups(&mut self, name: &str, groups: &[Box<str>], teams: &Arc<Teams>) {
        self.follow(teams);
        let user = self.by_name.get_mut(name).expect("it has entered");
        user.uncount(&mut self.by_team, user.connections);
        user.groups = groups.to_vec();
        user.team = teams.of_user(name, groups).map(|it| it.name.clone());
        user.count(&mut self.by_team);
    }

    pub(super) fn leave(&mut self, name: &str) {
        let user = self.by_name.get_mut(name).expect("it has entered");
        user.uncount(&mut self.by_team, 1);
        user.connections -= 1;
        self.connections -= 1;
        if user.connections == 0 {
            self.by_name.remove(name);
        }
    }

    /// The user with the most connections, and their number.
    pub(super) fn largest(&self) -> Option<(&str, usize)> {
        let name = self.largest.as_deref()?;
        Some((name, self.by_name.get(name)?.connections))
    }

    /// Looks at every user, as the largest may have closed connections.
    pub(super) fn find_largest(&mut self) {
        let largest = self
            .by_name
            .iter()
            .max_by_key(|it| (it.1.connections, it.0));
        self.largest = largest.map(|it| Arc::clone(it.0));
    }

    pub(super) fn by_team(&mut self, teams: &Arc<Teams>) -> BTreeMap<String, usize> {
        self.follow(teams);
        self.by_team.clone()
    }

    fn check(&self, name: &str, limits: UserLimits) -> Result<(), Refusal> {
        let own = self.by_name.get(name).map_or(0, |it| it.connections);
        if own >= limits.own {
            let why = format!("it has the {own} that {USER_KEY} allows");
            return Err(Refusal::new(USER_KEY, name, why));
        }
        match limits.all {
            Some(all) if own > 0 && own / TIMES_FREE >= all.saturating_sub(self.connections) => {
                let why = format!(
                    "it has {own} of the {all} that max.connections or the limit of open files (ulimit -n) allows, and the rest is for other users"
                );
                Err(Refusal::new("max.connections", name, why))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Assigns all users anew if the teams have changed.
    fn follow(&mut self, teams: &Arc<Teams>) {
        if Arc::ptr_eq(&self.teams, teams) {
            return;
        }
        (self.teams, self.by_team) = (Arc::clone(teams), BTreeMap::new());
        #[expect(
            clippy::iter_over_hash_type,
            reason = "sums do not depend on the order"
        )]
        for (name, user) in &mut self.by_name {
            user.team = teams.of_user(name, &user.groups).map(|it| it.name.clone());
            user.count(&mut self.by_team);
        }
    }
}

impl User {
    fn count(&self, by_team: &mut BTreeMap<String, usize>) {
        if let Some(team) = &self.team {
            *by_team.entry(team.clone()).or_default() += self.connections;
        }
    }

    fn uncount(&self, by_team: &mut BTreeMap<String, usize>, connections: usize) {
        if let Some(of_team) = self.team.as_ref().and_then(|it| by_team.get_mut(it)) {
            *of_team -= connections;
        }
    }
}

const USER_KEY: &str = "chronik.max.connections.per.user";

#[cfg(test)]
mod tests {
    use super::*;

    /// How many more the user gets.
    fn fill(users: &mut Users, (name, group): (&str, &str), teams: &Arc<Teams>) -> usize {
        let limits = Some(UserLimits {
            own: usize::MAX,
            all: Some(60),
        });
        std::iter::from_fn(|| users.enter(name, &[group.into()], teams, limits).ok()).count()
    }

    #[test]
    fn each_user_leaves_room_for_the_next() {
        let (mut users, teams) = (Users::default(), Arc::default());
        let got = ["a", "b", "a"].map(|it| fill(&mut users, (it, ""), &teams));
        assert_eq!(got, [53, 7, 0]);
        assert_eq!(users.largest(), Some(("a", 53)));
        (0..50).for_each(|_| users.leave("a"));
        users.find_largest();
        assert_eq!(users.largest(), Some(("b", 7)));
    }

    #[test]
    fn a_team_has_the_connections_that_are_older_than_itself() {
        let (mut users, mut teams) = (Users::default(), Arc::<Teams>::default());
        users.enter("ann", &[], &teams, None).unwrap();
        for (key, value) in [("users", "User:ann;Group:g"), ("limits.connections", "3")] {
            Arc::make_mut(&mut teams).set("ads", key, Some(value));
        }
        assert_eq!(fill(&mut users, ("bob", "g"), &teams), 2);
        users.leave("ann");
        assert_eq!(users.by_team(&teams)["ads"], 2);
        assert_eq!(fill(&mut users, ("ann", ""), &teams), 1);
    }
}
