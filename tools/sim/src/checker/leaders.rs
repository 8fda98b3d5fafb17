//! Who led which partition when.
//!
//! A leader that is cut off does not know that it has been deposed. As in Kafka it goes on answering reads, with what
//! was true when its successor began. The checkers hold such an answer to that time.
//!
//! The reply of a forwarding broker is made of the answers of others. Each broker that has answered in a tunnel of that client
//! since the question may be its source.

use std::collections::BTreeMap;

use chronik_model::Mono;

use super::rule::{Rule, Violation};
use crate::actor::{ActorId, BrokerId};
use crate::history::Place;

/// The time in which a broker took itself for the leader in one epoch.
#[derive(Debug, Clone, Copy)]
struct Term {
    broker: BrokerId,
    from: Mono,
    until: Mono,
    /// The offset of the first batch that it may have written.
    writes_from: i64,
    /// The broker may never have had the batches before this offset.
    copied_from: i64,
}

/// The leaders that each partition has had over time.
#[derive(Debug, Default)]
pub(super) struct Leaders {
    /// By partition and leader epoch.
    terms: BTreeMap<Place, BTreeMap<i32, Term>>,
    /// Replicas that have not copied their partition from its first offset, and the offset at which they began last.
    latecomers: BTreeMap<(Place, BrokerId), i64>,
    /// Every offset at which a replica has begun anew.
    beginnings: BTreeMap<(Place, BrokerId), Vec<i64>>,
    /// The high watermark of a compacted partition when a broker died last.
    forgotten: BTreeMap<(Place, BrokerId), i64>,
    /// The broker whose answer is being judged.
    pub(super) source: Option<BrokerId>,
    /// Whom that answer is for.
    pub(super) hearer: Option<ActorId>,
    /// When each broker has last answered in a tunnel of an actor.
    tunnels: BTreeMap<ActorId, BTreeMap<BrokerId, Mono>>,
}

impl Leaders {
    /// A broker begins to lead, with a log up to `end`. No epoch is led twice, not even by two processes of one broker.
    pub(super) fn leads(
        &mut self,
        at: Mono,
        place: Place,
        broker: BrokerId,
        epoch: i32,
        end: i64,
    ) -> Result<(), Violation> {
        let term = Term {
            broker,
            from: at,
            until: Mono::MAX,
            writes_from: end,
            copied_from: self.latecomers.get(&(place, broker)).copied().unwrap_or(0),
        };
        let Some(other) = self.terms.entry(place).or_default().insert(epoch, term) else {
            return Ok(());
        };
        let what = format!(
            "broker {} leads {place} in epoch {epoch}, as broker {} did before",
            broker.0, other.broker.0
        );
        Err(Violation::new(Rule::Leaders, at, what))
    }

    /// The leader of this epoch has stopped leading.
    pub(super) fn resigns(&mut self, at: Mono, place: Place, epoch: i32) {
        if let Some(term) = self.terms.get_mut(&place).and_then(|it| it.get_mut(&epoch)) {
            term.until = at;
        }
    }

    /// Whether a broker has begun to lead in this epoch.
    pub(super) fn was_led(&self, place: Place, epoch: i32) -> bool {
        (self.terms.get(&place)).is_some_and(|terms| terms.contains_key(&epoch))
    }

    /// A replica begins anew at its leader's log start.
    pub(super) fn began_anew(&mut self, place: Place, broker: BrokerId, start: i64) {
        self.latecomers.insert((place, broker), start);
        self.beginnings
            .entry((place, broker))
            .or_default()
            .push(start);
    }

    /// A broker dies while the high watermark of a compacted partition is `end`.
    pub(super) fn forgets(&mut self, place: Place, broker: BrokerId, end: i64) {
        let known = self.forgotten.entry((place, broker)).or_default();
        *known = end.max(*known);
    }

    /// The high watermark up to which the source may have compacted before it died; 0 if it never did.
    pub(super) fn forgotten(&self, place: Place) -> i64 {
        let end = self.source.and_then(|it| self.forgotten.get(&(place, it)));
        end.copied().unwrap_or(0)
    }

    /// The leader that wrote at `offset` has had the batches from the returned offset on.
    pub(super) fn known_to_writer(&self, place: Place, offset: i64) -> i64 {
        let Some(terms) = self.terms.get(&place) else {
            // A broker that is alone has no terms.
            let starts = self
                .beginnings
                .get(&(place, BrokerId(0)))
                .into_iter()
                .flatten();
            return starts
                .copied()
                .filter(|it| *it <= offset)
                .max()
                .unwrap_or(0);
        };
        let writer = terms.iter().rfind(|(_, term)| term.writes_from <= offset);
        writer.map_or(0, |(_, term)| term.copied_from)
    }

    pub(super) fn answers_in_tunnel(&mut self, at: Mono, broker: BrokerId, actor: ActorId) {
        self.tunnels.entry(actor).or_default().insert(broker, at);
    }

    /// The brokers that have answered in the hearer's tunnels since a time.
    pub(super) fn tunnelled(&self, since: Mono) -> impl Iterator<Item = BrokerId> {
        let answers = self.hearer.and_then(|actor| self.tunnels.get(&actor));
        let answers = answers.into_iter().flatten();
        answers.filter_map(move |(broker, at)| (*at >= since).then_some(*broker))
    }

    /// The brokers from which the answer to a question of this time may come.
    fn sources(&self, asked: Mono) -> impl Iterator<Item = BrokerId> {
        self.source.into_iter().chain(self.tunnelled(asked))
    }

    /// Whether some batches were deleted before the source could copy them.
    pub(super) fn has_missed_batches(&self, place: Place, asked: Mono) -> bool {
        // A broker that is alone has no terms, and is the source of every answer.
        let alone = (!self.terms.contains_key(&place)).then_some(BrokerId(0));
        (self.sources(asked).chain(alone))
            .any(|source| self.latecomers.contains_key(&(place, source)))
    }

    /// The time that binds the source's answer: when it was asked, or when it was deposed if that is earlier.
    pub(super) fn binding(&self, place: Place, asked: Mono) -> Mono {
        let spans = self
            .deposed(place, asked)
            .filter(|(_, until)| *until >= asked);
        spans.map(|(from, _)| from).fold(asked, Mono::min)
    }

    /// From when to when the source went on leading beside a successor.
    pub(super) fn deposed(&self, place: Place, asked: Mono) -> impl Iterator<Item = (Mono, Mono)> {
        let mut succeeded = Mono::MAX;
        let terms = self.terms.get(&place).into_iter().flatten();
        terms.rev().filter_map(move |(_, term)| {
            let span = (succeeded, term.until);
            succeeded = succeeded.min(term.from);
            (span.0 < span.1 && self.sources(asked).any(|it| it == term.broker)).then_some(span)
        })
    }

    /// Whether the broker that has answered has not led since this time, although the partition has had leaders.
    pub(super) fn has_followed(&self, place: Place, since: Mono) -> bool {
        let has_led = |term: &Term| Some(term.broker) == self.source && term.until >= since;
        let terms = self.terms.get(&place).filter(|_| self.source.is_some());
        terms.is_some_and(|terms| !terms.values().any(has_led))
    }

    /// Whether the source has been the newest leader from this time until now.
    pub(super) fn has_led_since(&self, place: Place, since: Mono) -> bool {
        let newest = self.terms.get(&place).and_then(BTreeMap::last_key_value);
        let is_source = |term: &Term| self.sources(since).any(|it| it == term.broker);
        let is_direct = self.tunnelled(since).next().is_none();
        newest.is_some_and(|(_, term)| is_source(term) && term.from <= since)
            && (is_direct || self.binding(place, since) == since)
    }
}
