//! The work of the controller's node: it publishes catalogs, and empties the folders of deleted topics.
//!
//! It commits a random token, writes the next catalog if that is absent, lists to see that it is the newest, and reads it back.
//! The controller then says by the token whose it is. Of a cluster and its copy, only one gets past that.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use chronik_model::rng::Rng;
use chronik_model::tier::{CatalogChange, CatalogToken, Catalogs, Refusal};
use chronik_model::{Mono, Now, TopicId, mutant};

use crate::ask::{Ask, Reply};
use crate::catalog::Catalog;
use crate::format::{FormatError, MAX_SEALED_BYTES, Sealed};
use crate::inspect::{check_ownership, list_catalogs};
use crate::job::{Failure, Input, Io, Outbox, Worker};
use crate::name;
use crate::object::{ObjectError, ObjectOp, RetryPolicy};

/// Catalogs that stay below the published one, for those who have just listed them.
const OLDER_CATALOGS: u64 = 2;
/// The folder of a deleted topic is empty when two listings so far apart find nothing. A PUT may arrive late.
pub const PURGE_PAUSE: Duration = Duration::from_secs(3600);
/// Requests for deleted topics in one turn, so that the next catalog does not wait long.
const PURGE_REQUESTS: usize = 200;

/// The publisher of one controller. A host drops it when its node is no longer the controller. It is not `Send`.
#[derive(Debug)]
pub struct Publisher {
    worker: Worker<Memory, (Result<(), Failure>, Option<bool>)>,
    retry_policy: RetryPolicy,
    /// See [`Memory::overwrites`].
    overwrites: Option<bool>,
}

/// What a turn of the publisher is told at its start.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Facts {
    /// The catalogs in the committed metadata.
    pub catalogs: Catalogs,
    /// Whether something has changed that the published catalog lacks, or there is none.
    pub has_news: bool,
    /// The deleted topics that a published catalog names as such.
    pub deleted: Vec<TopicId>,
}

struct Memory {
    rng: Rng,
    /// This node has seen the published catalog in its bucket.
    is_admitted: bool,
    /// Whether the store takes a conditional write for a name that is taken; `None` before it has answered one.
    overwrites: Option<bool>,
    /// The catalog whose attempt is committed. An outage makes no further attempts.
    attempt: Option<(u64, Bytes)>,
    /// Since when the folders of deleted topics are empty.
    empty_since: BTreeMap<TopicId, Mono>,
}

impl Publisher {
    /// `seed` is from the operating system, so that a copy of this node makes other tokens.
    #[must_use]
    pub fn new(seed: u64, retry_policy: RetryPolicy) -> Self {
        let worker = Worker::new(Memory {
            rng: Rng::new(seed),
            is_admitted: false,
            overwrites: None,
            attempt: None,
            empty_since: BTreeMap::new(),
        });
        Self {
            worker,
            retry_policy,
            overwrites: None,
        }
    }

    /// Begins a turn, unless one is under way. With nothing to do it ends at once, and makes no request.
    pub fn begin(
        &mut self,
        now: Now,
        facts: Facts,
        out: &mut Outbox,
    ) -> Option<Result<(), Failure>> {
        let turn = async move |io: Io, memory: &mut Memory| {
            (memory.turn(&io, &facts).await, memory.overwrites)
        };
        self.worker.begin(self.retry_policy, turn);
        self.step(now, Input::Time, out)
    }

    /// Takes one input. The result comes when the turn ends.
    pub fn step(
        &mut self,
        now: Now,
        input: Input,
        out: &mut Outbox,
    ) -> Option<Result<(), Failure>> {
        let (result, overwrites) = self.worker.step(now, input, out)?;
        self.overwrites = overwrites;
        Some(result)
    }

    /// Whether the store has taken the same catalog twice. Two clusters can then both take the bucket for theirs.
    #[must_use]
    pub fn store_overwrites(&self) -> bool {
        self.overwrites == Some(true)
    }

    /// When it wants [`Input::Time`]; `None` between turns.
    #[must_use]
    pub fn deadline(&self) -> Option<Mono> {
        self.worker.deadline()
    }
}

impl Memory {
    async fn turn(&mut self, io: &Io, facts: &Facts) -> Result<(), Failure> {
        if facts.catalogs.is_stopped {
            return Err(Refusal::Foreign.into());
        }
        if !facts.has_news && facts.deleted.is_empty() {
            return Ok(());
        }
        let number = facts.catalogs.next();
        if !self.is_admitted {
            match check_ownership(io, &facts.catalogs).await {
                Err(Failure::Refused(Refusal::Foreign)) => return give_up(io, number).await,
                result => result?,
            }
            self.is_admitted = true;
        }
        if facts.has_news {
            self.publish(io, &facts.catalogs).await?;
        }
        self.purge(io, &facts.deleted).await
    }

    async fn publish(&mut self, io: &Io, before: &Catalogs) -> Result<(), Failure> {
        assert!(self.is_admitted, "no catalog goes to an unchecked bucket");
        let number = before.next();
        let bytes = match self.attempt.take().filter(|it| it.0 == number) {
            Some((_, bytes)) => bytes,
            None => self.make_attempt(io, number).await?,
        };
        self.attempt = Some((number, bytes.clone()));
        let name = name::of_catalog(number);
        io.put_new(name.clone(), bytes.clone()).await?;
        let overwrites = match self.overwrites {
            None => takes_again(io, name, bytes).await,
            known => known,
        };
        let listed = list_catalogs(io).await?;
        if listed.first().is_some_and(|it| it.0 > number) && !mutant!(CatalogNotListed) {
            return give_up(io, number).await;
        }
        // A share that is no longer mounted takes a catalog too, and has none of the objects that it names.
        let is_missing = |(last, _)| listed.iter().all(|it| it.0 != last);
        if before.published.is_some_and(is_missing) && !mutant!(CatalogNotListed) {
            self.is_admitted = false;
            return Err(Failure::NoCatalog);
        }
        let (_, size) = (listed.iter().find(|it| it.0 == number)).ok_or(Failure::NoCatalog)?;
        // Nothing is uploaded before the first catalog. A cluster that has one depends on its bucket already.
        if overwrites == Some(true) && before.published.is_none() {
            return Err(Failure::Host(
                "the store ignores If-None-Match, so two clusters could both own the bucket. Nothing is uploaded until you upgrade or replace it".to_owned(),
            ));
        }
        let catalogs = change(io, read_back(io, number, *size).await?).await?;
        self.attempt = None;
        if catalogs.published.is_none_or(|it| it.0 < number) {
            return Err(Failure::Damaged(
                name::of_catalog(number),
                FormatError::Checksum,
            ));
        }
        self.overwrites = overwrites;
        for (older, _) in listed {
            if older.saturating_add(OLDER_CATALOGS) < number {
                io.delete(name::of_catalog(older)).await?;
            }
        }
        Ok(())
    }

    async fn make_attempt(&mut self, io: &Io, number: u64) -> Result<Bytes, Failure> {
        let token = CatalogToken(self.rng.bytes16());
        change(io, CatalogChange::Attempt { number, token }).await?;
        let Reply::Contents(contents) = io.ask(Ask::Contents).await? else {
            panic!("the host answers with the metadata");
        };
        let catalog = Catalog {
            token,
            number,
            written_ms: io.now().wall_ms,
            contents,
        };
        let bytes = catalog.seal();
        if bytes.len() as u64 > u64::from(MAX_SEALED_BYTES) {
            return Err(Failure::Host(format!(
                "a catalog of {} bytes is too large",
                bytes.len()
            )));
        }
        Ok(bytes)
    }

    async fn purge(&mut self, io: &Io, deleted: &[TopicId]) -> Result<(), Failure> {
        assert!(
            self.is_admitted,
            "nothing is deleted in an unchecked bucket"
        );
        self.empty_since.retain(|topic, _| deleted.contains(topic));
        let mut budget = PURGE_REQUESTS;
        for topic in deleted {
            let now = io.now().mono;
            let since = self.empty_since.get(topic).copied();
            if budget == 0 || since.is_some_and(|it| now < it + PURGE_PAUSE) {
                continue;
            }
            let listed = io.list(&name::of_topic(*topic), "", budget).await?;
            budget = budget.saturating_sub(listed.len() + 1);
            if !listed.is_empty() {
                self.empty_since.remove(topic);
            } else if since.is_some() {
                io.ask(Ask::Purged(*topic)).await?;
            } else {
                self.empty_since.insert(*topic, io.now().mono);
            }
            for object in listed.into_iter().filter(|_| !mutant!(DeletedFolderStays)) {
                io.delete(object.name).await?;
            }
        }
        Ok(())
    }
}

/// Whether the store takes a second conditional write; `None` if it fails. Some stores would refuse one that follows at once.
async fn takes_again(io: &Io, name: String, bytes: Bytes) -> Option<bool> {
    io.wait(None, io.retry_policy.long_pause()).await;
    match io.send(ObjectOp::PutNew { name, bytes }).await {
        Ok(_) => Some(true),
        Err(Failure::Store(_, ObjectError::Exists)) => Some(false),
        Err(_) => None,
    }
}

/// What stands under the name of a catalog. It counts as damaged when all tries say so.
async fn read_back(io: &Io, number: u64, size: u64) -> Result<CatalogChange, Failure> {
    let seen = Cell::new(None);
    let open = |bytes: Bytes| {
        seen.set(Catalog::token_in(&bytes).or_else(|| seen.get()));
        match Catalog::open(&bytes) {
            Ok(_) | Err(FormatError::Version(_)) => Ok(()),
            Err(error) => Err(error),
        }
    };
    match (
        io.get(&name::of_catalog(number), 0..size, open).await,
        seen.get(),
    ) {
        (result @ (Ok(()) | Err(Failure::Damaged(..))), Some(token)) => Ok(CatalogChange::Found {
            number,
            token,
            is_whole: result.is_ok(),
        }),
        (result, _) => Err(result.err().unwrap_or_else(|| Refusal::Unknown.into())),
    }
}

/// Stops the cluster. The controller refuses that if the catalogs that looked foreign are those of a later controller.
async fn give_up(io: &Io, number: u64) -> Result<(), Failure> {
    change(io, CatalogChange::Foreign { number })
        .await
        .map(drop)
}

async fn change(io: &Io, change: CatalogChange) -> Result<Catalogs, Failure> {
    let Reply::Catalogs(catalogs) = io.ask(Ask::Catalog(change)).await? else {
        panic!("the controller answers with its catalogs");
    };
    if catalogs.is_stopped {
        return Err(Refusal::Foreign.into());
    }
    Ok(catalogs)
}
