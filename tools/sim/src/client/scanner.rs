//! Reads every partition whole when all is over.

use std::collections::{BTreeMap, BTreeSet};

use chronik_model::{ErrorCode, Mono};
use chronik_protocol::ApiKey;
use chronik_protocol::messages::{FetchResponse, ListOffsetsResponse};

use super::catalog::Spot;
use super::connection::Reply;
use super::desk::{Desk, News, Route, Terms};
use super::dice::Dice;
use super::fetcher::{Asked, FetchManner, Fetcher, Lane, Trouble};
use super::offsets::{list_request, listed};
use crate::actor::{Actor, ActorInput, ActorOutputs};
use crate::history::{Fact, Reader, Value};

#[derive(Debug)]
enum About {
    Start(Vec<Spot>),
    Fetch(Asked),
}

/// What was found of one partition.
#[derive(Debug, Default)]
struct Contents {
    log_start: i64,
    records: Vec<(i64, Value)>,
}

/// The client that reads every partition whole at the end of a run.
/// It begins at its first tick, and is done when all is read.
#[derive(Debug)]
pub struct Scanner {
    desk: Desk<About>,
    fetcher: Fetcher,
    /// Partitions that are not read to their end.
    unread: BTreeMap<Spot, Contents>,
    scanned: BTreeSet<Spot>,
    /// The partitions that its broker led when it began.
    assigned: Vec<Spot>,
    begun: bool,
    /// How often it began again from the log starts, or passed over damage.
    seeks: u32,
    finished: bool,
    /// Sends nothing before.
    pause_until: Mono,
    /// What kept it from reading last.
    trouble: Option<(Spot, Trouble)>,
    /// How often a partition could not be read.
    failures: BTreeMap<Spot, u32>,
}

impl Scanner {
    /// Whoever begins after the last writer has ended sees everything that is left.
    #[must_use]
    pub fn new(terms: Terms, dice: Dice) -> Self {
        let mut desk: Desk<About> = Desk::new(terms, dice);
        desk.follow(Route::Fixed);
        let manner = FetchManner::greedy(&desk.versions);
        Self {
            desk,
            fetcher: Fetcher::new(manner),
            unread: BTreeMap::new(),
            scanned: BTreeSet::new(),
            begun: false,
            assigned: Vec::new(),
            seeks: 0,
            finished: false,
            pause_until: Mono(0),
            trouble: None,
            failures: BTreeMap::new(),
        }
    }

    fn act(&mut self, now: Mono, out: &mut ActorOutputs) {
        if self.finished
            || !self.desk.is_ready()
            || self.desk.in_flight() > 0
            || self.pause_until > now
        {
            return;
        }
        if !self.begun {
            return self.begin(now, out);
        }
        let manner = self.fetcher.manner;
        match self.fetcher.request(now, &self.desk.catalog) {
            Some((request, asked)) => {
                let about = About::Fetch(asked);
                self.desk.send(now, manner.version, &request, about, out);
            }
            None if self.fetcher.lanes.is_empty() => self.finished = true,
            // Its partitions have other leaders for a while.
            None => self.pause_until = self.desk.dice.later(now, 50, 100),
        }
    }

    /// Partitions start where the log does, which may have been cut.
    fn begin(&mut self, now: Mono, out: &mut ActorOutputs) {
        let catalog = &self.desk.catalog;
        let plans = 0..catalog.topics().all().len();
        if self.assigned.is_empty() || !self.desk.is_cluster() {
            self.assigned = plans.flat_map(|plan| catalog.led_spots(plan)).collect();
        }
        let spots = self.assigned.iter().copied();
        let spots: Vec<Spot> = spots.filter(|spot| !self.scanned.contains(spot)).collect();
        if spots.is_empty() {
            self.finished = true;
            return;
        }
        let request = list_request(EARLIEST, &spots, catalog);
        let api = self.desk.versions.of(ApiKey::ListOffsets);
        self.desk.send(now, api, &request, About::Start(spots), out);
    }

    fn take_start(&mut self, spots: &[Spot], found: &[(i16, i64)]) {
        if found.len() != spots.len() {
            return;
        }
        let answers = spots.iter().zip(found);
        let refused: Vec<Spot> = answers
            .filter(|(_, (code, _))| *code != 0)
            .map(|(spot, _)| *spot)
            .collect();
        if !refused.is_empty() {
            // Soon, or never where the partition is damaged.
            refused
                .into_iter()
                .for_each(|spot| self.count_failure(spot));
            return;
        }
        self.begun = true;
        for (spot, (_, log_start)) in spots.iter().zip(found) {
            let contents = Contents {
                log_start: *log_start,
                records: Vec::new(),
            };
            self.unread.insert(*spot, contents);
            self.fetcher.lanes.push(Lane {
                spot: *spot,
                reader: Reader::Assigned { seek: self.seeks },
                position: Some(*log_start),
                high_watermark: -1,
            });
        }
    }

    fn take(&mut self, now: Mono, reply: &Reply<About>, out: &mut ActorOutputs) {
        match &reply.about {
            About::Start(spots) => {
                if let Some(response) = self.desk.read::<ListOffsetsResponse>(reply, out) {
                    self.take_start(spots, &listed(&response));
                }
                if !self.begun {
                    self.pause_until = self.desk.dice.later(now, 50, 100);
                    self.desk.refresh(now);
                }
            }
            About::Fetch(asked) => {
                if let Some(response) = self.desk.read::<FetchResponse>(reply, out) {
                    self.take_records(now, asked, &response, out);
                }
            }
        }
    }

    fn take_records(
        &mut self,
        now: Mono,
        asked: &Asked,
        response: &FetchResponse,
        out: &mut ActorOutputs,
    ) {
        let mut seen = ActorOutputs::default();
        let catalog = &self.desk.catalog;
        let troubles = self.fetcher.take(asked, response, catalog, &mut seen);
        for fact in seen.facts {
            if let Fact::Read { place, records, .. } = &fact {
                let found = self
                    .unread
                    .iter_mut()
                    .find(|(spot, _)| spot.place == *place);
                if let Some((_, contents)) = found {
                    contents.records.extend_from_slice(records);
                }
            }
            out.facts.push(fact);
        }
        for (spot, trouble) in troubles {
            self.trouble = Some((spot, trouble));
            if trouble == Trouble::Later(ErrorCode::CorruptMessage.code()) && self.pass_over(spot) {
                continue;
            }
            self.pause_until = self.desk.dice.later(now, 20, 50);
            if trouble == Trouble::OutOfRange {
                // Retention has moved the start.
                self.start_again();
            }
            self.count_failure(spot);
        }
        self.finish_read(out);
    }

    /// Goes on behind an offset that the only disk has damaged. In a cluster another replica takes over.
    fn pass_over(&mut self, spot: Spot) -> bool {
        let lane = self.fetcher.lane_mut(spot);
        let Some(lane) = lane.filter(|_| !self.desk.is_cluster()) else {
            return false;
        };
        self.seeks += 1;
        lane.reader = Reader::Assigned { seek: self.seeks };
        lane.position = lane.position.map(|position| position + 1);
        true
    }

    /// What stays unreadable is never told as scanned, which is for others to judge.
    fn count_failure(&mut self, spot: Spot) {
        let failures = self.failures.entry(spot).or_default();
        *failures += 1;
        // In a cluster a damaged replica heals, and leads again.
        if *failures >= MOST_FAILURES && !self.desk.is_cluster() {
            self.scanned.insert(spot);
            self.unread.remove(&spot);
            self.fetcher.lanes.retain(|lane| lane.spot != spot);
        }
    }

    /// A deletion that its client has given up may still be carried out while the scan runs.
    fn forget_deleted(&mut self) {
        let catalog = &self.desk.catalog;
        self.assigned.retain(|spot| catalog.is_current(spot));
        self.unread.retain(|spot, _| catalog.is_current(spot));
        self.fetcher
            .lanes
            .retain(|lane| catalog.is_current(&lane.spot));
    }

    fn start_again(&mut self) {
        self.seeks += 1;
        self.begun = false;
        self.fetcher.lanes.clear();
        self.unread.clear();
    }

    /// Tells of partitions that are read to their end.
    fn finish_read(&mut self, out: &mut ActorOutputs) {
        let (unread, scanned) = (&mut self.unread, &mut self.scanned);
        self.fetcher.lanes.retain(|lane| {
            let at_end = lane.high_watermark >= 0 && lane.position >= Some(lane.high_watermark);
            if !at_end {
                return true;
            }
            scanned.insert(lane.spot);
            if let Some(contents) = unread.remove(&lane.spot) {
                out.facts.push(Fact::Scanned {
                    place: lane.spot.place,
                    log_start: contents.log_start,
                    high_watermark: lane.high_watermark,
                    records: contents.records,
                });
            }
            false
        });
    }
}

impl Actor for Scanner {
    fn step(&mut self, now: Mono, input: ActorInput, out: &mut ActorOutputs) {
        for news in self.desk.step(now, &input, out) {
            match news {
                News::Reply(reply) => self.take(now, &reply, out),
                News::Learnt if self.desk.is_cluster() => self.forget_deleted(),
                News::Learnt | News::Lost(_) => {}
            }
        }
        self.act(now, out);
        if self.finished {
            self.desk.close(out);
        }
    }

    fn deadline(&self) -> Option<Mono> {
        let waits = !self.finished && self.desk.is_ready() && self.desk.in_flight() == 0;
        let next = waits.then_some(self.pause_until);
        [self.desk.deadline(), next].into_iter().flatten().min()
    }

    fn is_done(&self) -> bool {
        self.finished
    }

    fn state(&self) -> String {
        format!(
            "scanner, {} partitions unread, ready: {}, last trouble: {:?}",
            self.unread.len(),
            self.desk.is_ready(),
            self.trouble
        )
    }

    fn operations(&self) -> u64 {
        self.desk.operations()
    }
}

const EARLIEST: i64 = -2;
/// After so many errors the only broker's partition counts as unreadable.
const MOST_FAILURES: u32 = 40;
