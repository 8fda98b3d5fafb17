//! `table status`: what the nodes say of the tables that they write.

use chronik_cli::report::size;
use chronik_cli::{Output, Table};
use chronik_client::{Client, ClientError, ClientResult, described, plain};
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
        /// Why the writer waits or is stopped.
        pub reason: Option<String>,
        /// What to do about that.
        pub advice: Option<String>,
    }
}

pub(crate) fn run(topic: Option<&TopicName>, client: &mut Client) -> ClientResult<Output> {
    let no_status = || {
        ClientError::cannot("show tables", "these brokers write none")
            .advising(". Write one with: table run")
    };
    let (status, mut rows, mut silent) = (
        client.status()?.ok_or_else(no_status)?,
        Vec::new(),
        Vec::new(),
    );
    for node in &status.nodes {
        match &node.report {
            Some(report) => rows.extend(
                report
                    .tables
                    .iter()
                    .map(|it| TableRow::new(it.clone(), Some(node.id), report.at_ms)),
            ),
            None => silent.push(format!(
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
    Ok(Output::new(&rows, [lines(&rows, topic.is_some()), silent].concat()).failing(failure))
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
            lines.push(format!(
                "\nLocation: {}\nNext offsets: {}",
                plain(&row.location),
                offsets.join(", ")
            ));
        }
        if let Some((reason, advice)) = row.reason.as_ref().zip(row.advice.as_ref()) {
            lines.push(format!(
                "\nThe table of {} is {}: {}.\n{}",
                plain(&row.topic),
                row.state,
                plain(reason),
                plain(advice)
            ));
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
            reason,
            advice,
        }
    }
}
