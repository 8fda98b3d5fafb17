//! `sql`: exports the topics that a query names, and has DuckDB answer it from those files.

use std::collections::BTreeSet;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use chronik_cli::{GlobalArgs, OutputFormat, tell};
use chronik_client::{Client, ClientError, ClientResult, Topic};
use chronik_model::{IntoBTree, TopicName};
use signal_hook::consts::{SIGINT, SIGTERM};

use crate::args::SqlArgs;
use crate::export::{Export, REPLACED};

const DUCKDB: &str = "duckdb";
/// The words that a table follows.
const BEFORE_TABLES: [&str; 8] = [
    "describe",
    "from",
    "join",
    "pivot",
    "show",
    "summarize",
    "table",
    "unpivot",
];
/// After these, a comma no longer stands before a table.
const AFTER_TABLES: [&str; 6] = [";", "group", "order", "select", "where", "window"];

pub(crate) fn run(args: &SqlArgs, client: &mut Client, globals: &GlobalArgs) -> ClientResult<()> {
    let cannot_run = |why| {
        ClientError::cannot("run duckdb", why)
            .advising(". Install DuckDB's command line, for example with: pip install duckdb-cli")
    };
    // An export can take long, so this is found out first.
    Command::new(DUCKDB)
        .arg("-version")
        .output()
        .map_err(cannot_run)?;
    let all = client.all_topics()?;
    let topics: BTreeSet<_> = table_names(&args.query)
        .into_iter()
        .filter_map(|it| topic_named(&all, it))
        .into_btree();
    if topics.is_empty() {
        return Err(ClientError::Usage(
            "the query names no topic of the cluster. Write a name with . or - in double quotes, and see what is there with: topic list".to_owned(),
        ));
    }

    // A signal must not end the process before the files are deleted.
    let is_interrupted = Arc::new(AtomicBool::new(false));
    let caught = [SIGINT, SIGTERM]
        .into_iter()
        .try_for_each(|it| signal_hook::flag::register(it, Arc::clone(&is_interrupted)).map(drop));
    let private = std::os::unix::fs::PermissionsExt::from_mode(0o700);
    let folder = caught.and_then(|()| {
        tempfile::Builder::new()
            .prefix("chronik-sql-")
            .permissions(private)
            .tempdir()
    });
    let folder = folder.map_err(|why| ClientError::cannot("make a temporary directory", why))?;

    let export = Export {
        selection: &args.selection,
        globals,
        is_interrupted: &is_interrupted,
        follows_mode: true,
    };
    let (mut views, mut covered) = (String::new(), Vec::new());
    for topic in topics {
        let to = format!("{}/{topic}", folder.path().display());
        let exported = export.write(client, topic, &to)?;
        covered.extend(exported.lines());
        let rows = rows_in(&to, exported.files.iter().any(|it| it == REPLACED));
        views += &format!("CREATE VIEW \"{topic}\" AS {rows};");
    }
    let mut duckdb = Command::new(DUCKDB);
    duckdb.args((globals.output == OutputFormat::Json).then_some("-json"));
    duckdb
        .args(["-bail", "-cmd", &views, "-c", &args.query])
        .stdin(Stdio::null());
    let status = duckdb.status().map_err(cannot_run)?;
    covered.iter().for_each(|it| tell(it));
    match status.success() {
        true => Ok(()),
        false => Err(ClientError::cannot(
            "answer the query",
            format!("duckdb has ended with {status}"),
        )),
    }
}

/// The query for the rows of an export. No table has a column `_file`.
fn rows_in(folder: &str, has_replaced: bool) -> String {
    let folder = folder.replace('\'', "''");
    let files = format!("'{folder}/*.parquet', union_by_name = true");
    if !has_replaced {
        return format!("FROM read_parquet({files})");
    }
    format!(
        "SELECT * EXCLUDE (_file, file_row_number) FROM read_parquet({files}, filename = '_file', file_row_number = true) r \
         ANTI JOIN read_parquet('{folder}/{REPLACED}') d ON parse_filename(r._file) = d.file_path AND r.file_row_number = d.pos"
    )
}

/// SQL ignores case, and Kafka does not.
fn topic_named<'a>(all: &'a [Topic], name: &str) -> Option<&'a TopicName> {
    let alike = all
        .iter()
        .map(|it| &it.name)
        .filter(|it| it.as_str().eq_ignore_ascii_case(name));
    alike.max_by_key(|it| it.as_str() == name)
}

/// The words that stand where a table may. One too many costs an export, and DuckDB tells of one too few.
fn table_names(query: &str) -> Vec<&str> {
    let is_among =
        |words: &[&str], token: &str| words.iter().any(|it| it.eq_ignore_ascii_case(token));
    let (mut names, mut outer, mut lists_tables, mut is_table) =
        (Vec::new(), Vec::new(), false, false);
    for token in tokens(query) {
        names.extend(is_table.then(|| token.trim_matches('"')));
        match token {
            "(" => outer.push(std::mem::take(&mut lists_tables)),
            ")" => lists_tables = outer.pop().unwrap_or_default(),
            _ if is_among(&BEFORE_TABLES, token) => lists_tables = true,
            _ => lists_tables &= !is_among(&AFTER_TABLES, token),
        }
        is_table = is_among(&BEFORE_TABLES, token)
            || (token == "," && lists_tables)
            || (token == "(" && is_table);
    }
    names
}

/// Words, quoted names, strings and single signs, without comments.
fn tokens(mut rest: &str) -> impl Iterator<Item = &str> {
    const ENCLOSED: [(&str, &str); 4] = [("'", "'"), ("\"", "\""), ("--", "\n"), ("/*", "*/")];
    let is_of_word = |it: char| it.is_alphanumeric() || it == '_';
    let next = move || {
        rest = rest.trim_start();
        let first = rest.chars().next()?;
        let length = match ENCLOSED.iter().find(|it| rest.starts_with(it.0)) {
            Some((open, close)) => rest[open.len()..]
                .find(close)
                .map(|at| open.len() + at + close.len()),
            None if is_of_word(first) => rest.find(|it| !is_of_word(it)),
            None => Some(first.len_utf8()),
        };
        let token;
        (token, rest) = rest.split_at(length.unwrap_or(rest.len()));
        Some(token)
    };
    std::iter::from_fn(next).filter(|it| !it.starts_with("--") && !it.starts_with("/*"))
}
