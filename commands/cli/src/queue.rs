//! `queue create`, and `group cancel|run-now`.

use std::ops::RangeInclusive;

use chronik_admin::groups::{ChangedJobs, JobAction, JobChange, Jobs};
use chronik_admin::queues::NewQueue;
use chronik_client::{Client, ClientError, ClientResult, parse_partition, parse_topic};
use chronik_model::{PartitionIndex, TopicName};
use clap::{ArgGroup, Args, Subcommand};

use crate::args::parse_non_empty;
use crate::group::DRY_RUN;
use crate::output::{Output, partly_done, warn};
use crate::table::Table;

/// What to do with queues.
#[derive(Debug, Clone, Subcommand)]
pub enum QueueCommand {
    /// Create a topic and a share group with delays, order by key, back-off and dead letters. What exists already is kept.
    Create(NewQueue),
}

/// Arguments of `group cancel` and `group run-now`.
#[derive(Debug, Clone, Args)]
#[command(group = ArgGroup::new("which").required(true))]
pub struct JobArgs {
    /// The share group.
    #[arg(value_parser = parse_non_empty)]
    pub group: String,
    /// Topic of the records.
    #[arg(long, value_parser = parse_topic)]
    pub topic: TopicName,
    /// The unfinished, waiting and given-up records with this key.
    #[arg(short, long, group = "which")]
    pub key: Option<String>,
    /// Their partition.
    #[arg(long, value_parser = parse_partition)]
    pub partition: Option<PartitionIndex>,
    /// One offset, or the first and the last (3-5).
    #[arg(long, group = "which", requires = "partition", value_name = "FIRST[-LAST]", value_parser = Jobs::parse_offsets)]
    pub offsets: Option<RangeInclusive<i64>>,
    /// Do it.
    #[arg(long)]
    pub execute: bool,
}

/// Runs a `queue` command.
pub(crate) fn run(command: &QueueCommand, client: &mut Client) -> ClientResult<Output> {
    let QueueCommand::Create(queue) = command;
    let mut done = Vec::new();
    let failure = queue.create(client, &mut done).err();
    if failure.is_none() {
        let warnings = queue.new.warnings(client, &queue.topic);
        warnings.iter().for_each(|it| warn(it));
    }
    partly_done(Table::of(&done), failure)
}

impl JobArgs {
    pub(crate) fn run(&self, action: JobAction, client: &mut Client) -> ClientResult<Output> {
        let key = self.key.clone().map(String::into_bytes);
        let change = JobChange {
            group: self.group.clone(),
            topic: self.topic.clone(),
            jobs: Jobs::of(key, self.partition, self.offsets.clone())?,
            action,
            execute: self.execute,
        };
        client.save_round_trips();
        let (rows, failure) = change.run_partly(client)?;
        if failure.is_some() {
            return partly_done(Table::of(&rows), failure);
        }
        if rows.is_empty() {
            warn("the group has no such record that is unfinished or waiting");
        }
        let is_left = |it: &ChangedJobs| it.result == ChangedJobs::RUNNING;
        let failure = (action == JobAction::Cancel && rows.iter().any(is_left))
            .then(|| ClientError::No("a job that is running can not be cancelled".to_owned()));
        let output = Output::from(Table::of(&rows)).note_if(!self.execute, DRY_RUN);
        Ok(output.failing(failure))
    }
}
