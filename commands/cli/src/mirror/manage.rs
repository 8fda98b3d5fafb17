//! `mirror create`, `pause`, `resume` and `delete`.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use chronik_client::calls::{self, ConfigResource};
use chronik_client::{BrokerAddress, Login, Target, now_ms, parse_rate, parse_time_ms};
use chronik_mirror::coordinator::{Rules, applies_to};
use chronik_mirror::decision::Remedy;
use chronik_mirror::document::{Document, Names, Source, matches};
use chronik_mirror::quarantine;
use chronik_model::{IntoBTree, TopicName};
use chronik_protocol::own::mirror::{DocumentChange, Phase};
use clap::Args;
use serde_json::json;

use super::admin::{Admin, document_of};
use super::groups::wait_until_held;
use super::status::Status;
use crate::args::GlobalArgs;
use crate::error::CommandError::{self, Faulty, Usage};
use crate::error::CommandResult;
use crate::output::Output;
use crate::transfer::cluster::Cluster;
use crate::transfer::selection::Selection;

/// Arguments of `mirror create`.
#[derive(Debug, Clone, Args)]
pub struct CreateArgs {
    /// A name for the mirror, such as that of the source.
    #[arg(value_parser = parse_name)]
    name: String,
    /// Brokers of the source, as the nodes of this cluster reach them.
    #[arg(long, required = true, value_delimiter = ',', value_name = "HOST:PORT")]
    from: Vec<BrokerAddress>,
    /// Kafka's client properties for the source, with the addresses of --from in bootstrap.servers. Every node needs a file of this name in chronik.mirror.config.dir.
    #[arg(long, value_name = "FILE")]
    from_config: Option<PathBuf>,
    #[command(flatten)]
    topics: Selection,
    /// Create these topics with tiered storage in this cluster's bucket, with * for any characters.
    #[arg(long, value_delimiter = ',', value_name = "TOPIC")]
    tier: Vec<String>,
    /// Copy the offsets of only these groups, with * for any characters [default: all].
    #[arg(long, value_delimiter = ',', value_name = "GROUP")]
    groups: Vec<String>,
    /// Copy all ACLs, quotas and teams, only the permissions on the mirrored topics, or none [default: all; with --topic: topics].
    #[arg(long, value_parser = parse_rules, value_name = "all|topics|none")]
    rules: Option<Rules>,
    /// Leave out records that are older than this (12h, 7d, 2026-03-01). Compacted topics are copied whole.
    #[arg(long = "since", allow_hyphen_values = true, value_parser = parse_time_ms, value_name = "TIME")]
    since_ms: Option<i64>,
    /// Bytes per second that all nodes together fetch at most (500K, 50M, 1G).
    #[arg(long, value_parser = parse_rate, value_name = "BYTES")]
    rate: Option<u64>,
}

/// Arguments of `mirror resume`.
#[derive(Debug, Clone, Args)]
pub struct ResumeArgs {
    /// The mirror.
    name: String,
    /// A new limit in bytes per second (500K, 50M, 1G).
    #[arg(long, value_parser = parse_rate, value_name = "BYTES")]
    rate: Option<u64>,
    /// Lift the limit of --rate.
    #[arg(long, conflicts_with = "rate")]
    unlimited: bool,
    /// Quarantine up to so many bytes of a partition, if the source has lost them [default: 1G].
    #[arg(long, value_parser = parse_size, value_name = "BYTES")]
    aside_limit: Option<u64>,
    /// Quarantine the records that the source has lost, as the status names them, in TOPIC.aside. With * for any characters.
    #[arg(long, value_delimiter = ',', value_name = "TOPIC")]
    set_aside: Vec<String>,
    /// Delete those records, although this may be their last copy.
    #[arg(
        long,
        conflicts_with = "set_aside",
        value_delimiter = ',',
        value_name = "TOPIC"
    )]
    discard: Vec<String>,
}

/// Names one mirror.
#[derive(Debug, Clone, Args)]
pub struct NameArgs {
    /// The mirror.
    name: String,
}

pub(super) fn create(args: &CreateArgs, globals: &GlobalArgs) -> CommandResult {
    let (mut admin, name) = (Admin::new(globals)?, &args.name);
    let bootstrap: Vec<_> = args.from.iter().map(ToString::to_string).collect();
    let config = args.from_config.as_deref();
    let config = config.map(|it| config_name(it, &bootstrap)).transpose()?;
    let (mut there, mut here, cluster_id, _) =
        super::both(&args.from, args.from_config.as_deref(), globals)?;
    if cluster_id.is_empty() {
        return Err(Usage(
            "the source has no cluster id, so the mirror could not tell it from another cluster"
                .into(),
        ));
    }
    if let Some(config) = &config {
        check_config_dir(&mut admin, config)?;
    }
    let topics = there.topics().map_err(super::source_failure)?;
    let names = topics
        .iter()
        .filter(|it| !it.internal)
        .map(|it| it.name.as_str());
    let unmatched = args.topics.unmatched(names.clone());
    let unmatched = unmatched.map(|it| format!("--topic {it} matches no topic yet"));
    let idle = args.topics.idle_exclusions(names.clone());
    for note in unmatched.into_iter().chain(idle) {
        crate::tell(&note);
    }
    let is_whole = args.topics.names().included.is_empty();
    let usual = if is_whole { Rules::All } else { Rules::Topics };
    let document = Document {
        source: Source {
            bootstrap,
            config,
            cluster_id,
        },
        topics: args.topics.names(),
        tiered: args.tier.clone(),
        groups: Names {
            included: args.groups.clone(),
            excluded: Vec::new(),
        },
        rules: args.rules.unwrap_or(usual),
        since_ms: args.since_ms,
        rate_bytes: args.rate,
        continues_logs: has_copies(&mut admin)?,
        created_ms: now_ms(),
        ..Document::default()
    };
    let chosen =
        names.filter(|it| document.topics.has_topic(it) && !it.ends_with(quarantine::SUFFIX));
    let chosen: BTreeSet<_> = chosen.into_btree();
    if document.rules != Rules::None {
        check_acls((&mut here, &mut there), &chosen)?;
    }
    let put = DocumentChange::Put(document.encode().into());
    if !admin.commit(name, 0, put, &format!("create mirror {name}"))? {
        // An attempt whose answer was lost may have made it.
        let (_, found) = admin.read(name)?;
        if (found.created_ms, &found.source) != (document.created_ms, &document.source) {
            return Err(Usage(format!(
                "mirror {name} exists already. See it with: mirror status {name}"
            )));
        }
    }
    first_look((&mut admin, &mut there), args, &document, &chosen)
}

/// Refuses topics that ACLs protect at the source, and that everybody could use here.
fn check_acls(
    (here, there): (&mut Cluster, &mut Cluster),
    chosen: &BTreeSet<&str>,
) -> Result<(), CommandError> {
    if here.has_authorizer()? {
        return Ok(());
    }
    let acls = there.acls().map_err(super::source_failure)?;
    // A source that hides its ACLs has some.
    let has_acls = |topic: &str| match &acls {
        Ok(all) => all.iter().any(|it| applies_to(it, topic)),
        Err(_) => true,
    };
    chosen.iter().find(|it| has_acls(it)).map_or(Ok(()), |topic| {
        Err(Usage(format!(
            "ACLs protect topic {topic} at the source, and this cluster has no authorizer, so everybody could use the copy. Set authorizer.class.name, or accept that with --rules none"
        )))
    })
}

/// The status of a new mirror, once it copies the `chosen` topics and holds their groups.
fn first_look(
    (admin, there): (&mut Admin, &mut Cluster),
    CreateArgs { name, .. }: &CreateArgs,
    document: &Document,
    chosen: &BTreeSet<&str>,
) -> CommandResult {
    let patience = FIRST_LOOK + FIRST_LOOK_PER_TOPIC * u32::try_from(chosen.len()).unwrap_or(0);
    let mut status = Status::until(admin, name, patience, |it| it.has_begun(chosen.len()))?;
    let trouble = status.trouble(chosen.len());
    if trouble.is_none() {
        if let Some(doubt) = wait_until_held((admin, there), name, &document.groups, chosen) {
            crate::tell(&format!(
                "{doubt}. Move a group only when this lists it: mirror status {name} -o json"
            ));
        }
        status = Status::until(admin, name, Duration::ZERO, |_| true)?;
    }
    let fault = |why| {
        Faulty(format!(
            "mirror {name} is created and keeps trying, but {why}"
        ))
    };
    Ok(Output::new(status.json(), status.lines(false)).failing(trouble.map(fault)))
}

pub(super) fn pause(NameArgs { name }: &NameArgs, globals: &GlobalArgs) -> CommandResult {
    Admin::new(globals)?.change(name, |document| {
        refuse_during_order(name, document)?;
        document.is_paused = true;
        Ok(())
    })?;
    Ok(done(
        name,
        "paused",
        &format!(". Go on with: mirror resume {name}"),
    ))
}

pub(super) fn resume(args: &ResumeArgs, globals: &GlobalArgs) -> CommandResult {
    let mut admin = Admin::new(globals)?;
    let (remedy, patterns, fate) = match args.discard.is_empty() {
        true => (Remedy::Quarantine, &args.set_aside, "quarantined"),
        false => (Remedy::Discard, &args.discard, "deleted"),
    };
    let topics = undecided(&mut admin, &args.name, patterns)?;
    admin.change(&args.name, |document| {
        topics.iter().for_each(|it| document.decide(it, remedy));
        document.is_paused = false;
        document.rate_bytes = args
            .rate
            .or(document.rate_bytes)
            .filter(|_| !args.unlimited);
        document.aside_limit_bytes = args.aside_limit.or(document.aside_limit_bytes);
        Ok(())
    })?;
    let more = match topics.is_empty() {
        true => String::new(),
        false => format!(
            ". What the source has lost of {} is being {fate}",
            topics.join(", ")
        ),
    };
    Ok(done(&args.name, "resumed", &more))
}

/// The topics with these patterns that wait for a decision. Each pattern must have one.
fn undecided(
    admin: &mut Admin,
    name: &str,
    patterns: &[String],
) -> Result<Vec<String>, CommandError> {
    if patterns.is_empty() {
        return Ok(Vec::new());
    }
    let status = Status::until(admin, name, COMPARISON, Status::is_compared)?;
    let named = status
        .undecided()
        .filter(|topic| patterns.iter().any(|it| matches(it, topic)));
    let topics: Vec<_> = named.map(str::to_owned).collect();
    match patterns
        .iter()
        .find(|it| !topics.iter().any(|topic| matches(it, topic)))
    {
        Some(pattern) => Err(Usage(format!(
            "no topic {pattern} waits for a decision. See: mirror status {name}"
        ))),
        None => Ok(topics),
    }
}

pub(super) fn delete(NameArgs { name }: &NameArgs, globals: &GlobalArgs) -> CommandResult {
    let mut admin = Admin::new(globals)?;
    let all = admin.describe()?;
    let unreadable = all
        .mirrors
        .iter()
        .find(|it| it.name == *name && document_of(it).is_err());
    let what = format!("delete mirror {name}");
    let deleted =
        unreadable.map(|it| admin.commit(name, it.version, DocumentChange::Delete, &what));
    let (mut fences, mut wrote_back) = (Vec::new(), false);
    if deleted.transpose()? != Some(true) {
        admin.replace(name, |document| {
            fences = document.state.fence_lines();
            wrote_back = document.state.writes_back();
            refuse_during_order(name, &document).map(|()| DocumentChange::Delete)
        })?;
    }
    if wrote_back {
        crate::tell(
            &"new records no longer go back to the source, and its topics are not fenced. See that no producer goes on there",
        );
    }
    if !fences.is_empty() {
        crate::tell(
            &"the promoted topics stay fenced at the source, so that no producer goes on there",
        );
        fences
            .iter()
            .for_each(|it| crate::tell(&chronik_client::plain(it)));
    }
    let mirrored = all.topics.iter().filter_map(|it| it.mirrored.as_ref());
    let more = match mirrored
        .filter(|it| it.mirror == *name && it.phase != Phase::Open)
        .count()
    {
        0 => String::new(),
        count => format!(
            ". Topics that were not promoted: {count}. They stay readable and take no records: delete them, or create the mirror again to go on"
        ),
    };
    Ok(done(name, "deleted", &more))
}

/// A promotion that is left half done would keep its fence at the source.
fn refuse_during_order(name: &str, document: &Document) -> Result<(), CommandError> {
    match document.state.order {
        Some(_) => Err(Usage(format!(
            "mirror {name} is in the middle of a promotion, a failover or a reversal. See it with: mirror status {name}"
        ))),
        None => Ok(()),
    }
}

fn done(name: &str, result: &str, more: &str) -> Output<CommandError> {
    let line = format!("mirror {name} is {result}{more}");
    Output::new(json!({"mirror": name, "result": result}), vec![line])
}

/// Whether a topic holds a copy that a new mirror could go on with.
fn has_copies(admin: &mut Admin) -> Result<bool, CommandError> {
    let topics = admin.describe()?.topics;
    let mut mirrored = topics.iter().filter_map(|it| it.mirrored.as_ref());
    Ok(mirrored.any(|it| it.phase != Phase::Open))
}

/// The name of a file that the nodes would take for these addresses.
fn config_name(path: &Path, bootstrap: &[String]) -> Result<String, CommandError> {
    Login::for_servers(path, bootstrap)
        .map_err(|why| Usage(format!("--from-config {}: {why}", path.display())))?;
    let name = path
        .file_name()
        .and_then(|it| it.to_str())
        .filter(|it| Source::is_config_name(it));
    name.map(str::to_owned).ok_or_else(|| {
        Usage("--from-config: give the file a name of ASCII letters, digits, '.', '_' and '-' that does not begin with '.'".into())
    })
}

/// A node that can not be asked says what it lacks in the status.
fn check_config_dir(admin: &mut Admin, file: &str) -> Result<(), CommandError> {
    for node in admin.client.nodes()? {
        let call = calls::describe_configs(&[ConfigResource::Broker(node)], &[CONFIG_DIR.into()]);
        let answers = admin.client.call(Target::Broker(node), &call);
        let mut told = answers.unwrap_or_default().into_values().flatten();
        if told.any(|it| it.own.is_empty() && it.inherited.is_empty()) {
            return Err(Usage(format!(
                "node {} has no {CONFIG_DIR}. On every node put {file} into a directory, name that in this setting, and restart the node",
                node.0
            )));
        }
    }
    Ok(())
}

fn parse_name(text: &str) -> Result<String, String> {
    let name =
        TopicName::new(text).map_err(|error| error.to_string().replace("topic name", "name"))?;
    Ok(name.to_string())
}

fn parse_rules(text: &str) -> Result<Rules, String> {
    serde_json::from_value(json!(text))
        .map_err(|_unknown| "expected all, topics or none".to_owned())
}

fn parse_size(text: &str) -> Result<u64, String> {
    parse_rate(text)
        .map_err(|_of_a_rate| "expected bytes above zero, such as 500M or 5G".to_owned())
}

const CONFIG_DIR: &str = "chronik.mirror.config.dir";
/// How long `create` waits for the nodes to reach the source.
const FIRST_LOOK: Duration = Duration::from_secs(20);
/// And for the creation of each topic.
const FIRST_LOOK_PER_TOPIC: Duration = Duration::from_millis(30);
/// How long a decision waits for partitions that are being compared again.
const COMPARISON: Duration = Duration::from_secs(5);
