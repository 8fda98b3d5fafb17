//! Whose a bucket is, and how a cluster takes one in which it has no catalog.
//!
//! A claim is written by a command, into the bucket that this command has checked. Nodes have to find it there with their own
//! settings, as any catalog. So a node with a wrong address gains nothing by a claim.

use std::collections::BTreeSet;

use chronik_model::tier::{CatalogToken, Catalogs, Refusal};
use chronik_model::{IntoBTree, TopicId, mutant};

use crate::catalog::{Catalog, Contents};
use crate::format::Sealed;
use crate::inspect::{check_ownership, first_whole, list_catalogs, read_catalog};
use crate::job::{Failure, Job};
use crate::name;
use crate::object::RetryPolicy;

/// What a cluster finds in a bucket.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Standing {
    /// Its published catalog, and it is not stopped.
    Owner,
    /// Why it is not the owner, and the newest whole catalog.
    Outsider(Failure, Option<Box<Catalog>>),
}

/// A topic of the cluster that looks at a catalog.
#[derive(Debug, Clone, Copy)]
pub struct OwnTopic<'a> {
    /// Its name.
    pub name: &'a str,
    /// Its id.
    pub id: TopicId,
    /// Whether it is tiered, or still has heads.
    pub is_tiered: bool,
}

impl OwnTopic<'_> {
    /// A tiered topic that was deleted. A cluster does not become an empty one by deleting the topic that has stopped it.
    #[must_use]
    pub const fn deleted(id: TopicId) -> Self {
        Self {
            name: "",
            id,
            is_tiered: true,
        }
    }
}

/// Whether the bucket has the catalog that `catalogs` has published. Until a node has seen that with its own settings, it uploads,
/// evicts and deletes nothing. Metadata that lags behind the bucket makes an outsider too, so a host tries again with newer metadata.
#[must_use]
pub fn standing(catalogs: Catalogs, retry_policy: RetryPolicy) -> Job<Result<Standing, Failure>> {
    Job::new(retry_policy, async move |io| {
        let why = match check_ownership(&io, &catalogs).await {
            Ok(()) if catalogs.published.is_some() => return Ok(Standing::Owner),
            Ok(()) => Failure::NoCatalog,
            Err(failure @ Failure::Store(..)) => return Err(failure),
            Err(failure) => failure,
        };
        match first_whole(&io, list_catalogs(&io).await?).await {
            Ok((catalog, _)) => Ok(Standing::Outsider(why, Some(Box::new(catalog)))),
            Err(Failure::NoCatalog) => Ok(Standing::Outsider(why, None)),
            Err(failure) => Err(failure),
        }
    })
}

/// Writes a claim above the number `taken` and above all catalogs of the bucket, and reads it back. The result is its number.
#[must_use]
pub fn claim(
    cluster_id: String,
    taken: u64,
    token: CatalogToken,
    retry_policy: RetryPolicy,
) -> Job<Result<u64, Failure>> {
    Job::new(retry_policy, async move |io| {
        let listed = list_catalogs(&io).await?;
        let number = Catalogs::claim_above(listed.iter().map(|it| it.0).fold(taken, u64::max));
        let claim = Catalog {
            token,
            number,
            written_ms: io.now().wall_ms,
            contents: Contents {
                cluster_id,
                ..Contents::default()
            },
        };
        let bytes = claim.seal();
        io.put_new(name::of_catalog(number), bytes.clone()).await?;
        match read_catalog(&io, number, bytes.len() as u64).await? == claim {
            true => Ok(number),
            false => Err(Refusal::Foreign.into()),
        }
    })
}

impl Catalog {
    /// Whether it keeps a cluster from claiming the bucket: another cluster has written it, or a copy that is ahead.
    #[must_use]
    pub fn prevents_claim(&self, cluster_id: &str, catalogs: &Catalogs) -> bool {
        let is_older = catalogs.published.is_some_and(|it| self.number < it.0);
        let is_own = is_older && self.contents.cluster_id == cluster_id;
        !is_own && !catalogs.has_token(self.token)
    }

    /// Whether a recovery from it would join two clusters. That is not so for an empty cluster, for one whose recovery was
    /// broken off, and for a copy of the writer.
    #[must_use]
    pub fn is_foreign_to(&self, cluster_id: &str, topics: &[OwnTopic<'_>]) -> bool {
        let theirs = &self.contents.topics.0;
        let names: BTreeSet<_> = theirs.iter().map(|it| it.name.as_str()).into_btree();
        let mut ids: BTreeSet<_> = theirs.iter().map(|it| it.id).into_btree();
        ids.extend(&self.contents.deleted.0);
        let is_unknown = |it: &OwnTopic<'_>| match it.is_tiered {
            true => !ids.contains(&it.id),
            // Any client may cause an internal topic, or that of the schemas.
            false => !names.contains(it.name) && !it.name.starts_with('_'),
        };
        let is_foreign = if self.contents.cluster_id == cluster_id {
            // Two clusters may have been given the same id.
            topics.iter().any(|it| it.is_tiered) && !topics.iter().any(|it| ids.contains(&it.id))
        } else {
            topics.iter().any(is_unknown)
        };
        is_foreign && !mutant!(RecoverTakesForeignBucket)
    }
}
