//! `remote claim`: makes a bucket this cluster's, where its catalog is not. The bucket is new, or has lost its catalogs.
//!
//! The cluster takes the claim as it takes the catalog of a recovery, and keeps its heads. A run that is broken off is run again.
//!
//! No node claims a bucket by itself: it cannot tell a lost bucket from a wrong address or a
//! missing mount.

use std::collections::BTreeMap;
use std::time::Duration;

use chronik_client::{Retry, plain, system};
use chronik_model::rng::Rng;
use chronik_model::tier::{CatalogToken, Catalogs, Recovery};
use chronik_model::{IntoBTree, calendar, mutant};
use chronik_protocol::own::remote::RemoteResponse;
use chronik_tier::holes::Inventory;
use chronik_tier::inspect;
use chronik_tier::ownership::{self, Standing};
use clap::Args;
use serde_json::json;

use super::bucket::Bucket;
use super::recover::await_fence;
use super::{Tiered, holes, nodes, returning};
use crate::args::GlobalArgs;
use crate::error::CommandError::{self, Failed, Usage};
use crate::error::CommandResult;
use crate::report::{Report, count, size};
use crate::transfer::cluster::Cluster;

/// Most folders of unknown topics that are named.
const NAMED_FOLDERS: usize = 20;
/// Time for a broker to hear that the cluster is stopped.
const STOP_TIME: Duration = Duration::from_secs(60);

/// Arguments of `remote claim`.
#[derive(Debug, Clone, Args)]
pub struct ClaimArgs {
    /// The bucket, which the nodes at --brokers have as chronik.remote.url.
    url: String,
    /// Say what would happen, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Go on although the bucket lacks some objects of this cluster, or has some that this cluster does not know.
    #[arg(long)]
    accept_data_loss: bool,
}

pub(super) fn run(args: &ClaimArgs, globals: &GlobalArgs) -> CommandResult {
    let (bucket, mut cluster) = (Bucket::at(&args.url)?, crate::transfer::connect(globals)?);
    let ((id, _), url) = (cluster.introduce()?, &bucket.url);
    nodes::check_address(&bucket, &mut cluster)?;
    let tiers = cluster.tiers()?;
    let mut risks = Vec::from_iter(check_owner(&bucket, &mut cluster, &id, &tiers.catalogs)?);
    let partitions = Vec::from_iter(tiers.topics.iter().flat_map(Tiered::committed_of));
    let found = holes::inventories(&bucket, &partitions)?;
    check_lost_topics(&bucket, (&mut cluster, &tiers), &partitions, &found)?;
    risks.extend(holes::lines(&bucket, &partitions, &found)?);
    risks.extend(unknown_objects(&bucket, &partitions, &found)?);
    if let Some(first) = risks
        .first()
        .filter(|_| !args.accept_data_loss && !args.dry_run)
    {
        return Err(Usage(format!(
            "records may be lost in {}, such as {}. See all with --dry-run. If no other cluster and no copy of this one needs the bucket, go on with `chronik remote claim {url} --accept-data-loss`",
            count(risks.len(), "place"),
            plain(first)
        )));
    }
    let bytes: u64 = partitions.iter().map(|it| it.head.all.bytes).sum();
    let verb = if args.dry_run {
        "Would claim"
    } else {
        "Claimed"
    };
    let mut report = Report {
        summary: format!(
            "{verb} {url} for {} with {}",
            count(partitions.len(), "partition"),
            size(bytes)
        ),
        figures: json!({ "partitions": partitions.len(), "bytes": bytes }),
        notes: risks,
        fault: None,
    };
    if !args.dry_run {
        let number = take(&bucket, &mut cluster, id, &partitions)?;
        await_fence(&bucket, &mut cluster, number)?;
        report
            .notes
            .extend(nodes::await_admission(&mut cluster, number)?);
    }
    Ok(report.into())
}

/// Refuses a bucket that has an owner. The result is a line about a catalog that may be that of a copy.
fn check_owner(
    bucket: &Bucket,
    cluster: &mut Cluster,
    id: &str,
    catalogs: &Catalogs,
) -> Result<Option<String>, CommandError> {
    let url = &bucket.url;
    let standing = bucket.run(|patience| ownership::standing(catalogs.clone(), patience));
    let (is_owner, newest) = match standing.map_err(|failure| bucket.failed(&failure))? {
        Standing::Outsider(_, newest) => (false, newest.map(|it| *it)),
        Standing::Owner if catalogs.has_only_claim() => (true, None),
        Standing::Owner => {
            // A damaged catalog may have taken the next number.
            let (newest, damaged) = bucket.catalog()?;
            (
                damaged.is_empty() && catalogs.has_token(newest.token),
                Some(newest),
            )
        }
    };
    let publishes = cluster.tiers()?.catalogs.published != catalogs.published;
    if is_owner || publishes || mutant!(LostCatalogStopsForEver) {
        return Err(Usage(format!(
            "the cluster owns {url} already. If a node does not find the catalog, check its settings, and that a directory is mounted there"
        )));
    }
    let Some(newest) = newest.filter(|it| !catalogs.has_token(it.token)) else {
        return Ok(None);
    };
    let written = calendar::format(newest.written_ms);
    if newest.prevents_claim(id, catalogs) {
        return Err(Usage(format!(
            "{url} has a catalog of cluster {} from {written}, which this cluster has not written. Give this cluster a prefix of its own in chronik.remote.url, or see `chronik remote status`",
            plain(&newest.contents.cluster_id)
        )));
    }
    Ok(Some(format!(
        "the catalog from {written}: it is an older one of this cluster, or a copy has written it"
    )))
}

/// Refuses a bucket that gives back no record of some topic. The replicas would evict what may be the last copy.
fn check_lost_topics(
    bucket: &Bucket,
    (cluster, tiers): (&mut Cluster, &RemoteResponse),
    partitions: &[Tiered],
    found: &[Inventory],
) -> Result<(), CommandError> {
    let mut is_lost = BTreeMap::new();
    for (it, found) in partitions
        .iter()
        .zip(found)
        .filter(|it| it.0.head.has_records())
    {
        let all = it.head.start..it.head.all.end;
        *is_lost.entry(it.partition.topic_id).or_insert(true) &=
            found.holes.iter().any(|hole| hole.offsets == all);
    }
    let (known, mut lines) = (cluster.topics()?, Vec::new());
    for tiered in tiers
        .topics
        .iter()
        .filter(|it| is_lost.get(&it.id) == Some(&true))
    {
        if let Some(topic) = known.iter().find(|it| it.id == tiered.id) {
            let (name, loss) = (
                &topic.name,
                returning::only_in_bucket(cluster, topic, tiered),
            );
            lines.push(format!(
                "`chronik remote return {name} --accept-data-loss` gives up {loss}"
            ));
        }
    }
    if lines.is_empty() {
        return Ok(());
    }
    Err(Usage(format!(
        "{} lacks the objects of {}. Check the address and that a directory is mounted, or copy or restore them. If they are lost, promote a standby if you have one. Otherwise end the tiering, and claim the bucket again: {}",
        bucket.url,
        count(lines.len(), "topic"),
        lines.join("; ")
    )))
}

/// What another cluster, or a copy that was ahead, may have uploaded. Without catalogs nothing else tells of those.
fn unknown_objects(
    bucket: &Bucket,
    partitions: &[Tiered],
    found: &[Inventory],
) -> Result<Vec<String>, CommandError> {
    let topics = Vec::from_iter(partitions.iter().map(|it| it.partition.topic_id));
    let others = bucket.run(|patience| inspect::unclaimed(&topics, NAMED_FOLDERS, patience));
    let others = others.map_err(|failure| bucket.failed(&failure))?;
    let folders = others.iter().filter(|it| it.ends_with('/')).map(|it| {
        format!("{it}: no tiered topic has this folder, and it is emptied if this cluster has deleted its topic")
    });
    let unknown = partitions
        .iter()
        .zip(found)
        .filter(|it| it.1.unknown_bytes > 0);
    let unknown = unknown.map(|(it, found)| {
        let size = size(found.unknown_bytes);
        format!("{it}: the bucket has {size} that this cluster does not know, and will delete")
    });
    Ok(unknown.chain(folders).collect())
}

/// Writes the claim, and gives it to the cluster. The result is its number.
fn take(
    bucket: &Bucket,
    cluster: &mut Cluster,
    id: String,
    checked: &[Tiered],
) -> Result<u64, CommandError> {
    let token = CatalogToken(Rng::new(system::random()).bytes16());
    let taken = cluster.tiers()?.catalogs.number;
    let written = bucket.run(|patience| ownership::claim(id, taken, token, patience));
    let number = written.map_err(|failure| CommandError::Storage {
        what: format!("write to {}", bucket.url),
        why: failure.to_string(),
    })?;
    cluster.recover(Recovery::Begin, "stop the uploads")?;
    if !has_later_uploads(bucket, cluster, checked)? {
        let why = "a node may have uploaded to another bucket meanwhile. Uploads stay stopped: run the command again";
        return Err(Failed(why.to_owned()));
    }
    let last = Recovery::Finish {
        number,
        token,
        newest_number: number,
        deleted: Vec::new(),
    };
    cluster.recover(last, "claim the bucket")?;
    Ok(number)
}

/// Whether the bucket has what was committed between the check and the stop.
fn has_later_uploads(
    bucket: &Bucket,
    cluster: &mut Cluster,
    checked: &[Tiered],
) -> Result<bool, CommandError> {
    let (mut tiers, mut retry) = (cluster.tiers()?, Retry::within(STOP_TIME));
    while !tiers.catalogs.is_stopped && retry.again() {
        tiers = cluster.tiers()?;
    }
    let roots: BTreeMap<_, _> = checked
        .iter()
        .map(|it| (it.partition, it.head.root))
        .into_btree();
    let all = tiers.topics.iter().flat_map(Tiered::committed_of);
    let later = Vec::from_iter(all.filter(|it| roots.get(&it.partition) != Some(&it.head.root)));
    let found = holes::inventories(bucket, &later)?;
    Ok(tiers.catalogs.is_stopped && found.iter().all(|it| it.holes.is_empty()))
}
