//! Jobs that only read the bucket: for a new leader, and the commands that verify and recover.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use chronik_model::tier::{Catalogs, Head, Refusal};
use chronik_model::{IntoBTree, Offset, TopicId, TopicPartition};

use crate::ask::Batches;
use crate::catalog::{Catalog, OfCoordinator};
use crate::format::{FormatError, MAX_SEALED_BYTES, Sealed};
use crate::job::{Failure, Io, Job};
use crate::manifest::{Base, Entry};
use crate::name;
use crate::object::RetryPolicy;
use crate::tree::Tree;

/// Catalogs that are listed at once. The newest come first.
const LISTED_CATALOGS: usize = 1000;
/// Objects of groups that are listed at once.
const LISTED_GROUPS: usize = 1000;

/// The newest catalog that is whole. The store may have damaged a newer one as it was written, which was never published then.
/// The names of those come second.
#[must_use]
pub fn newest_catalog(retry_policy: RetryPolicy) -> Job<Result<Newest, Failure>> {
    Job::new(retry_policy, async move |io| {
        first_whole(&io, list_catalogs(&io).await?).await
    })
}

/// The newest whole catalog, and the names of the damaged ones and the claims that are newer.
pub type Newest = (Catalog, Vec<String>);

/// The same as [`newest_catalog`], but `None` if the newest catalog has the number `known`. That takes one request.
#[must_use]
pub fn other_catalog(
    known: Option<u64>,
    retry_policy: RetryPolicy,
) -> Job<Result<Option<Newest>, Failure>> {
    Job::new(retry_policy, async move |io| {
        let listed = list_catalogs(&io).await?;
        if listed.first().is_some_and(|it| Some(it.0) == known) {
            return Ok(None);
        }
        first_whole(&io, listed).await.map(Some)
    })
}

pub(crate) async fn first_whole(
    io: &Io,
    listed: Vec<(u64, u64)>,
) -> Result<(Catalog, Vec<String>), Failure> {
    let mut damaged = Vec::new();
    for (number, bytes) in listed {
        if Catalogs::is_claim(number) {
            damaged.push(name::of_catalog(number));
            continue;
        }
        match read_catalog(io, number, bytes).await {
            Err(Failure::Damaged(name, FormatError::Checksum)) => damaged.push(name),
            result => return result.map(|catalog| (catalog, damaged)),
        }
    }
    Err(Failure::NoCatalog)
}

/// The newest object that is whole of each coordinator, and why other objects can not be read. An older
/// object may have groups that are deleted. Leader epochs do not tell which is older: a copy of the cluster may have had higher ones.
#[must_use]
pub fn group_offsets<T: OfCoordinator>(
    retry_policy: RetryPolicy,
) -> Job<Result<Vec<Result<T, Failure>>, Failure>> {
    Job::new(retry_policy, async move |io| {
        let mut newest = BTreeMap::<_, T>::new();
        let (mut failures, mut after) = (Vec::new(), String::new());
        loop {
            let listed = io.list(T::FOLDER, &after, LISTED_GROUPS).await?;
            let writers = listed
                .iter()
                .map(|it| (it, name::groups_writer(T::FOLDER, &it.name)));
            for (it, partition) in writers.filter_map(|(it, writer)| Some((it, writer?.0))) {
                // Its coordinator may have replaced it by a larger one since the listing.
                let all = 0..MAX_SEALED_BYTES.into();
                let known_ms = newest.get(&partition).map(T::written_ms);
                let open = |bytes| T::open(&bytes);
                match io.get(&it.name, all, open).await {
                    Ok(offsets) if Some(offsets.written_ms()) < known_ms => {}
                    Ok(offsets) => drop(newest.insert(partition, offsets)),
                    Err(failure) => failures.push(Err(failure)),
                }
            }
            match listed.last() {
                Some(last) if listed.len() == LISTED_GROUPS => after.clone_from(&last.name),
                Some(_) | None => {
                    return Ok(newest.into_values().map(Ok).chain(failures).collect());
                }
            }
        }
    })
}

/// The epochs and producers at the end of the objects of `head`.
#[must_use]
pub fn base(
    partition: TopicPartition,
    head: Head,
    retry_policy: RetryPolicy,
) -> Job<Result<Base, Failure>> {
    Job::new(retry_policy, async move |io| {
        Ok(Tree::open(&io, partition, &head).await?.root.base)
    })
}

/// Reads and checks each object of `head` that ends behind `from`, and shows it to `look`, oldest first. The first error of
/// `look` ends the walk.
pub fn walk(
    (partition, head): (TopicPartition, Head),
    from: Offset,
    retry_policy: RetryPolicy,
    mut look: impl FnMut(&Entry, Batches) -> Result<(), String> + 'static,
) -> Job<Result<(), Failure>> {
    Job::new(retry_policy, async move |io| {
        let mut tree = Tree::open(&io, partition, &head).await?;
        let mut at = from;
        while let Some(entry) = tree.find(at).await? {
            look(&entry, tree.read(&entry).await?).map_err(Failure::Host)?;
            at = entry.span.end;
        }
        if at < head.all.end {
            let short = FormatError::Invalid("its objects end before its head does");
            return Err(Failure::Damaged(name::of_partition(partition), short));
        }
        Ok(())
    })
}

/// The folders and files at the top of the bucket that belong to none of `topics`. They are reported, and never deleted.
/// It takes one request for each folder, and stops at `limit` findings.
#[must_use]
pub fn unclaimed(
    topics: &[TopicId],
    limit: usize,
    retry_policy: RetryPolicy,
) -> Job<Result<Vec<String>, Failure>> {
    let own = [name::CATALOGS, name::GROUPS, name::SHARES].map(str::to_owned);
    let claimed: BTreeSet<_> = topics
        .iter()
        .copied()
        .map(name::of_topic)
        .chain(own)
        .into_btree();
    Job::new(retry_policy, async move |io| {
        let (mut found, mut after) = (Vec::new(), String::new());
        while found.len() < limit
            && let Some(next) = io.list("", &after, 1).await?.pop()
        {
            let top = next.name.split_inclusive('/').next().unwrap_or_default();
            if !claimed.contains(top) && found.last().is_none_or(|last| last != top) {
                found.push(top.to_owned());
            }
            // All our names in a folder are below a tilde.
            let behind = top.ends_with('/').then(|| format!("{top}~"));
            after = behind.unwrap_or_default().max(next.name);
        }
        Ok(found)
    })
}

/// Fails with [`Refusal::Foreign`] if the bucket has a catalog that a cluster in the state `catalogs` can not have written.
pub(crate) async fn check_ownership(io: &Io, catalogs: &Catalogs) -> Result<(), Failure> {
    let listed = list_catalogs(io).await?;
    if catalogs.is_stopped || listed.first().is_some_and(|it| it.0 > catalogs.next()) {
        return Err(Refusal::Foreign.into());
    }
    let Some((number, token)) = catalogs.published else {
        return Ok(());
    };
    let (_, bytes) = (listed.iter().find(|it| it.0 == number)).ok_or(Failure::NoCatalog)?;
    let is_ours = read_catalog(io, number, *bytes).await?.token == token;
    is_ours.then_some(()).ok_or_else(|| Refusal::Foreign.into())
}

/// The numbers and sizes of the catalogs, newest first.
pub(crate) async fn list_catalogs(io: &Io) -> Result<Vec<(u64, u64)>, Failure> {
    let listed = io.list(name::CATALOGS, "", LISTED_CATALOGS).await?;
    let numbered = listed.iter().filter_map(|it| {
        let bytes = it.bytes.min(MAX_SEALED_BYTES.into());
        Some((name::catalog_number(&it.name)?, bytes))
    });
    Ok(numbered.collect())
}

pub(crate) async fn read_catalog(io: &Io, number: u64, bytes: u64) -> Result<Catalog, Failure> {
    let open = |bytes: Bytes| {
        let catalog = Some(Catalog::open(&bytes)?).filter(|it| it.number == number);
        catalog.ok_or(FormatError::Other)
    };
    io.get(&name::of_catalog(number), 0..bytes, open).await
}
