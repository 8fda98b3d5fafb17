//! `table accept` and `upgrade`. Each is a commit, so the writer learns of it from the table.

use chronik_cli::{Output, Prompt};
use chronik_client::{Client, ClientError, ClientResult, described, plain};
use chronik_table::{Change, Doubt, Offsets, Table, TableError};
use chronik_table_client::Source;
use serde::Serialize;

use crate::args::ChangeArgs;
use crate::manage::missing;

/// A commit fails if the writer has made one since the table was read.
const MAX_ATTEMPTS: usize = 20;

described! {
    /// What `table accept` and `table upgrade` find.
    #[derive(Debug, Serialize)]
    pub struct Changes {
        /// Why the next record would make the table wrong, and each change that nobody had accepted.
        pub changes: Vec<String>,
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Edit {
    Accept,
    Upgrade,
}

pub(crate) fn accept(
    args: &ChangeArgs,
    client: &mut Client,
    prompt: Option<Prompt<'_>>,
) -> ClientResult<Output> {
    let warning = "The status and doctor no longer tell of this.";
    alter(args, client, prompt, warning, Edit::Accept)
}

pub(crate) fn upgrade(
    args: &ChangeArgs,
    client: &mut Client,
    prompt: Option<Prompt<'_>>,
) -> ClientResult<Output> {
    let warning = "With its next record, each column gets the name of its field. One that gets another type keeps its values so far in NAME_old.";
    alter(args, client, prompt, warning, Edit::Upgrade)
}

fn alter(
    args: &ChangeArgs,
    client: &mut Client,
    prompt: Option<Prompt<'_>>,
    warning: &str,
    edit: Edit,
) -> ClientResult<Output> {
    let (warehouse, topic) = (args.table.warehouse(client)?, args.table.topic.as_str());
    let failed = |why: TableError| ClientError::cannot(format!("change the table of {topic}"), why);
    let catalog = warehouse.catalog(topic);
    let open = || {
        let table = Table::open(&warehouse, &*catalog).map_err(failed)?;
        let table = table.ok_or_else(|| missing(&warehouse, topic))?;
        table.progress().check_name(topic).map_err(failed)?;
        ClientResult::Ok(table)
    };
    let found = findings(&open()?, edit);
    let (mut plan, mut ends) = (Vec::new(), Offsets::new());
    if let Some(doubt) = &found.0 {
        let ((_, result), offset, partition) =
            (doubt.cause.advice(), doubt.offset, doubt.partition);
        plan.push(format!(
            "The table of {topic} has stopped before offset {offset} of partition {partition}. If it goes on, {result}."
        ));
        let source = Source::open(client, &args.table.topic);
        ends = source.and_then(|mut it| it.ends()).map_err(failed)?;
    }
    let reasons = found.0.iter().flat_map(|it| &it.reasons);
    let changes = Vec::from_iter(reasons.chain(&found.1).cloned());
    plan.push(format!(
        "Changes of the table of {topic}: {}",
        changes.len()
    ));
    plan.extend(changes.iter().map(|it| format!("  {}", plain(it))));
    let commit = || {
        let mut table = open()?;
        if findings(&table, edit) != found {
            let why = "it has changed meanwhile, so run the command again";
            return Err(failed(TableError::Outdated(why)));
        }
        let (mut shredder, mut progress) =
            (table.shredder().map_err(failed)?, table.progress().clone());
        match edit {
            Edit::Accept => shredder.accept_changes(),
            Edit::Upgrade => shredder.upgrade(),
        }
        progress.accept(ends.clone());
        Ok(table.commit(&Change {
            shredder: Some(&shredder),
            progress: found.0.as_ref().map(|_| &progress),
            ..Change::default()
        }))
    };
    let plan = Output::new(Changes { changes }, plan);
    args.confirmation.run(prompt, plan, warning, || {
        for _ in 1..MAX_ATTEMPTS {
            match commit()? {
                Err(TableError::Outdated(_)) => {}
                outcome => return outcome.map_err(failed),
            }
        }
        commit()?.map_err(failed)
    })
}

/// The doubt that `edit` ends, and the changes. A commit with offsets would end a rollback too, so that comes first.
fn findings(table: &Table<'_>, edit: Edit) -> (Option<Doubt>, Vec<String>) {
    let ends_doubt = edit == Edit::Accept && table.rollback().is_none();
    let doubt = table.progress().doubt.clone();
    (doubt.filter(|_| ends_doubt), table.changes())
}
