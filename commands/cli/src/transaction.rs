//! `transaction list|describe|producers|find-hanging|terminate|abort`.

use chronik_admin::groups::TopicSelection;
use chronik_admin::transactions::{self, AbortTarget, STATES};
use chronik_admin::words::Word;
use chronik_client::{Client, ClientError, ClientResult, parse_period_ms};
use clap::Subcommand;

use crate::output::Output;
use crate::table::Table;
use crate::terminal::{Confirmation, Prompt};

/// What to do with transactions.
#[derive(Debug, Clone, Subcommand)]
pub enum TransactionCommand {
    /// List transactional ids, each with its state and the partitions of its open transaction.
    List {
        /// Only those in this state, repeatable.
        #[arg(long, value_parser = STATES)]
        state: Vec<Word>,
    },
    /// Show one transactional id.
    Describe {
        /// The producer's transactional.id.
        transactional_id: String,
    },
    /// List the idempotent and transactional producers of partitions.
    #[command(alias = "describe-producers")]
    Producers {
        /// Topics, or some of their partitions (orders:0,2).
        #[arg(required = true, value_name = "TOPIC[:PARTITIONS]")]
        topics: Vec<TopicSelection>,
    },
    /// List open transactions that no coordinator will end; exit with 3 if there is one. You need Describe on all transactional ids.
    FindHanging {
        /// Topics, or some of their partitions [default: all].
        #[arg(value_name = "TOPIC[:PARTITIONS]")]
        topics: Vec<TopicSelection>,
        /// Only those whose last record is at least this old.
        #[arg(long, default_value = "15m", value_name = "DURATION", value_parser = parse_period_ms)]
        older_than: i64,
    },
    /// Fence a producer, and let its coordinator abort its open transaction in all partitions.
    Terminate {
        /// The producer's transactional.id.
        #[arg(value_name = "TRANSACTIONAL_ID")]
        id: String,
        #[command(flatten)]
        confirm: Confirmation,
    },
    /// Abort a hanging transaction in one partition.
    Abort {
        #[command(flatten)]
        abort: AbortTarget,
        #[command(flatten)]
        confirm: Confirmation,
    },
}

/// Runs a `transaction` command.
pub(crate) fn run(
    command: &TransactionCommand,
    client: &mut Client,
    prompt: Option<Prompt<'_>>,
) -> ClientResult<Output> {
    match command {
        TransactionCommand::List { state } => {
            Ok(Table::of(&transactions::list(client, &[], state)?).into())
        }
        TransactionCommand::Describe { transactional_id } => {
            Ok(Table::of(&[transactions::describe(client, transactional_id)?]).into())
        }
        TransactionCommand::Producers { topics } => {
            let partitions = TopicSelection::resolve(client, topics)?;
            Ok(Table::of(&transactions::producers(client, &partitions)?).into())
        }
        TransactionCommand::FindHanging { topics, older_than } => {
            let found = transactions::hanging(client, topics, *older_than)?;
            let next = "these transactions hang. End each with: transaction abort --topic TOPIC --partition PARTITION --start-offset OFFSET";
            let failure = found.first().map(|_| ClientError::No(next.to_owned()));
            Ok(Output::from(Table::of(&found)).failing(failure))
        }
        TransactionCommand::Terminate { id, confirm } => {
            // To fence an unknown id would create it.
            let plan = Table::of(&[transactions::describe(client, id)?]).into();
            let warning = "Its producer will fail, and its open transaction will be aborted.";
            let terminate = || transactions::terminate(client, id);
            confirm.run(prompt, plan, warning, terminate)
        }
        TransactionCommand::Abort { abort, confirm } => {
            let plan = Table::of(&[abort.find(client)?]).into();
            let warning = "No read_committed consumer will get its records.";
            confirm.run(prompt, plan, warning, || abort.execute(client))
        }
    }
}
