//! `remote recover`: gives a cluster the newest catalog of a bucket. The cluster is new, or a foreign catalog has stopped it.
//!
//! Each step may be repeated, and the cluster is stopped until the last. So a run that is broken off is simply run again.

use std::collections::BTreeMap;
use std::time::Duration;

use chronik_client::{LATEST, LogMark, Retry, plain};
use chronik_controller::{MetadataRecord, TierRecord, decode_batch};
use chronik_model::gap::{Gap, OFFSET_GAP};
use chronik_model::tier::{Catalogs, Recovery};
use chronik_model::{Offset, TopicName, TopicPartition, calendar};
use chronik_tier::catalog::Catalog;
use chronik_tier::name;
use clap::Args;
use serde_json::json;

use super::attach::is_tiered;
use super::bucket::Bucket;
use super::groups::{self, ByPartition};
use super::plan::{Plan, check_not_foreign};
use super::schemas::leave_gap;
use super::sending::{attach_again, send_records, send_teams, send_topics};
use super::shares::Shares;
use super::{Tiered, holes, nodes, partition_of, verify};
use crate::args::GlobalArgs;
use crate::error::CommandError::{self, Failed, Usage};
use crate::error::CommandResult;
use crate::report::{Report, count, size, topics_by};
use crate::transfer::cluster::Cluster;

/// Time for the cluster's own first catalog.
const FENCE_TIME: Duration = Duration::from_secs(120);

/// A gap follows the offsets of groups so far beyond the bucket.
const MAX_LOST_OFFSETS: i64 = 1 << 36;

/// What a cluster that comes back from its bucket is told.
const NOT_IN_A_BUCKET: &str = "a bucket has no users, tokens, secret settings, settings of single brokers, mirrors or open transactions: set up again what you had";

/// Arguments of `remote recover`.
#[derive(Debug, Clone, Args)]
pub struct RecoverArgs {
    /// The bucket, which the nodes at --brokers have as chronik.remote.url. Stop the cluster that wrote it first.
    url: String,
    /// Replicas of each partition that is created [default: as many as it had, and at least default.replication.factor].
    #[arg(long, value_parser = clap::value_parser!(i16).range(1..), value_name = "N")]
    replicas: Option<i16>,
    /// Say what would happen, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Replace logs that have other records than the bucket, and go on although objects are damaged or missing.
    #[arg(long)]
    accept_data_loss: bool,
    /// Take the bucket of another cluster, although this one has topics of its own. That stops the other one's uploads.
    #[arg(long)]
    take_over: bool,
    /// Leave so many offsets of each partition unused, so that an offset of a lost record names no new one.
    // The lost cluster may itself have left a gap that no catalog has yet.
    #[arg(long, default_value_t = 2 * OFFSET_GAP, value_name = "OFFSETS", value_parser = clap::value_parser!(i32).range(0..))]
    skip: i32,
}

pub(super) fn run(args: &RecoverArgs, globals: &GlobalArgs) -> CommandResult {
    let (bucket, mut cluster) = (Bucket::at(&args.url)?, crate::transfer::connect(globals)?);
    let (id, brokers) = cluster.introduce()?;
    let (catalog, damaged) = bucket.catalog()?;
    let tiers = cluster.tiers()?;
    if owns(&tiers.catalogs, &catalog) {
        let why = format!(
            "the cluster owns {} already: there is nothing to recover",
            bucket.url
        );
        return Err(Usage(why));
    }
    if !args.take_over {
        check_not_foreign(&bucket, &catalog, (&mut cluster, &tiers), &id)?;
    }
    let mut plan = Plan::make(&bucket, &catalog.contents, &mut cluster, &tiers)?;
    fit_replicas(
        &mut plan,
        args.replicas,
        cluster.default_replicas()?,
        brokers,
    )?;
    let mut faults = faults(&bucket, &plan, !damaged.is_empty())?;
    let stored = groups::read(&bucket)?;
    let shares = Shares::read(&bucket, &plan, &mut faults)?;
    let losses = Vec::from_iter(faults.iter().chain(&plan.losses).cloned());
    let mut notes = [&losses[..], &stored.faults].concat();
    if args.dry_run {
        return Ok(describe(&catalog, &plan, notes, true).into());
    }
    check_losses(&losses, args.accept_data_loss)?;
    shares.check(&mut cluster, &plan)?;
    let gaps = gaps(&mut cluster, &catalog, &plan, &stored, args.skip)?;
    cluster.recover(Recovery::Begin, "begin the recovery")?;
    let mut finish = || {
        send_records(&mut cluster, &catalog)?;
        notes.extend(leave_gap(&bucket, &catalog, &mut cluster)?);
        cluster.plan_gaps(&gaps)?;
        send_topics(&mut cluster, &mut plan)?;
        notes.extend(attach_again(&mut cluster, &mut plan)?);
        let ends = ends(&mut cluster, &plan)?;
        let mut restored = stored.restore(&mut cluster, &ends, &plan.replaced)?;
        restored.0 += shares.restore(&mut cluster, &ends)?;
        send_teams(&mut cluster, &catalog)?;
        cluster.recover(last_step(&catalog, &damaged), "end the recovery")?;
        Ok::<_, CommandError>(restored)
    };
    let (groups, left_alone) = finish().map_err(|error| {
        Failed(format!(
            "{error}. Uploads stay stopped: run the command again to continue"
        ))
    })?;
    notes.extend(left_alone);
    let mut report = describe(&catalog, &plan, notes, false);
    report.summary += &format!(", and the offsets of {}", count(groups, "group"));
    report.figures["groups"] = json!(groups);
    await_fence(&bucket, &mut cluster, catalog.number)?;
    report
        .notes
        .extend(nodes::await_admission(&mut cluster, catalog.number)?);
    Ok(report.into())
}

fn check_losses(losses: &[String], is_accepted: bool) -> Result<(), CommandError> {
    losses.first().filter(|_| !is_accepted).map_or(Ok(()), |first| {
        Err(Usage(format!(
            "records would be lost in {}, such as {}. See all with --dry-run, and go on with --accept-data-loss",
            count(losses.len(), "place"),
            plain(first)
        )))
    })
}

/// The gaps of the partitions that begin anew, or that end before an earlier gap. Each reaches `skip` beyond all offsets that it is known to have had.
fn gaps(
    cluster: &mut Cluster,
    catalog: &Catalog,
    plan: &Plan,
    stored: &groups::Stored,
    skip: i32,
) -> Result<Vec<(TopicPartition, Gap)>, CommandError> {
    let (mut gaps, committed) = (Vec::new(), stored.highest());
    let (present, gap_ends) = (cluster.topics()?, gap_ends(catalog));
    let recovered = plan.topics.iter().map(|it| (&it.0, true));
    // A reader knows a topic by its name, also if the cluster keeps its own.
    let all = catalog.contents.topics.0.iter();
    let kept = all.filter(|topic| plan.passed_over.iter().any(|it| it.0 == topic.name));
    let topics = recovered.chain(kept.map(|it| (it, false)));
    for (topic, is_recovered) in topics.filter(|_| skip > 0) {
        let own = present.iter().find(|it| it.name.as_str() == topic.name);
        let (known, has_objects) = (own.map_or(0, |it| it.partitions.len()), is_tiered(topic));
        let id = own.map_or_else(|| topic.recovered_id(), |it| it.id);
        let most = if is_recovered { usize::MAX } else { known };
        for (index, (_, head)) in (0..).zip(&topic.partitions).take(most) {
            let (partition, name) = (partition_of(id, index), (topic.name.clone(), index));
            let mut reached = committed.get(&name).copied().unwrap_or(0);
            let earlier = gap_ends.get(&partition_of(topic.id, index));
            let earlier = earlier.copied().unwrap_or(Offset::ZERO);
            let uploaded = head.map_or(Offset::ZERO, |it| it.end());
            let mut start = if has_objects { uploaded } else { Offset::ZERO };
            let mut own_end = || {
                let name = TopicName::new(&topic.name).expect("a catalog has valid names");
                cluster.mark((&name, index), LogMark::uncommitted(LATEST))
            };
            if plan.replaced.contains(&name) {
                reached = reached.max(own_end()?);
            } else if usize::try_from(index).is_ok_and(|it| it < known)
                && !plan.cut.contains(&partition)
            {
                if !has_objects && earlier > start {
                    start = Offset(own_end()?);
                }
                if earlier <= start {
                    continue;
                }
            }
            // A client can commit any number.
            let reached = reached
                .min(uploaded.0.saturating_add(MAX_LOST_OFFSETS))
                .max(uploaded.max(earlier).0);
            let end = Offset(reached.saturating_add(skip.into()));
            gaps.push((partition, Gap::planned(start, end)));
        }
    }
    if !gaps.is_empty() && !cluster.has_form(Gap::FORM)? {
        let why = "below feature version 4, new records would get the offsets of lost ones. Run `chronik cluster upgrade --finalize` first, or accept that with --skip 0";
        return Err(Usage(why.to_owned()));
    }
    Ok(gaps)
}

/// Where the gaps of earlier losses end. Records may have followed that the bucket never got.
fn gap_ends(catalog: &Catalog) -> BTreeMap<TopicPartition, Offset> {
    let mut ends = BTreeMap::new();
    // The controller refuses a damaged entry.
    let entries = catalog.contents.records.0.iter();
    for record in entries.filter_map(|it| decode_batch(it).ok()).flatten() {
        if let MetadataRecord::Tier(TierRecord::Gaps { partition, gaps }) = record {
            ends.extend(gaps.last().map(|it| (partition, it.end)));
        }
    }
    ends
}

fn owns(catalogs: &Catalogs, catalog: &Catalog) -> bool {
    !catalogs.is_stopped && catalogs.has_token(catalog.token)
}

fn fit_replicas(
    plan: &mut Plan,
    replicas: Option<i16>,
    default: i16,
    brokers: usize,
) -> Result<(), CommandError> {
    let topics = plan.topics.iter_mut().chain(&mut plan.internal);
    let new = topics.filter(|(_, exists)| !exists).map(|it| &mut it.0);
    for topic in new.chain(plan.attached.iter_mut().map(|it| &mut it.0)) {
        topic.replication_factor =
            replicas.unwrap_or_else(|| topic.replication_factor.max(default));
        if usize::try_from(topic.replication_factor).is_ok_and(|it| it > brokers) {
            return Err(Usage(format!(
                "topic {} needs {} replicas, and the cluster has {}. Start more, or give --replicas {brokers}",
                topic.name,
                topic.replication_factor,
                count(brokers, "broker")
            )));
        }
    }
    Ok(())
}

/// The objects of each head are listed. Behind a damaged catalog they are read: the cluster may have deleted by that one.
fn faults(bucket: &Bucket, plan: &Plan, reads_all: bool) -> Result<Vec<String>, CommandError> {
    let partitions: Vec<_> = tiered(plan).collect();
    if reads_all {
        return Ok(verify::read_all(bucket, &partitions, None, None)?.faults);
    }
    holes::lines(
        bucket,
        &partitions,
        &holes::inventories(bucket, &partitions)?,
    )
}

fn tiered(plan: &Plan) -> impl Iterator<Item = Tiered> {
    plan.topics
        .iter()
        .flat_map(|(topic, _)| Tiered::all_of(topic))
}

/// Where each partition ends, as far as is sure. A leader of a tiered one may still wait for the bucket.
fn ends(cluster: &mut Cluster, plan: &Plan) -> Result<ByPartition<i64>, CommandError> {
    let mut ends = ByPartition::new();
    for (topic, exists) in &plan.topics {
        let name = TopicName::new(&topic.name).expect("a catalog has valid names");
        // The emptied head of a topic that is tiered no more says nothing of its log.
        let has_objects = is_tiered(topic);
        for (index, (_, head)) in (0..).zip(&topic.partitions) {
            let end = match head.filter(|_| has_objects) {
                Some(head) => head.end().0,
                None if *exists => cluster.mark((&name, index), LogMark::uncommitted(LATEST))?,
                None => 0,
            };
            ends.insert((topic.name.clone(), index), end);
        }
    }
    for (topic, _) in &plan.attached {
        let indexes = (0..).take(topic.partitions.len());
        ends.extend(indexes.map(|index| ((topic.name.clone(), index), i64::MAX)));
    }
    Ok(ends)
}

fn last_step(catalog: &Catalog, damaged: &[String]) -> Recovery {
    let newer = damaged.iter().filter_map(|it| name::catalog_number(it));
    Recovery::Finish {
        number: catalog.number,
        token: catalog.token,
        newest_number: newer.fold(catalog.number, u64::max),
        deleted: catalog.contents.deleted.0.clone(),
    }
}

/// Waits for a catalog of the cluster itself, which shows that its nodes have this bucket.
pub(super) fn await_fence(
    bucket: &Bucket,
    cluster: &mut Cluster,
    recovered: u64,
) -> Result<(), CommandError> {
    let (mut retry, url) = (Retry::within(FENCE_TIME), &bucket.url);
    loop {
        let catalogs = cluster.tiers()?.catalogs;
        if catalogs.published.is_some_and(|it| it.0 > recovered) && !catalogs.is_stopped {
            return Ok(());
        }
        // A broker that has not heard of the last step yet has no such catalog.
        let is_stopped_anew = catalogs.is_stopped
            && catalogs.number >= recovered
            && bucket.catalog()?.0.number > recovered;
        if is_stopped_anew {
            return Err(Failed(format!(
                "another cluster still writes to {url}. Stop it, and run the command again"
            )));
        }
        if !retry.again() {
            return Err(Failed(format!(
                "the topics are there, but the cluster has written no catalog to {url} within {FENCE_TIME:?}. Check chronik.remote.url and the keys of its nodes"
            )));
        }
    }
}

fn describe(catalog: &Catalog, plan: &Plan, more: Vec<String>, is_dry_run: bool) -> Report {
    let bytes: u64 = tiered(plan).map(|it| it.head.all.bytes).sum();
    let new = plan.topics.iter().filter(|(_, exists)| !exists);
    // A topic that has just returned still has its emptied heads.
    let empty = new.filter(|(topic, _)| Tiered::all_of(topic).all(|it| it.head.all.bytes == 0));
    let empty: Vec<_> = empty.map(|(topic, _)| topic.name.as_str()).collect();
    let passed_over = plan.passed_over.iter().map(|it| (it.0.as_str(), it.1));
    let attached = plan.attached.iter().map(|it| it.0.name.as_str());
    let passed_over = passed_over.chain(attached.map(|it| (it, "attached as before")));
    let not_tiered = empty
        .iter()
        .map(|it| (*it, "created empty, as the bucket has no records of it"));
    let notes = topics_by(not_tiered.chain(passed_over)).into_iter();
    let mut notes: Vec<_> = notes
        .map(|(why, topics)| format!("{topics}: {why}"))
        .collect();
    notes.extend(more);
    if plan.topics.iter().all(|(_, exists)| !exists) {
        notes.push(NOT_IN_A_BUCKET.to_owned());
    }
    let replaced = plan.replaced.iter();
    let replaced = Vec::from_iter(replaced.map(|(topic, index)| format!("{topic} [{index}]")));
    Report {
        summary: format!(
            "{} catalog {} of {}: {} with {} in the bucket",
            if is_dry_run {
                "Would recover"
            } else {
                "Recovered"
            },
            catalog.number,
            calendar::format(catalog.written_ms),
            count(plan.topics.len(), "topic"),
            size(bytes)
        ),
        figures: json!({
            "catalog": catalog.number,
            "written_ms": catalog.written_ms,
            "topics": plan.topics.len(),
            "bytes": bytes,
            "empty_topics": empty,
            "replaced": replaced,
        }),
        notes,
        fault: None,
    }
}
