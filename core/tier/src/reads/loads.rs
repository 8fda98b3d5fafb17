//! The GETs of readers, with their deadlines, further tries and second requests. No reader's deadline cancels one.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_model::tier::Link;
use chronik_model::{Mono, TopicPartition};

use super::cache::{Content, Key};
use crate::format::{FormatError, MAX_SEALED_BYTES, Sealed};
use crate::job::{Failure, Outbox};
use crate::manifest::{AbortedList, Block, Branch, Entry, Root};
use crate::name::{Kind, Name};
use crate::object::{ObjectData, ObjectDone, ObjectError, ObjectOp, RetryPolicy, Token};

/// What the cache spends on an item beside its content.
const ITEM_BYTES: u64 = 256;
/// A GET takes about twice as long with so many bytes as with none.
const DOUBLING_BYTES: u64 = 4 << 20;
/// No GET is sent a second time earlier.
const MIN_SECOND_AFTER: Duration = Duration::from_millis(20);
/// So many GETs earn a second one, so that a store that is slow for all gets little more to do.
const SECOND_PRICE: u32 = 10;
const MAX_CREDIT: u32 = 4 * SECOND_PRICE;

#[derive(Debug)]
pub(super) struct Loads {
    retry_policy: RetryPolicy,
    under_way: Vec<Load>,
    /// The moving mean of the time for a small GET.
    usual: Option<Duration>,
    credit: u32,
}

/// What one GET brings.
#[derive(Debug)]
pub(super) struct Part {
    name: Name,
    range: Range<u64>,
    shape: Shape,
}

/// A load that has ended, with one content for each key.
pub(super) struct Loaded {
    pub(super) keys: Vec<Key>,
    pub(super) result: Result<Vec<Content>, Failure>,
}

#[derive(Debug)]
enum Shape {
    Root(Link),
    Page(Branch),
    Aborted(Link),
    /// With the index of the first.
    Blocks(usize, Vec<Block>),
}

#[derive(Debug)]
struct Load {
    part: Part,
    /// The requests of this try, each with when it was sent. None during a pause.
    sent: Vec<(Token, Mono)>,
    /// The end of the try, or of the pause.
    until: Mono,
    second_at: Option<Mono>,
    failures: u32,
}

impl Loads {
    pub(super) const fn new(retry_policy: RetryPolicy) -> Self {
        Self {
            retry_policy,
            under_way: Vec::new(),
            usual: None,
            credit: MAX_CREDIT,
        }
    }

    pub(super) fn start(&mut self, now: Mono, part: Part, out: &mut Outbox) {
        self.credit = (self.credit + 1).min(MAX_CREDIT);
        let mut load = Load {
            part,
            sent: Vec::new(),
            until: now,
            second_at: None,
            failures: 0,
        };
        self.begin_try(now, &mut load, out);
        self.under_way.push(load);
    }

    pub(super) fn take(&mut self, now: Mono, done: ObjectDone) -> Option<Loaded> {
        let is_its = |sent: &(Token, Mono)| sent.0 == done.token;
        let index = (self.under_way.iter()).position(|it| it.sent.iter().any(is_its))?;
        let mut load = self.under_way.swap_remove(index);
        let (_, sent_at) = load.sent.remove(load.sent.iter().position(is_its)?);
        let name = load.part.name.to_string();
        let result = match done.result {
            Ok(ObjectData::Bytes(bytes)) => {
                let took = now.since(sent_at) / load.part.weight();
                self.usual = Some(self.usual.map_or(took, |usual| (usual * 7 + took) / 8));
                let opened = load.part.open(&bytes);
                opened.map_err(|error| Failure::Damaged(name, error))
            }
            Ok(ObjectData::Done | ObjectData::Listing(_)) => {
                panic!("a GET of {name} is answered with bytes")
            }
            Err(error) => Err(Failure::Store(name, error)),
        };
        match result {
            Ok(_) => Some(load.end(result)),
            Err(failure) if load.sent.is_empty() => self.fail(now, load, done.token, failure),
            Err(_) => {
                self.under_way.push(load);
                None
            }
        }
    }

    pub(super) fn moving(&mut self, now: Mono, token: Token) {
        let mut loads = self.under_way.iter_mut();
        if let Some(load) = loads.find(|it| it.sent.iter().any(|sent| sent.0 == token)) {
            load.until = now + self.retry_policy.timeout;
        }
    }

    /// Does what is due, and returns the loads that have run out of time.
    pub(super) fn tick(&mut self, now: Mono, out: &mut Outbox) -> Vec<Loaded> {
        let due = self.under_way.extract_if(.., |load| load.deadline() <= now);
        let mut ended = Vec::new();
        for mut load in due.collect::<Vec<_>>() {
            match load.sent.first() {
                None => self.begin_try(now, &mut load, out),
                Some(&(token, _)) if load.until <= now => {
                    let failure =
                        Failure::Store(load.part.name.to_string(), ObjectError::timed_out());
                    ended.extend(self.fail(now, load, token, failure));
                    continue;
                }
                Some(_) => {
                    load.second_at = None;
                    if self.credit >= SECOND_PRICE {
                        self.credit -= SECOND_PRICE;
                        load.send(now, out);
                    }
                }
            }
            self.under_way.push(load);
        }
        ended
    }

    pub(super) fn deadline(&self) -> Option<Mono> {
        self.under_way.iter().map(Load::deadline).min()
    }

    pub(super) const fn count(&self) -> usize {
        self.under_way.len()
    }

    fn begin_try(&self, now: Mono, load: &mut Load, out: &mut Outbox) {
        assert!(load.sent.is_empty(), "the try before has ended");
        let late = |usual: Duration| usual.saturating_mul(3 * load.part.weight());
        load.second_at = self.usual.map(|it| now + late(it).max(MIN_SECOND_AFTER));
        load.until = now + self.retry_policy.timeout;
        load.send(now, out);
    }

    fn fail(
        &mut self,
        now: Mono,
        mut load: Load,
        token: Token,
        failure: Failure,
    ) -> Option<Loaded> {
        load.failures += 1;
        if !failure.may_pass() || load.failures >= self.retry_policy.tries {
            return Some(load.end(Err(failure)));
        }
        load.sent.clear();
        load.second_at = None;
        load.until = now + self.retry_policy.pause_after(load.failures, token);
        self.under_way.push(load);
        None
    }
}

impl Load {
    fn deadline(&self) -> Mono {
        self.second_at.map_or(self.until, |at| at.min(self.until))
    }

    fn send(&mut self, now: Mono, out: &mut Outbox) {
        assert!(self.sent.len() < 2, "a try has at most two requests");
        let op = ObjectOp::Get {
            name: self.part.name.to_string(),
            range: self.part.range.clone(),
        };
        self.sent
            .push((out.request(op, self.until.since(now)), now));
    }

    fn end(self, result: Result<Vec<Content>, Failure>) -> Loaded {
        let keys = Vec::from_iter(self.part.items().into_iter().map(|(key, _)| key));
        if let Ok(contents) = &result {
            assert_eq!(contents.len(), keys.len(), "a load brings all or nothing");
        }
        Loaded { keys, result }
    }
}

impl Part {
    pub(super) fn root(partition: TopicPartition, link: Link) -> Self {
        Self::whole(Kind::Root.of(partition, link.id), link, Shape::Root(link))
    }

    pub(super) fn page(partition: TopicPartition, branch: Branch) -> Self {
        let name = Kind::Page.of(partition, branch.link.id);
        Self::whole(name, branch.link, Shape::Page(branch))
    }

    pub(super) fn aborted(partition: TopicPartition, link: Link) -> Self {
        Self::whole(
            Kind::Aborted.of(partition, link.id),
            link,
            Shape::Aborted(link),
        )
    }

    /// The blocks with these indexes; at least one.
    pub(super) fn blocks(partition: TopicPartition, entry: &Entry, indexes: Range<usize>) -> Self {
        let chosen = entry.placed_blocks().take(indexes.end).skip(indexes.start);
        let (places, blocks): (Vec<_>, Vec<Block>) = chosen.unzip();
        let range = places.into_iter().reduce(|all, next| all.start..next.end);
        Self {
            name: Kind::Log.of(partition, entry.id),
            range: range.expect("the object has these blocks"),
            shape: Shape::Blocks(indexes.start, blocks),
        }
    }

    pub(super) const fn first_key(&self) -> Key {
        match self.shape {
            Shape::Blocks(first, _) => (self.name, first),
            Shape::Root(_) | Shape::Page(_) | Shape::Aborted(_) => (self.name, 0),
        }
    }

    /// What it puts into the cache, with the bytes that each takes there. Nodes take about twice as much as their bytes.
    pub(super) fn items(&self) -> Vec<(Key, u64)> {
        let Shape::Blocks(first, blocks) = &self.shape else {
            return vec![(self.first_key(), 2 * self.range.end + ITEM_BYTES)];
        };
        let item = |(index, block): (usize, &Block)| {
            ((self.name, index), u64::from(block.bytes) + ITEM_BYTES)
        };
        (*first..).zip(blocks).map(item).collect()
    }

    pub(super) fn memory_bytes(&self) -> u64 {
        self.items().iter().map(|(_, bytes)| bytes).sum()
    }

    fn whole(name: Name, link: Link, shape: Shape) -> Self {
        let range = 0..link.bytes.min(MAX_SEALED_BYTES).into();
        Self { name, range, shape }
    }

    /// How many small GETs it takes as long as.
    fn weight(&self) -> u32 {
        let doublings = (self.range.end - self.range.start) / DOUBLING_BYTES;
        1 + u32::try_from(doublings.min(1000)).unwrap_or(0)
    }

    fn open(&self, bytes: &Bytes) -> Result<Vec<Content>, FormatError> {
        let one = match &self.shape {
            Shape::Root(link) => Content::Nodes(Root::open_linked(bytes, link)?.nodes.into()),
            Shape::Page(branch) => Content::Nodes(branch.open(bytes)?.into()),
            Shape::Aborted(link) => {
                Content::Aborted(Arc::new(AbortedList::open_linked(bytes, link)?))
            }
            Shape::Blocks(_, blocks) => {
                let mut rest = &**bytes;
                let own = |block: &[u8]| match blocks.len() {
                    1 => Content::Block(bytes.slice_ref(block)),
                    _ => Content::Block(Bytes::copy_from_slice(block)),
                };
                return blocks
                    .iter()
                    .map(|it| it.take(&mut rest).map(own))
                    .collect();
            }
        };
        Ok(vec![one])
    }
}
