//! `table status` and `flush`: what the nodes say of the tables that they write.

use chronik_admin::tables::EnabledTable;
use chronik_cli::report::size;
use chronik_cli::{Output, Table};
use chronik_client::{Client, ClientError, ClientResult, IfMissing, described, plain};
use chronik_model::TopicName;
use chronik_status::{TableStatus, span};
use serde::Serialize;

described! {
    /// One table.
    #[derive(Debug, Serialize)]
    pub struct TableRow {
        /// The topic that it is made of.
        pub topic: String,
        /// starting, writing, waiting or stopped.
        pub state: &'static str,
        /// The node that writes it.
        pub node: Option<i32>,
        /// Its folder.
        pub location: String,
        /// For each of the first 64 partitions, the first offset that the table lacks.
        pub offsets: Vec<i64>,
        /// Stable offsets that the table lacks.
        pub lag_offsets: u64,
        /// No record has waited longer for its row.
        pub lag_ms: u64,
        /// Without deleted ones.
        pub rows: u64,
        /// Data files and delete files.
        pub files: u64,
        /// Their size.
        pub bytes: u64,
        /// Records that became rows with an error.
        pub rejected_records: u64,
        /// Offsets that the topic deleted before the writer had read them.
        pub missed_offsets: u64,
        /// How often a key of an upsert table was met in another partition than before.
        pub moved_keys: u64,
        /// Offsets from an open transaction on, which the writer can not read yet.
        pub unstable_offsets: u64,
        /// Why new files do not have the partition spec that was asked for.
        pub ignored_spec: Option<String>,
        /// The first changes that can make a query wrong, such as a renamed column, until `table accept`.
        pub changes: Vec<String>,
        /// How many there are in all.
        pub change_count: u64,
        /// Why the writer waits or is stopped.
        pub reason: Option<String>,
        /// What to do about that.
        pub advice: Option<String>,
    }
}

described! {
    /// The result of `table flush`.
    #[derive(Debug, Serialize)]
    pub struct Flushed {
        /// The topic whose table has all its records.
        pub topic: String,
    }
}

pub(crate) fn run(topic: Option<&TopicName>, client: &mut Client) -> ClientResult<Output> {
    let no_status = || {
        ClientError::cannot("show tables", "these brokers write none")
            .advising(". Write one with: table run")
    };
    let (status, mut rows, mut notes) = (
        client.status()?.ok_or_else(no_status)?,
        Vec::new(),
        Vec::new(),
    );
    for node in &status.nodes {
        match &node.report {
            Some(report) => {
                for table in &report.tables {
                    match table.trouble.as_ref().filter(|_| table.is_unshared) {
                        Some(it) => {
                            notes.extend([format!("\nWarning: {}.", it.reason), it.advice.clone()])
                        }
                        None => {
                            rows.push(TableRow::new(table.clone(), Some(node.id), report.at_ms))
                        }
                    }
                }
            }
            None => notes.push(format!(
                "Node {} does not answer, so tables may be missing here.",
                node.id
            )),
        }
    }
    rows.retain(|row| topic.is_none_or(|it| it.as_str() == row.topic));
    rows.sort_by(|a, b| a.topic.cmp(&b.topic));
    if let Some(topic) = topic.filter(|_| rows.is_empty()) {
        let advice =
            format!(". Switch it on with: config set --topic {topic} chronik.table.enable=true");
        return Err(ClientError::cannot(
            format!("show the table of {topic}"),
            "no node that answers writes it",
        )
        .advising(advice));
    }
    let stopped = rows.iter().filter(|it| it.state == "stopped").count();
    let failure =
        (stopped > 0).then(|| ClientError::No(format!("tables that are stopped: {stopped}")));
    Ok(Output::new(&rows, [lines(&rows, topic.is_some()), notes].concat()).failing(failure))
}

pub(crate) fn flush(topic: &TopicName, client: &mut Client) -> ClientResult<Output> {
    client.topic(topic, IfMissing::Fail)?;
    let Some(table) = EnabledTable::all_of(client, std::slice::from_ref(topic))?.pop() else {
        let advice =
            format!(". Switch it on with: config set --topic {topic} chronik.table.enable=true");
        let what = format!("flush the table of {topic}");
        return Err(ClientError::cannot(what, "it is not enabled").advising(advice));
    };
    table.flush(client)?;
    let line = format!("The table of {topic} has all committed records so far.");
    Ok(Output::new(
        Flushed {
            topic: topic.to_string(),
        },
        vec![line],
    ))
}

pub(crate) fn lines(rows: &[TableRow], in_detail: bool) -> Vec<String> {
    let table = Table::new(rows)
        .fields(&["topic", "state", "node"])
        .column("lag", |it| it.lag_offsets)
        .column("behind", |it| span(it.lag_ms))
        .fields(&["rows", "files"])
        .column("size", |it| size(it.bytes))
        .column("rejected", |it| it.rejected_records)
        .column("missed", |it| it.missed_offsets);
    let mut lines = table.lines();
    for row in rows {
        if in_detail && !row.location.is_empty() {
            let offsets = Vec::from_iter(
                row.offsets
                    .iter()
                    .enumerate()
                    .map(|(index, it)| format!("[{index}] {it}")),
            );
            lines.push(format!("\nLocation: {}", row.location));
            lines.push(format!("Next offsets: {}", offsets.join(", ")));
        }
        if row.unstable_offsets > 0 {
            lines.push(format!(
                "\nThe table of {} waits for an open transaction, which hides {} offsets.",
                plain(&row.topic),
                row.unstable_offsets
            ));
        }
        if let Some(why) = &row.ignored_spec {
            let (topic, why) = (plain(&row.topic), plain(why));
            lines.push(format!(
                "\nThe table of {topic} is not partitioned as asked: {why}."
            ));
        }
        lines.extend(row.change_lines());
        if let Some((reason, advice)) = row.reason.as_ref().zip(row.advice.as_ref()) {
            let (topic, state) = (&row.topic, &row.state);
            lines.push(format!("\nThe table of {topic} is {state}: {reason}."));
            lines.push(advice.clone());
        }
    }
    lines
}

impl TableRow {
    pub(crate) fn new(status: TableStatus, node: Option<i32>, now_ms: i64) -> Self {
        let (state, lag_ms) = (status.state(), status.lag_ms(now_ms));
        let (reason, advice) = status.trouble.map(|it| (it.reason, it.advice)).unzip();
        Self {
            topic: status.topic,
            state,
            node,
            location: status.location,
            offsets: status.offsets,
            lag_offsets: status.lag_offsets,
            lag_ms,
            rows: status.rows,
            files: status.files,
            bytes: status.bytes,
            rejected_records: status.rejected_records,
            missed_offsets: status.missed_offsets,
            moved_keys: status.moved_keys,
            unstable_offsets: status.unstable_offsets,
            ignored_spec: status.ignored_spec,
            changes: status.changes,
            change_count: status.change_count,
            reason,
            advice,
        }
    }

    fn change_lines(&self) -> Vec<String> {
        if self.changes.is_empty() {
            return Vec::new();
        }
        let topic = plain(&self.topic);
        let mut lines = vec![format!("\nQueries of the table of {topic} may be wrong:")];
        lines.extend(self.changes.iter().map(|it| format!("  {}", plain(it))));
        let others = self.change_count.saturating_sub(self.changes.len() as u64);
        lines.extend((others > 0).then(|| format!("  and {others} more")));
        lines.push(format!(
            "Check them, and then run `chronik table accept {topic}`."
        ));
        lines
    }
}
