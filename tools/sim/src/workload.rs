//! Who takes part in a run: how many clients of which kind, drawn by the seed. Some runs have no groups
//! and some hardly anything else, since what many do hides what few do.

mod access;
mod queues;

use std::cell::RefCell;

use chronik_model::Mono;

use crate::actor::{Actor, ActorId, BrokerId, Listener};
use crate::client::dice::Dice;
use crate::client::group::{FIRST_WITHOUT_MEMBERS, application};
use crate::client::odd::{self, Oddity};
use crate::client::overload::backfill;
use crate::client::producer::{Kind, Producer};
use crate::client::script::Terms;
use crate::client::topics::Topics;
use crate::client::transactions::Role as TxnRole;
use crate::client::{admin, observer, restore, scanner, standalone};
use crate::random::{Purpose, Seed};
use crate::run::Setup;

/// The clients of a run.
#[derive(Debug)]
pub struct Workload {
    /// They begin together, in this order, as the first actors of the world.
    pub actors: Vec<Box<dyn Actor>>,
    /// They begin when all others have ended, as the next actors.
    pub scanners: Vec<Box<dyn Actor>>,
    /// They begin after the scanners, if a partition has moved past those.
    pub spare_scanners: Vec<Box<dyn Actor>>,
}

impl Workload {
    /// Draws the clients of a seed.
    #[must_use]
    pub fn draw(seed: Seed, setup: &Setup) -> Self {
        let mut dice = Dice::new(seed.stream(Purpose::Actor, u16::MAX));
        let topics = Topics::draw(&mut dice, setup.segment_bytes);
        let has_transactions = setup.transactions.is_some();
        let topics = if setup.brokers > 1 || has_transactions {
            topics.narrowed()
        } else {
            topics
        };
        let topics = match &setup.tiering {
            Some(it) if it.has_unclean_topic => topics.with_unclean(&mut dice).tiered(it),
            Some(it) => topics.tiered(it),
            None => topics,
        };
        let topics = match &setup.staging {
            // The key needs the newest level.
            Some(it) if setup.raise_at.is_none() => topics.staged(&it.topics),
            Some(_) | None => topics,
        };
        let mut parts = Parts::draw(&mut dice);
        let mut operations = setup.operations * SURPLUS_PERCENT / 100;
        if has_transactions {
            parts = parts.thinned();
            operations /= 4;
        }
        if setup.has_access {
            operations = operations * 2 / 3;
        }
        if setup.queues.is_some() {
            operations /= 2;
        }
        let roles = parts.roles(&mut dice);
        let total: u64 = roles.iter().map(Part::weight).sum();
        let mut casting = Casting {
            seed,
            setup,
            topics,
            dice,
            next: 0,
        };
        casting.plan_jobs();
        let mut actors: Vec<Box<dyn Actor>> = Vec::with_capacity(roles.len());
        for part in roles {
            let budget = operations * part.weight() / total.max(1);
            actors.push(casting.play(part, budget));
        }
        if has_transactions {
            actors.extend(casting.transactional());
        }
        if setup.has_access {
            actors.extend(casting.of_access());
        }
        if setup.queues.is_some() {
            actors.extend(casting.of_queues());
        }
        actors.extend(casting.of_overload());
        let mut scanners = casting.scanners();
        if has_transactions {
            scanners.push(TxnRole::Auditor.play(casting.terms(u64::MAX), setup));
        }
        if setup.has_access {
            let terms = casting.terms(u64::MAX);
            scanners.push(terms.play("scanner of the restored topic", restore::scan));
        }
        if setup.queues.is_some() {
            scanners.push(casting.share_auditor());
        }
        Self {
            actors,
            scanners,
            spare_scanners: casting.scanners(),
        }
    }
}

/// What one actor does.
#[derive(Debug, Clone, Copy)]
enum Part {
    Admin,
    Producer(Kind),
    /// Commits as a group without members, if it has one.
    Consumer(Option<u16>),
    Member(u16),
    Observer,
    Odd(Oddity),
}

impl Part {
    /// Its share of all operations.
    const fn weight(&self) -> u64 {
        match self {
            Self::Admin => 4,
            Self::Producer(Kind::Idempotent) => 18,
            Self::Producer(_) | Self::Consumer(_) => 12,
            Self::Member(_) => 8,
            Self::Observer => 3,
            Self::Odd(_) => 0,
        }
    }
}

/// How many of each there are.
#[derive(Debug, Clone, Copy)]
struct Parts {
    idempotent: u64,
    plain: u64,
    fire_and_forget: u64,
    consumers: u64,
    groups: u16,
    odd: u64,
}

impl Parts {
    fn draw(dice: &mut Dice) -> Self {
        let (groups, consumers) = match dice.between(0, 9) {
            0..=2 => (0, dice.between(1, 4)),
            3 => (3, 0),
            _ => (dice.small(1, 2), dice.between(1, 2)),
        };
        Self {
            idempotent: dice.between(1, 4),
            plain: dice.between(0, 2),
            fire_and_forget: dice.between(0, 1),
            consumers,
            groups: u16::try_from(groups).unwrap_or(0),
            odd: dice.between(0, 2),
        }
    }

    /// Fewer of each, which leaves room for transactional clients.
    fn thinned(self) -> Self {
        Self {
            idempotent: 1,
            plain: 0,
            fire_and_forget: 0,
            consumers: self.consumers.min(1),
            groups: u16::from(self.groups > 1),
            odd: 0,
        }
    }

    fn roles(self, dice: &mut Dice) -> Vec<Part> {
        let mut roles = vec![Part::Admin];
        roles.extend((0..self.idempotent).map(|_| Part::Producer(Kind::Idempotent)));
        for _ in 0..self.plain {
            let acks = dice.pick(&[1, -1]);
            roles.push(Part::Producer(Kind::Plain { acks }));
        }
        let kind = Kind::Plain { acks: 0 };
        roles.extend((0..self.fire_and_forget).map(|_| Part::Producer(kind)));
        for number in 0..self.consumers {
            let group = FIRST_WITHOUT_MEMBERS + u16::try_from(number).unwrap_or(0);
            let group = dice.chance(40).then_some(group);
            roles.push(Part::Consumer(group));
        }
        let first = u16::try_from(dice.between(0, 3)).unwrap_or(0);
        for group in first..first + self.groups {
            let members = dice.between(1, 4);
            roles.extend((0..members).map(|_| Part::Member(group)));
        }
        roles.push(Part::Observer);
        for _ in 0..self.odd {
            roles.push(Part::Odd(dice.pick(&[
                Oddity::Hasty,
                Oddity::Deaf,
                Oddity::HalfHearted,
                Oddity::Babbling,
            ])));
        }
        roles
    }
}

/// Hands out numbers and terms.
#[derive(Debug)]
struct Casting<'a> {
    seed: Seed,
    setup: &'a Setup,
    topics: Topics,
    dice: Dice,
    next: u16,
}

impl Casting<'_> {
    fn terms(&mut self, budget: u64) -> Terms {
        let id = self.next;
        self.next += 1;
        let broker = self.dice.index(usize::from(self.setup.brokers));
        Terms {
            id: ActorId(id),
            broker: BrokerId(u16::try_from(broker).unwrap_or(0)),
            listener: Listener::Plain,
            client_id: "sim",
            brokers: self.setup.brokers,
            topics: self.topics.clone(),
            budget,
            until: Mono(self.setup.duration_ns),
            dice: Dice::new(self.seed.stream(Purpose::Actor, id)),
        }
    }

    /// For a client that asks whoever Metadata names. It may have a rack, or reach one node only.
    fn placed(&mut self, mut terms: Terms) -> Terms {
        if let Some(staging) = &self.setup.staging {
            terms.client_id = staging.client_id(self.seed, terms.id);
        }
        self.perhaps_confined(terms)
    }

    /// One scanner for each broker.
    fn scanners(&mut self) -> Vec<Box<dyn Actor>> {
        let mut scanners: Vec<Box<dyn Actor>> = Vec::new();
        for broker in (0..self.setup.brokers).map(BrokerId) {
            let terms = self.terms(u64::MAX);
            scanners.push(Terms { broker, ..terms }.play("scanner", scanner::run));
        }
        scanners
    }

    fn play(&mut self, part: Part, budget: u64) -> Box<dyn Actor> {
        let (terms, session_ms) = (self.terms(budget), self.session_ms());
        self.placed(terms).play(part, async move |client| {
            let _metadata = client.follow_metadata();
            match part {
                Part::Admin => admin::run(client).await,
                Part::Producer(kind) => Producer::new(client, kind).run().await,
                Part::Consumer(group) => standalone::run(client, group).await,
                Part::Member(group) => application::run(client, group, session_ms).await,
                Part::Observer => observer::run(client, &OBSERVED).await,
                Part::Odd(oddity) => odd::run(client, oddity).await,
            }
        })
    }

    /// The transactional clients. In a cluster they get more operations, since a transaction takes many.
    fn transactional(&mut self) -> Vec<Box<dyn Actor>> {
        let roles = TxnRole::draw(&mut Dice::new(self.seed.stream(Purpose::Setup, 5)));
        let total: u64 = roles.iter().map(|role| role.weight()).sum();
        let percent = if self.setup.brokers > 1 { 200 } else { 100 };
        let operations = self.setup.operations * percent / 100;
        let actors = roles.into_iter().map(|role| {
            let terms = self.terms(operations * role.weight() / total);
            // The others ask each broker by itself.
            let terms = match role {
                TxnRole::Writer { .. } | TxnRole::Transformer { .. } => self.placed(terms),
                TxnRole::Operator | TxnRole::Reader | TxnRole::Auditor => terms,
            };
            role.play(terms, self.setup)
        });
        actors.collect()
    }

    /// The producers that overload the brokers while faults happen. Nothing is promised about their own records.
    fn of_overload(&mut self) -> Vec<Box<dyn Actor>> {
        let Some(overload) = self.setup.overload.filter(|it| it.meets_faults) else {
            return Vec::new();
        };
        let load = ("backfill-under-faults", overload.backfill);
        let producers = (0..overload.backfill.producers).map(|number| {
            self.terms(u64::MAX).play("backfill", async move |client| {
                backfill::produce(client, load, number, &RefCell::default()).await;
            })
        });
        producers.collect()
    }

    /// After how long the brokers take members of the consumer protocol for dead.
    fn session_ms(&self) -> u16 {
        let settings = self.setup.settings.iter();
        let mut found = settings.filter(|(key, _)| key == "group.consumer.session.timeout.ms");
        let value = found.next().and_then(|(_, value)| value.parse().ok());
        value.unwrap_or(DEFAULT_SESSION_MS)
    }
}

/// Budgets are a little larger than what is asked for, as not all of them can be used up.
const SURPLUS_PERCENT: u64 = 120;
/// All groups that may have members, and one without.
const OBSERVED: [u16; 7] = [0, 1, 2, 3, 4, 5, FIRST_WITHOUT_MEMBERS];
const DEFAULT_SESSION_MS: u16 = 45_000;
