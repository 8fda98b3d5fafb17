//! The state that clients can make grow: how much a node has of each kind, and whose it is.
//!
//! Bytes are estimated from counts and lengths. `tests/server/test_state_memory.py` compares them with the process.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::config::Teams;

/// The key with the limit of all kinds together. The values of a server's start have it also if it is derived.
pub const STATE_LIMIT_KEY: &str = "chronik.memory.state.bytes";
/// What an empty replica takes, with its metadata.
pub const REPLICA_BYTES: usize = 2_000;
/// Partitions may take one part in so many of the limit. The controller refuses them by their number alone.
pub const PARTITIONS_SHARE: usize = 4;
/// Each kind can have one part in so many of the limit, whatever the others have.
const OWN_SHARE: usize = 16;
/// The largest kind leaves one part in so many of the limit free. So a kind that leaks is refused before the others.
const SPARE_SHARE: usize = 4;
/// A user or a team may add one part in so many of the margin beyond a limit.
const PAYER_SHARE: usize = 8;
/// Groups that exist may add offsets until these are one part in so many beyond their limit.
const LATE_OFFSETS_SHARE: usize = 64;
/// Owners that are tracked for each kind. Small ones are dropped.
const MAX_OWNERS: usize = 64;
/// Names are cut to this length.
const MAX_OWNER_BYTES: usize = 249;

/// A kind of state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum StateKind {
    /// Idempotent and transactional producers, once for each replica that knows them.
    Producers,
    /// Transactional ids.
    TransactionalIds,
    /// Groups of any protocol.
    Groups,
    /// Committed offsets, and the partitions of share groups.
    Offsets,
    /// Members of groups.
    Members,
    /// Replicas, with their indexes.
    Partitions,
    /// Fetch sessions and share sessions.
    Sessions,
    /// Connections in Kafka's protocol.
    Connections,
    /// Versions in the schema registry.
    Schemas,
}

/// What a node has of all kinds.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StateUsage([Usage; StateKind::ALL.len()]);

/// What a node has of one kind.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[expect(clippy::partial_pub_fields, reason = "only the owners have a bound")]
pub struct Usage {
    /// How many there are.
    pub count: usize,
    /// About what they take.
    pub bytes: usize,
    /// `None` for a kind whose number is limited instead.
    pub limit_bytes: Option<usize>,
    /// Set if only this owner is refused at the limit.
    pub refused_owner: Option<String>,
    /// What each [`Full::payer`] may add beyond the limit.
    payer_bytes: usize,
    /// See [`Full::forgives`].
    forgives: bool,
    /// Bytes by topic, address or [`pattern_of`] the id.
    owners: Largest,
    /// The same bytes by [`Prefixes::of`] these owners.
    by_prefix: Largest,
    prefixes: Prefixes,
}

/// Bytes by name. Small ones are dropped.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Largest(BTreeMap<String, usize>);

/// Those of all teams, sorted.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Prefixes(Arc<[String]>);

/// A kind that has reached its limit.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::partial_pub_fields, reason = "the rest is for its methods")]
pub struct Full {
    /// The kind.
    pub kind: StateKind,
    /// Little of the margin is used, so payers begin anew with this count. What they have added may be gone again.
    pub forgives: bool,
    /// See [`Usage::refused_owner`].
    owner: Option<String>,
    /// Whether one prefix has half of the kind. Ids that begin with a number, such as UUIDs, have none.
    has_majority: bool,
    payer_bytes: usize,
    prefixes: Prefixes,
}

impl Full {
    /// Whether this topic or [`pattern_of`] ids gets no more of the kind.
    #[must_use]
    pub fn refuses(&self, owner: &str) -> bool {
        let is_of = |it: &str| it.strip_suffix('*') == Some(self.prefixes.of(owner));
        (self.owner.as_ref()).is_none_or(|it| it == owner || is_of(it))
    }

    /// The same for a group or a transactional id.
    #[must_use]
    pub fn refuses_id(&self, id: &str) -> bool {
        self.refuses(&self.prefixes.pattern_of(id))
    }

    /// Who is charged with what is added to an id beyond the limit: its team, or else the user who asks.
    #[must_use]
    pub fn payer<'a>(&'a self, id: &str, user: Option<&'a str>) -> Option<&'a str> {
        let payer = self.prefixes.of_team(id).or(user);
        payer.filter(|_| self.kind != StateKind::Offsets || self.owner.as_deref() == Some("*"))
    }

    /// [`Self::refuses_id`] for a payer that has added so much. Stored ids do not tell who has made them, but the user with the
    /// most shows by going on.
    #[must_use]
    pub fn refuses_payer(&self, id: &str, added_bytes: usize) -> bool {
        let is_named = self.owner.is_some() && self.refuses_id(id);
        let has_paid = added_bytes >= self.payer_bytes;
        (is_named && self.has_majority)
            || (has_paid && (is_named || self.kind != StateKind::Offsets))
    }
}

impl Prefixes {
    fn of_team(&self, name: &str) -> Option<&str> {
        let before = self.0.partition_point(|it| it.as_str() <= name);
        let nearest = self.0.get(before.checked_sub(1)?)?;
        name.starts_with(nearest).then_some(nearest)
    }

    /// That of the owner's team, or else its first word with the separator.
    fn of<'a>(&'a self, owner: &'a str) -> &'a str {
        let mut words = owner.split_inclusive(|it: char| !it.is_alphanumeric());
        let first = || words.next().unwrap_or_default().trim_end_matches('*');
        self.of_team(owner).unwrap_or_else(first)
    }

    fn pattern_of(&self, id: &str) -> String {
        match self.of_team(id).map(|it| id.split_at(it.len())) {
            Some((prefix, rest)) => [prefix, &pattern_of(rest)].concat(),
            None => pattern_of(id),
        }
    }
}

impl Largest {
    fn add(&mut self, name: &str, bytes: usize) {
        if let Some(known) = self.0.get_mut(name) {
            *known += bytes;
        } else if bytes > 0 {
            if self.0.len() == MAX_OWNERS {
                let mut sizes = Vec::from_iter(self.0.values().copied());
                let median = *sizes.select_nth_unstable(MAX_OWNERS / 2).1;
                self.0.retain(|_, size| *size > median);
            }
            self.0.insert(name.to_owned(), bytes);
        }
    }

    fn add_all(&mut self, other: &Self) {
        (other.0.iter()).for_each(|(name, bytes)| self.add(name, *bytes));
    }

    /// The largest, if it has a tenth of all.
    fn first(&self, all_bytes: usize) -> Option<(&str, usize)> {
        let (name, bytes) = self.0.iter().max_by_key(|(_, bytes)| **bytes)?;
        (*bytes >= all_bytes / 10).then_some((name, all_bytes.min(*bytes)))
    }
}

impl StateKind {
    /// In the order of their numbers.
    pub const ALL: [Self; 9] = [
        Self::Producers,
        Self::TransactionalIds,
        Self::Groups,
        Self::Offsets,
        Self::Members,
        Self::Partitions,
        Self::Sessions,
        Self::Connections,
        Self::Schemas,
    ];

    /// Its name in metrics and in the status.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Producers => "producers",
            Self::TransactionalIds => "transactional_ids",
            Self::Groups => "groups",
            Self::Offsets => "offsets",
            Self::Members => "members",
            Self::Partitions => "partitions",
            Self::Sessions => "sessions",
            Self::Connections => "connections",
            Self::Schemas => "schemas",
        }
    }
}

impl StateUsage {
    /// Nothing yet, in a cluster with these teams.
    #[must_use]
    pub fn of_teams(teams: &Teams) -> Self {
        let mut sorted = Vec::from_iter(teams.iter().map(|it| it.prefix().to_owned()));
        sorted.sort_unstable();
        let prefixes = Prefixes(sorted.into());
        Self(StateKind::ALL.map(|_| Usage {
            prefixes: prefixes.clone(),
            ..Usage::default()
        }))
    }

    /// One kind, to be added to.
    pub fn of(&mut self, kind: StateKind) -> &mut Usage {
        self.0.get_mut(kind as usize).expect("all kinds are listed")
    }

    /// All kinds.
    pub fn iter(&self) -> impl Iterator<Item = (StateKind, &Usage)> {
        StateKind::ALL.into_iter().zip(&self.0)
    }

    /// The bytes that count towards [`STATE_LIMIT_KEY`]. Schemas are a part of the memory budget instead.
    #[must_use]
    pub fn total_bytes(&self) -> usize {
        let counted = self.iter().filter(|(kind, _)| *kind != StateKind::Schemas);
        counted.map(|(_, it)| it.bytes).sum()
    }

    /// Gives each kind what the others leave of [`STATE_LIMIT_KEY`], once they are counted. Groups and offsets grow together,
    /// so they count as one of four kinds, and divide its limit in proportion to their sizes.
    pub fn set_limit(&mut self, limit_bytes: usize) {
        use StateKind::{Groups, Members, Offsets, Partitions, Producers, TransactionalIds};
        let (total, own_share) = (self.total_bytes(), limit_bytes / OWN_SHARE);
        let both_bytes = self.of(Groups).bytes + self.of(Offsets).bytes;
        let sizes = [Producers, TransactionalIds, Members].map(|kind| self.of(kind).bytes);
        let largest = sizes.into_iter().fold(both_bytes, usize::max);
        let left_for = |own_bytes: usize| {
            let spare = usize::from(own_bytes == largest) * (limit_bytes / SPARE_SHARE);
            let left = limit_bytes.saturating_sub(total - own_bytes + spare);
            left.max(own_share)
        };
        for kind in [Producers, TransactionalIds, Members] {
            self.of(kind).limit_bytes = Some(left_for(self.of(kind).bytes));
        }
        self.of(Partitions).limit_bytes = Some(limit_bytes / PARTITIONS_SHARE);
        let of_both = left_for(both_bytes);
        let [groups, offsets] = [Groups, Offsets].map(|kind| self.of(kind).bytes as u128 + 1);
        for (kind, bytes) in [(Groups, groups), (Offsets, offsets)] {
            let share = (of_both as u128 * bytes).div_ceil(groups + offsets);
            self.of(kind).limit_bytes = share.try_into().ok();
        }
        let together: [&[StateKind]; 4] = [
            &[Producers],
            &[TransactionalIds],
            &[Members],
            &[Groups, Offsets],
        ];
        for kinds in together {
            let owner = self.sole_refused(kinds, own_share);
            let of_kinds = self.iter().filter(|it| kinds.contains(&it.0));
            let excess =
                of_kinds.map(|(_, it)| it.bytes.saturating_sub(it.limit_bytes.unwrap_or(0)));
            let excess: usize = excess.sum();
            let has_margin = excess < own_share || owner.is_some();
            for kind in kinds {
                self.of(*kind).refused_owner.clone_from(&owner);
                self.of(*kind).payer_bytes = usize::from(has_margin) * (own_share / PAYER_SHARE);
                self.of(*kind).forgives = excess < own_share / 4;
            }
        }
    }

    /// The owner with the most of these kinds, while all others may go on. They may take `margin_bytes` beyond the limit. What
    /// that owner alone has beyond the limit, since the last count or an earlier start, does not count against them.
    ///
    /// It is a pattern if one stands out, until a quarter of the margin is used. Otherwise it is a whole prefix, so that
    /// other ids of the same team do not use up the rest.
    fn sole_refused(&self, kinds: &[StateKind], margin_bytes: usize) -> Option<String> {
        let (mut all, mut limit_bytes) = (Usage::default(), 0);
        for (_, usage) in self.iter().filter(|it| kinds.contains(&it.0)) {
            all.add(usage.count, usage.bytes);
            limit_bytes += usage.limit_bytes?;
            all.owners.add_all(&usage.owners);
            all.by_prefix.add_all(&usage.by_prefix);
            all.prefixes.clone_from(&usage.prefixes);
        }
        let leaves = |own_bytes: usize, margin_bytes| {
            all.bytes - own_bytes.saturating_sub(limit_bytes) < limit_bytes + margin_bytes
        };
        let mut prefix = all.by_prefix.first(all.bytes);
        if let Some((owner, own_bytes)) = all.largest_owner()
            && prefix.is_none_or(|it| own_bytes >= it.1 / 2)
        {
            if leaves(own_bytes, margin_bytes / 4) {
                return Some(owner.to_owned());
            }
            let own = all.prefixes.of(owner);
            let bytes = all.by_prefix.0.get(own).map_or(0, |it| all.bytes.min(*it));
            prefix = Some((own, own_bytes.max(bytes)));
        }
        let (prefix, _) = prefix.filter(|it| leaves(it.1, margin_bytes))?;
        Some([prefix, "*"].concat())
    }

    /// Whether idle producers should be forgotten: they take nearly all that is left before the largest kind is refused,
    /// whichever that is. Unlike the other kinds, a node can do without them.
    #[must_use]
    pub fn has_too_many_producers(&self, limit_bytes: usize) -> bool {
        let own = self.iter().find(|(kind, _)| *kind == StateKind::Producers);
        let own_bytes = own.map_or(0, |(_, it)| it.bytes);
        let taken_bytes = self.total_bytes() - own_bytes + limit_bytes / SPARE_SHARE;
        let left_bytes = limit_bytes.saturating_sub(taken_bytes);
        own_bytes >= left_bytes.max(limit_bytes / OWN_SHARE) / 8 * 7
    }

    /// The kinds that have reached their limits. A consumer whose commit is refused repeats records, so offsets are full
    /// later, and never for everybody.
    #[must_use]
    pub fn full(&self) -> Vec<Full> {
        let full = self.iter().filter_map(|(kind, it)| {
            let (mut limit, mut owner) = (it.limit_bytes?, it.refused_owner.clone());
            let most = it.by_prefix.first(it.bytes);
            let most = most.filter(|most| most.1 >= it.bytes / 2);
            if kind == StateKind::Offsets {
                owner = Some(owner.or_else(|| Some([most?.0, "*"].concat()))?);
                limit += limit / LATE_OFFSETS_SHARE;
            }
            (it.bytes >= limit).then(|| Full {
                kind,
                forgives: it.forgives,
                owner,
                has_majority: most.is_some_and(|it| !it.0.is_empty()),
                payer_bytes: it.payer_bytes,
                prefixes: it.prefixes.clone(),
            })
        });
        full.collect()
    }
}

impl Usage {
    /// Counts more of them.
    pub const fn add(&mut self, count: usize, bytes: usize) {
        self.count += count;
        self.bytes += bytes;
    }

    /// Counts more of them, which have one owner.
    pub fn add_owned(&mut self, owner: &str, count: usize, bytes: usize) {
        self.add(count, bytes);
        self.attribute(owner, bytes);
    }

    /// Says whose some of the counted bytes are.
    pub fn attribute(&mut self, owner: &str, bytes: usize) {
        let owner = owner.split_at(owner.floor_char_boundary(MAX_OWNER_BYTES)).0;
        self.owners.add(owner, bytes);
        self.by_prefix.add(self.prefixes.of(owner), bytes);
    }

    /// The owner of a group or a transactional id: [`pattern_of`] it, which keeps the whole prefix of its team.
    #[must_use]
    pub fn pattern_of(&self, id: &str) -> String {
        self.prefixes.pattern_of(id)
    }

    /// The largest owner with its bytes, if it has a tenth of all.
    #[must_use]
    pub fn largest_owner(&self) -> Option<(&str, usize)> {
        self.owners.first(self.bytes)
    }
}

/// What the ids of one program have in common: `orders-sink-*` for `orders-sink-3-1207`. It ends before the first word
/// that is a number, also in hex, or at the first digit of a word that has three.
#[must_use]
pub fn pattern_of(id: &str) -> String {
    let (id, mut start) = (id.split_at(id.floor_char_boundary(MAX_OWNER_BYTES)).0, 0);
    for word in id.as_bytes().split(|it| !it.is_ascii_alphanumeric()) {
        if let Some(digit) = word.iter().position(u8::is_ascii_digit) {
            let is_number =
                word.iter().all(u8::is_ascii_hexdigit) && (digit == 0 || word.len() >= 4);
            if is_number || word.iter().filter(|it| it.is_ascii_digit()).count() >= 3 {
                let end = if is_number { start } else { start + digit };
                return [id.split_at(end).0, "*"].concat();
            }
        }
        start += word.len() + 1;
    }
    id.to_owned()
}

/// About what a `BTreeMap` or `BTreeSet` with so many entries of type `T` takes. A node has room for 11 of them, and keeps
/// 6 or 7 once there are more.
#[must_use]
pub const fn tree_bytes<T>(entries: usize) -> usize {
    let nodes = if entries <= 11 {
        entries.div_ceil(11)
    } else {
        entries.div_ceil(7) + 1
    };
    nodes * (12 * size_of::<T>() + 16)
}

/// About what a text takes in an allocation of its own.
#[must_use]
pub const fn text_bytes(text: &str) -> usize {
    (text.len() + 16).next_multiple_of(16)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_leaves_out_what_a_program_generates() {
        let check = |id, expected| assert_eq!(pattern_of(id), expected);
        check("orders-sink-3-1207", "orders-sink-*");
        check("db2-to-s3.17", "db2-to-s3.*");
        check("spark-kafka-source-ab3f09ce-77aa-4", "spark-kafka-source-*");
        check("\u{e4}worker1798106400", "\u{e4}worker*");
        check("billing", "billing");
        check("7", "*");
    }

    #[test]
    fn the_kinds_share_one_limit_and_the_largest_is_full_first() {
        use StateKind::{Members, Producers, TransactionalIds};
        let check = |bytes: [usize; 3], expected: [usize; 3]| {
            let (kinds, mut usage) = (
                [Producers, TransactionalIds, Members],
                StateUsage::default(),
            );
            for (kind, bytes) in kinds.into_iter().zip(bytes) {
                usage.of(kind).add(1, bytes);
            }
            usage.set_limit(800);
            assert_eq!(
                kinds.map(|kind| usage.of(kind).limit_bytes.unwrap()),
                expected
            );
        };
        check([0, 0, 0], [600, 600, 600]);
        check([400, 200, 0], [400, 400, 200]);
        check([5_000, 0, 0], [600, 50, 50]);
    }

    #[test]
    fn only_the_largest_owner_is_refused_until_the_others_have_used_a_margin() {
        let check = |largest, others: usize, expected: [bool; 2]| {
            let mut usage = StateUsage::default();
            usage.of(StateKind::Members).add_owned("a*", 1, largest);
            for number in 0..others {
                (usage.of(StateKind::Members)).add_owned(&format!("b{number}"), 1, 10);
            }
            // The limit of the kind is 1,200, and the margin 100.
            usage.set_limit(1_600);
            let refuses = |owner| usage.full().iter().any(|it| it.refuses(owner));
            assert_eq!(["a*", "c"].map(refuses), expected, "{largest} {others}");
        };
        check(1_190, 0, [false, false]);
        check(1_200, 0, [true, false]);
        check(9_000, 9, [true, false]);
        check(9_000, 10, [true, true]);
        check(700, 59, [true, false]);
        check(700, 60, [true, true]);
        check(100, 110, [true, true]);
    }

    #[test]
    fn ids_without_a_common_pattern_are_refused_by_their_prefix() {
        let mut teams = Teams::default();
        teams.set("a", "prefix", Some("co.123.a."));
        teams.set("b", "prefix", Some("co.123.b."));
        let letters =
            || ('a'..='z').flat_map(|one| ('a'..='e').map(move |it| format!("{one}{it}")));
        for (own, other) in [("ads.", "pay.x"), ("co.123.a.", "co.123.b.x")] {
            // The limit of the kind is 1,200, and the margin 100.
            let check = |ids: Vec<(String, usize)>, expected: [bool; 3]| {
                let mut usage = StateUsage::of_teams(&teams);
                let members = usage.of(StateKind::Members);
                members.add_owned(other, 1, 150);
                for (id, bytes) in ids {
                    members.add_owned(&members.pattern_of(&format!("{own}{id}")), 1, bytes);
                }
                usage.set_limit(1_600);
                let asked = [format!("{own}job-9"), format!("{own}new"), other.to_owned()];
                let refuses = |id: String| usage.full().iter().any(|it| it.refuses_id(&id));
                assert_eq!(asked.map(refuses), expected, "{own}");
            };
            check(vec![("job-1".into(), 1_050)], [true, false, false]);
            let two = vec![("job-1".into(), 1_050), ("run-1".into(), 60)];
            check(two, [true, true, false]);
            let many = letters().take(110).map(|it| (it, 10));
            check(many.collect(), [true, true, false]);
        }
    }

    #[test]
    fn producers_are_forgotten_before_any_kind_is_refused_for_them() {
        let check = |producers, ids, expected| {
            let mut usage = StateUsage::default();
            usage.of(StateKind::Producers).add(1, producers);
            usage.of(StateKind::TransactionalIds).add(1, ids);
            assert_eq!(usage.has_too_many_producers(1_280), expected);
        };
        check(839, 0, false);
        check(840, 0, true);
        check(139, 800, false);
        check(140, 800, true);
        // They keep a share of their own beside a kind that leaks.
        check(69, 5_000, false);
        check(70, 5_000, true);
    }

    #[test]
    fn a_large_owner_is_found_among_many_small_ones() {
        let mut usage = Usage::default();
        (0..1_000).for_each(|number| usage.add_owned(&format!("a{number}"), 1, 10));
        assert_eq!(usage.largest_owner(), None);
        for number in 0..1_000 {
            usage.add_owned(&format!("b{number}"), 1, 10);
            usage.add_owned("large", 1, 10);
        }
        assert_eq!(usage.largest_owner(), Some(("large", 10_000)));
        assert!(usage.owners.0.len() <= MAX_OWNERS);
    }
}
