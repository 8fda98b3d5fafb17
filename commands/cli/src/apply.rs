//! `apply` and `export`: topics, users, ACLs, quotas, teams and the settings of groups as YAML files.
//!
//! The files are read into a [`Wanted`], and the cluster into a [`Current`]. A pure function makes a plan of the two.
//! The brokers validate the whole plan, as far as Kafka's protocol allows, before its first change is made. Hundreds of changes share a
//! request.

mod batch;
mod change;
mod current;
mod effects;
mod export;
mod files;
mod mistakes;
mod omissions;
mod plan;
mod settings;
mod strimzi;
mod teams;
#[cfg(test)]
mod tests;
mod wanted;
mod yaml;

use std::path::PathBuf;
use std::time::Duration;

use chronik_admin::configs;
use chronik_admin::guard::Losses;
use chronik_client::{Client, ClientError, ClientResult, described, system};
use clap::{Args, ValueEnum};
use serde::Serialize;

use self::batch::{Batch, batches};
use self::change::{Change, Difference, Passwords};
use self::current::Current;
use self::effects::Effect;
pub(crate) use self::export::{ExportArgs, export};
use self::mistakes::Mistakes;
use self::plan::Plan;
use self::wanted::Wanted;
use crate::output::{Output, first_of, prefixed, tell};
use crate::report::count;
use crate::table::Table;

const PROGRESS_EVERY: Duration = Duration::from_secs(5);

/// Arguments of `apply`.
#[derive(Debug, Clone, Default, Args)]
pub struct ApplyArgs {
    /// Files as `export` writes them, or with Strimzi's KafkaTopic and KafkaUser; directories of them; or - for standard input.
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Change nothing: show the plan with the records that it deletes, and exit with 3 if the cluster differs.
    #[arg(long)]
    dry_run: bool,
    /// Remove the other settings, ACLs, quotas and mechanisms of the topics, groups, principals and clients in the files.
    #[arg(long)]
    prune: bool,
    /// Delete everything of these kinds that the files do not list, except internal topics, and your own user with its permissions. Of groups, only the settings go, and a team leaves its topics.
    #[arg(long, value_enum, value_delimiter = ',', value_name = "KINDS")]
    delete_unlisted: Vec<Kind>,
    /// Allow changes that destroy records, such as a lower retention, more partitions of a compacted topic, or the deletion of a topic.
    #[arg(long, short, visible_alias = "accept-data-loss")]
    yes: bool,
    /// Directory with a password file for each user, named like the user, such as a mounted Secret.
    #[arg(long, value_name = "DIR")]
    passwords: Option<PathBuf>,
    /// Also set the passwords of existing users. Brokers do not tell whether those differ.
    #[arg(long)]
    set_passwords: bool,
    /// Skip the resources whose label strimzi.io/cluster names another cluster.
    #[arg(long, value_name = "NAME")]
    strimzi_cluster: Option<String>,
}

/// A section of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
enum Kind {
    Topics,
    Users,
    Acls,
    Quotas,
    Groups,
    Teams,
}

described! {
    /// The result of `apply`.
    #[derive(Debug, Serialize)]
    pub struct Applied {
        /// What was changed, or in a dry run would be.
        pub changes: Vec<Difference>,
        /// What only the cluster has, and --prune would remove.
        pub kept: Vec<Difference>,
        /// In a dry run, what the changes would do to stored records.
        pub effects: Vec<Effect>,
        /// What was skipped, or needs attention.
        pub notes: Vec<String>,
    }
}

impl Kind {
    const ALL: [Self; 6] = [
        Self::Topics,
        Self::Users,
        Self::Acls,
        Self::Quotas,
        Self::Groups,
        Self::Teams,
    ];

    const fn name(self) -> &'static str {
        match self {
            Self::Topics => "topics",
            Self::Users => "users",
            Self::Acls => "acls",
            Self::Quotas => "quotas",
            Self::Groups => "groups",
            Self::Teams => "teams",
        }
    }
}

/// Runs `apply`.
///
/// # Errors
/// [`ClientError::Usage`] for mistakes in the files, each with its line, and [`ClientError::No`] if records or passwords may be lost
/// without the flag for that. Nothing was changed then. A later failure comes with the changes that were made.
pub(crate) fn run(args: &ApplyArgs, client: &mut Client) -> ClientResult<Output> {
    let mut mistakes = Mistakes::default();
    let checked = checked_plan(args, client, &mut mistakes);
    // A later failure may be the effect of a mistake.
    mistakes.check()?;
    let (current, mut plan, passwords) = checked?;
    let mut missing = Vec::from_iter(plan.missing_flag(args));
    if !args.yes {
        let mut losses = Losses::default();
        each(&plan.changes, "examined", |batch, _| {
            losses.reasons.extend(batch.losses(client)?);
            Ok(())
        })?;
        missing.extend(losses.refusal());
    }
    if !missing.is_empty() && !args.dry_run {
        return Err(ClientError::No(format!(
            "nothing was changed: {}",
            missing.join("; ")
        )));
    }
    plan.notes.extend(missing);
    let drafts = plan.changes.iter().map(|it| it.draft(args.dry_run));
    let warnings = configs::warnings_of_each(client, drafts);
    plan.notes.extend(warnings.concat());
    let (mut effects, mut is_made) = (Vec::new(), vec![args.dry_run; plan.changes.len()]);
    let outcome = match args.dry_run {
        true if plan.changes.is_empty() && plan.kept.is_empty() => Ok(()),
        true => {
            each(&plan.changes, "examined", |batch, _| {
                effects.extend(batch.effects(client));
                Ok(())
            })?;
            let why = "the cluster differs from the files. Nothing was changed";
            Err(ClientError::No(why.to_owned()))
        }
        false => each(&plan.changes, "applied", |batch, places| {
            let results = batch.make(client, &passwords)?;
            (places.iter().zip(&results)).for_each(|(at, it)| is_made[*at] = it.is_ok());
            first_of(results.into_iter().filter_map(Result::err)).map_or(Ok(()), Err)
        }),
    };
    let made = plan.changes.iter().zip(is_made).filter(|it| it.1);
    let applied = Applied {
        effects,
        changes: made.flat_map(|it| it.0.differences(&current)).collect(),
        kept: Vec::from_iter(plan.kept.iter().flat_map(|it| it.differences(&current))),
        notes: plan.notes,
    };
    let made = count(applied.changes.len(), "change");
    let summary = match &outcome {
        Ok(()) if plan.changes.is_empty() => Some("Nothing to change.".to_owned()),
        Ok(()) => Some(format!("Made {made}.")),
        Err(_) if args.dry_run => None,
        Err(_) => Some(format!(
            "Stopped after {made}. Run the command again to make the others."
        )),
    };
    Ok(Output::new(&applied, applied.lines(summary)).failing(outcome.err()))
}

/// The plan for what is right in the files, after the brokers have validated it. It must not be carried out if there are `mistakes`.
fn checked_plan(
    args: &ApplyArgs,
    client: &mut Client,
    mistakes: &mut Mistakes,
) -> ClientResult<(Current, Plan, Passwords)> {
    let documents = files::documents(&args.files, mistakes);
    let wanted = Wanted::of(&documents, args.strimzi_cluster.as_deref(), mistakes)?;
    let mut kinds = wanted.kinds.clone();
    kinds.extend(wanted.kinds.contains(&Kind::Teams).then_some(Kind::Acls));
    let mut current = Current::read(client, &kinds, |it| wanted.topics.contains_key(it))?;
    if kinds.contains(&Kind::Acls) && !kinds.contains(&Kind::Teams) {
        current.read_teams_if_allowed(client)?;
    }
    let mut groups = Vec::from_iter(wanted.groups.keys().cloned());
    if args.delete_unlisted.contains(&Kind::Groups) {
        groups.extend(configs::groups_with_settings(client)?);
    }
    current.read_groups(client, groups)?;
    if !wanted.teams.is_empty() && !wanted.topics.is_empty() {
        current.read_defaults(client)?;
    }
    let mut plan = plan::plan(&wanted, &current, args, mistakes)?;
    let mut passwords = Passwords::new();
    for name in plan.changes.iter().filter_map(Change::needs_password) {
        match files::password(name, &wanted.users[name], args.passwords.as_deref()) {
            // The check of a pull request often runs without secrets.
            Err(missing) if args.dry_run => plan.notes.push(missing.to_string()),
            password => passwords.extend(mistakes.note(password).map(|it| (name.to_owned(), it))),
        }
    }
    each(&plan.changes, "checked", |batch, _| {
        batch.validate(client, &wanted, &current, mistakes)
    })?;
    Ok((current, plan, passwords))
}

/// Works on each batch, with the places of its changes, until one fails. Shows its progress.
fn each(
    changes: &[Change],
    verb: &str,
    mut work: impl FnMut(&Batch<'_>, &[usize]) -> ClientResult<()>,
) -> ClientResult<()> {
    let (mut done, mut next_line) = (0, system::now() + PROGRESS_EVERY);
    for places in batches(changes) {
        if system::now() >= next_line {
            tell(&format_args!("{verb} {done} of {} steps", changes.len()));
            next_line = system::now() + PROGRESS_EVERY;
        }
        work(&Batch::of(places.iter().map(|it| &changes[*it])), &places)?;
        done += places.len();
    }
    Ok(())
}

impl Applied {
    fn lines(&self, summary: Option<String>) -> Vec<String> {
        let mut parts = Vec::new();
        if !self.changes.is_empty() {
            parts.push(Table::of(&self.changes).lines());
        }
        parts.extend(self.effects.iter().map(Effect::paragraph));
        if !self.kept.is_empty() {
            parts.push(
                [
                    vec!["Not done without --prune:".to_owned()],
                    Table::of(&self.kept).lines(),
                ]
                .concat(),
            );
        }
        parts.push([prefixed("note: ", &self.notes), Vec::from_iter(summary)].concat());
        parts.retain(|it| !it.is_empty());
        parts.join(&String::new())
    }
}
