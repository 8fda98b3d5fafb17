//! `user import`.

use std::collections::BTreeSet;
use std::error::Error;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, IsTerminal, Read};
use std::path::{Path, PathBuf};

use chronik_admin::{AT_ONCE, users};
use chronik_client::{Client, ClientError, ClientResult, plain};
use chronik_mirror::dump::{Dump, MAX_LINE_BYTES, MetadataFile, Users};
use chronik_model::{ErrorCode, IntoBTree};
use clap::Args;

use crate::output::{Output, partly_done, tell};
use crate::segment::SegmentReader;
use crate::table::Table;
use crate::text;

/// Most names in a refusal.
const NAMED_USERS: usize = 10;

/// Arguments of `user import`.
#[derive(Debug, Clone, Args)]
pub struct ImportArgs {
    /// Kafka's directory __cluster_metadata-0, or what kafka-dump-log.sh --cluster-metadata-decoder prints for its files; - is standard input.
    file: PathBuf,
    /// Show what would be done, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Leave the users that are there already as they are, and import the others.
    #[arg(long, conflicts_with = "overwrite")]
    if_not_exists: bool,
    /// Give the users that are there already the passwords and mechanisms that they have in Kafka.
    #[arg(long)]
    overwrite: bool,
}

pub(super) fn run(args: &ImportArgs, client: &mut Client) -> ClientResult<Output> {
    let Users { credentials, doubt } = args.read()?;
    let is_empty = credentials
        .is_empty()
        .then_some("The dump has no users of SCRAM.");
    for note in doubt.into_iter().chain(is_empty) {
        tell(&note);
    }
    users::check_import(client)?;
    let present: BTreeSet<_> = users::list(client)?
        .into_iter()
        .map(|it| it.user)
        .into_btree();
    if !args.overwrite && !args.if_not_exists {
        refuse(
            credentials
                .keys()
                .filter(|it| present.contains(*it))
                .collect(),
        )?;
    }
    let (mut rows, mut failures) = (Vec::new(), Vec::new());
    let is_kept = |user: &String| present.contains(user) && !args.overwrite;
    for some in Vec::from_iter(&credentials).chunks(AT_ONCE) {
        let new = Vec::from_iter(some.iter().copied().filter(|it| !is_kept(it.0)));
        let results = match args.dry_run {
            true => Ok(Vec::from_iter(
                new.iter().map(|it| users::check_keys(it.0, it.1)),
            )),
            false => users::import(client, &new),
        };
        let Ok(results) = results.map_err(|it| failures.push(it)) else {
            break;
        };
        let (mut results, mut general) = (results.into_iter(), None);
        for &(user, keys) in some {
            match (!is_kept(user)).then(|| results.next()).flatten() {
                None => rows.push((user, keys, "exists already")),
                Some(Ok(())) => rows.push((user, keys, args.done(present.contains(user)))),
                Some(Err(error)) if is_of_one_user(&error) => failures.push(error),
                Some(Err(error)) => general = general.or(Some(error)),
            }
        }
        if let Some(error) = general {
            failures.push(error);
            break;
        }
    }
    let table = Table::new(&rows)
        .column("user", |(user, ..)| user)
        .column("mechanisms", |(_, keys, _)| users::mechanisms_of(keys))
        .column("result", |(.., result)| result);
    let last = failures.pop();
    // Each user that stays behind is named.
    failures.iter().for_each(|it| tell(it));
    partly_done(table, last)
}

impl ImportArgs {
    fn read(&self) -> ClientResult<Users> {
        let (name, read) = if self.file.is_dir() {
            (self.file.display().to_string(), read_directory(&self.file))
        } else if self.file.as_os_str() != "-" {
            let file = File::open(&self.file).map_err(Box::from);
            (self.file.display().to_string(), file.and_then(read_dump))
        } else if io::stdin().is_terminal() {
            (
                "standard input".to_owned(),
                Err("it is a terminal. Pipe the dump in, or name its file".into()),
            )
        } else {
            ("standard input".to_owned(), read_dump(io::stdin()))
        };
        read.map_err(|why| ClientError::Usage(format!("cannot import {}: {why}", plain(&name))))
    }

    /// The word for the table.
    const fn done(&self, exists: bool) -> &'static str {
        match (self.dry_run, exists) {
            (true, true) => "would be overwritten",
            (true, false) => "would be imported",
            (false, true) => "overwritten",
            (false, false) => "imported",
        }
    }
}

/// Refuses if there are any of these users, which exist already.
fn refuse(existing: Vec<&String>) -> ClientResult<()> {
    if existing.is_empty() {
        return Ok(());
    }
    let mut names: Vec<_> = existing
        .iter()
        .take(NAMED_USERS)
        .map(|it| plain(it))
        .collect();
    names.extend((existing.len() > NAMED_USERS).then(|| "...".into()));
    Err(ClientError::Usage(format!(
        "nothing was imported, because users exist already: {}. Keep their passwords with --if-not-exists, or replace them with --overwrite",
        names.join(", ")
    )))
}

/// Any other failure would meet the next user too.
fn is_of_one_user(error: &ClientError) -> bool {
    matches!(error, ClientError::Refused { code: None, .. })
        || error.code() == Some(ErrorCode::UnacceptableCredential)
}

/// Reads Kafka's own files. The broker may be running.
fn read_directory(directory: &Path) -> Result<Users, Box<dyn Error>> {
    let mut dump = Dump::default();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if let Some(file) = dump.file(&name) {
            read_batches(&path, file).map_err(|why| format!("{}: {why}", plain(&name)))?;
        }
    }
    Ok(dump.finish()?)
}

fn read_batches(path: &Path, mut file: MetadataFile<'_>) -> Result<(), Box<dyn Error>> {
    let mut reader = SegmentReader::open(path)?;
    while let Some((_, batch)) = reader.next_batch()? {
        file.batch(&batch)?;
    }
    Ok(file.finish()?)
}

/// Reads piece by piece: a week of Kafka's metadata is half a gigabyte of text. Windows' shells save it as UTF-16.
fn read_dump(mut input: impl Read) -> Result<Users, Box<dyn Error>> {
    let mut start = Vec::new();
    input.by_ref().take(2).read_to_end(&mut start)?;
    // A dump begins with ASCII, so it needs no byte order mark.
    let mark: &[u8] = match start[..] {
        [b'\t'..=b'~', 0] => b"\xff\xfe",
        [0, b'\t'..=b'~'] => b"\xfe\xff",
        _ => b"",
    };
    let mut input = BufReader::new(text::unmarked(mark.chain(&start[..]).chain(input))?);
    let (mut dump, mut line) = (Dump::default(), Vec::new());
    let most = MAX_LINE_BYTES as u64;
    while input.by_ref().take(most).read_until(b'\n', &mut line)? > 0 {
        dump.line(&String::from_utf8_lossy(&line))?;
        line.clear();
    }
    Ok(dump.finish()?)
}
