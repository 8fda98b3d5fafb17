//! `search`: prints the records that match a query, and says for which offsets that is all.

use std::io::{self, Write};
use std::ops::{Range, RangeInclusive};
use std::time::{Duration, Instant};

use chronik_client::{Client, ClientError, ClientResult, now_ms, parse_when, plain};
use chronik_model::words::count;
use chronik_model::{Offset, calendar};
use chronik_registry_client::{Decode, Registry};
use chronik_search::{
    Covered, Cursor, Hints, Operator, Order, Query, QueryError, Step, Syntax, Topic, Walk, select,
};
use chronik_search_client::{ClusterLogs, Route};
use clap::Args;
use serde_json::json;

use crate::args::{GlobalArgs, OutputFormat, RecordFormat};
use crate::output::{warn, write_json};
use crate::record_format::write_record;
use crate::schema::RegistryArgs;

/// How often a long search says how far it is.
const PROGRESS_EVERY: Duration = Duration::from_secs(2);
/// Most partitions that the summary names one by one. `-o json` has all.
const NAMED_PARTITIONS: usize = 12;

/// Arguments of `search`.
#[derive(Debug, Clone, Args)]
pub struct SearchArgs {
    /// Topics to search, with commas between them; * stands for any characters.
    #[arg(required_unless_present = "next")]
    pub topics: Option<String>,
    /// Words that must all be there, "a phrase", field:value, field:>10, _key:KEY, word*, with AND, OR and NOT; '*' finds all.
    #[arg(required_unless_present = "next")]
    pub query: Vec<String>,
    /// Only records from this time on: 2h, 7d, 2026-03-01, 2026-03-01T12:30+02:00.
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = parse_when)]
    pub since: Option<RangeInclusive<i64>>,
    /// Only records up to this time.
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = parse_when)]
    pub until: Option<RangeInclusive<i64>>,
    /// Begin with the oldest record.
    #[arg(long)]
    pub oldest_first: bool,
    /// End after this many records.
    #[arg(short = 'n', long, value_parser = clap::value_parser!(u64).range(1..))]
    pub count: Option<u64>,
    /// Go on with a search that has printed this token.
    #[arg(long, value_name = "TOKEN", conflicts_with_all = ["topics", "query", "since", "until", "oldest_first"])]
    pub next: Option<String>,
    /// Print the token for --next also when --count has ended the search.
    #[arg(long)]
    pub print_token: bool,
    /// Fail if an open transaction, or a record that is binary, no JSON or not decoded, may hide a hit.
    #[arg(long)]
    pub strict: bool,
    /// How a record is printed; `-o json` implies `json`, and adds a last line about what was searched.
    #[arg(short, long, value_enum, default_value_t)]
    pub format: RecordFormat,
    /// Search and print keys and values that name a schema as JSON [default: auto; `-f value` prints the bytes].
    #[arg(long, value_enum, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "WHEN")]
    pub decode: Option<Decode>,
    /// Where the schemas are.
    #[command(flatten)]
    pub registry: RegistryArgs,
}

/// Runs `search`. It fails if it ends before its count and is not complete.
pub(crate) fn run(
    args: &SearchArgs,
    client: &mut Client,
    globals: &GlobalArgs,
    out: &mut dyn Write,
) -> ClientResult<()> {
    let began = Instant::now();
    let query = args.query().map_err(usage)?;
    let (registry, decode) = args.decoding(globals)?;
    let mut logs = ClusterLogs::new(client, Route::Leader)
        .for_command(args.count.is_none())
        .decoding(registry, decode);
    let cursor = args.cursor(query, logs.learn_topics()?)?;
    let mut walk = Walk::open(cursor, &mut logs).map_err(usage)?;
    let format = match globals.output {
        OutputFormat::Json => RecordFormat::Json,
        OutputFormat::Table => args.format,
    };
    let (mut printed, mut next_progress) = (0, PROGRESS_EVERY);
    while args.count != Some(printed) {
        match walk.step(&mut logs) {
            Step::Hit(hit) => {
                let decoded = match (format, args.decode) {
                    (RecordFormat::Value, None) => Vec::new(),
                    _ => walk.decoded(&hit, &mut logs, usize::MAX),
                };
                write_record(
                    &hit.topic,
                    hit.partition,
                    &hit.record.view(),
                    &decoded,
                    format,
                    out,
                )?;
                printed += 1;
            }
            Step::Read => {
                out.flush()?;
                let elapsed = began.elapsed();
                if walk.has_moved() && globals.timeout.is_some_and(|limit| elapsed >= limit) {
                    walk.stop_reading();
                } else if elapsed >= next_progress {
                    next_progress = elapsed + PROGRESS_EVERY;
                    tell(&progress(&walk));
                }
            }
            Step::Ended => break,
        }
    }
    if globals.output == OutputFormat::Json {
        write_json(out, json!({ "search": walk.coverage_json() }))?;
    } else {
        out.flush()?;
        tell(&summary(&walk, printed, args));
    }
    verdict(&walk, args.count == Some(printed), args.strict)
}

impl SearchArgs {
    /// A registry that only the client properties name, and name badly, does not keep anybody from searching.
    fn decoding(&self, globals: &GlobalArgs) -> ClientResult<(Registry, Decode)> {
        let raw = (Registry::default(), Decode::False);
        if self.decode == Some(Decode::False) {
            return Ok(raw);
        }
        match self.registry.open(globals) {
            Ok(registry) => Ok((registry, self.decode.unwrap_or(Decode::Auto))),
            Err(error) if self.decode.is_some() || self.registry.registry.is_some() => Err(error),
            Err(error) => {
                warn(&format!("records are not decoded: {error}"));
                Ok(raw)
            }
        }
    }

    /// `None` for a search that goes on.
    fn query(&self) -> Result<Option<(Query, Hints)>, QueryError> {
        if self.next.is_some() {
            return Ok(None);
        }
        let syntax = Syntax {
            operator: Operator::And,
            fields: &["*"],
            now_ms: now_ms(),
        };
        let first = self.since.as_ref().map_or(i64::MIN, |it| *it.start());
        let last = self.until.as_ref().map_or(i64::MAX, |it| *it.end());
        let (words, hints) = syntax.parse(&self.query.join(" "))?;
        let query = Query::All(vec![Query::during(first..=last), words]);
        Ok(Some((query, hints)))
    }

    fn cursor(&self, query: Option<(Query, Hints)>, all: Vec<Topic>) -> ClientResult<Cursor> {
        let (Some((query, hints)), Some(list)) = (query, &self.topics) else {
            let token = self
                .next
                .as_deref()
                .expect("clap asks for a query or a token");
            return Cursor::from_token(token, &all).map_err(usage);
        };
        let missing = |name: &str| {
            ClientError::cannot(format!("search {}", plain(name)), "there is no such topic")
                .advising(". See what is there with: topic list")
        };
        let topics = select(all, list, false).map_err(|name| missing(&name))?;
        if topics.is_empty() {
            return Err(missing(list));
        }
        query.check_partitions(&topics).map_err(usage)?;
        let order = match self.oldest_first {
            true => Order::OldestFirst,
            false => Order::NewestFirst,
        };
        Ok(Cursor::new(query, order, &topics).with_hints(hints))
    }
}

fn progress(walk: &Walk) -> String {
    let partitions = walk.coverage().partitions;
    let offsets = |of: fn(&Covered) -> &Option<Range<Offset>>| {
        let ranges = partitions.iter().filter_map(|it| of(it).as_ref());
        ranges
            .map(|it| i128::from(it.end.since(it.start)))
            .sum::<i128>()
    };
    let percent = 100 * offsets(|it| &it.searched) / offsets(|it| &it.log).max(1);
    let (megabytes, found) = (walk.read_bytes() / 1_000_000, walk.found());
    format!("searched {percent} %, {megabytes} MB read, {found} found")
}

fn summary(walk: &Walk, printed: u64, args: &SearchArgs) -> String {
    let partitions = walk.coverage().partitions;
    let open: Vec<_> = partitions.iter().filter(|it| !it.is_complete()).collect();
    let (done, all) = (partitions.len() - open.len(), partitions.len());
    let (records, all) = (count(printed, "record"), count(all, "partition"));
    let notes = walk.notes();
    let verdict = match (open.is_empty(), notes.is_empty()) {
        (true, true) => "Complete",
        (true, false) => "Complete, with exceptions",
        (false, _) => "Not complete",
    };
    let since = args.since.as_ref().filter(|_| open.is_empty());
    let since = since.map(|it| format!(", back to {}", calendar::format(*it.start())));
    let since = since.unwrap_or_default();
    let mut lines = vec![format!("{records}. {verdict}: {done} of {all}{since}")];
    lines.extend(open.iter().take(NAMED_PARTITIONS).map(|it| {
        let (topic, index) = (&it.topic, it.partition.0);
        match it.searched.as_ref().zip(it.log.as_ref()) {
            Some((searched, log)) => format!(
                "  {topic} [{index}] searched {}..{} of {}..{}",
                searched.start, searched.end, log.start, log.end
            ),
            None => format!("  {topic} [{index}] not searched"),
        }
    }));
    if open.len() > NAMED_PARTITIONS {
        lines.push(format!("  and {} more", open.len() - NAMED_PARTITIONS));
    }
    lines.extend(notes.iter().map(|it| format!("  {it}")));
    lines.extend(walk.hints().iter().map(|it| format!("Hint: {}", plain(it))));
    // A token is long. It is worth its place where the search was cut short, and can not be repeated cheaply.
    let wants_token = args.print_token || args.next.is_some() || args.count != Some(printed);
    lines.extend((!open.is_empty()).then(|| match wants_token {
        true if args.decode.is_some() || args.registry.registry.is_some() => format!(
            "Go on with the same --decode and --registry, and: search --next {}",
            walk.cursor().token()
        ),
        true => format!("Go on with: search --next {}", walk.cursor().token()),
        false => "For more, raise -n, or add --print-token to go on page by page".to_owned(),
    }));
    lines.join("\n")
}

fn verdict(walk: &Walk, has_count: bool, is_strict: bool) -> ClientResult<()> {
    let coverage = walk.coverage();
    let (what, why) = match coverage.failures().next() {
        Some((covered, failure)) => (format!("search {}", covered.name()), failure.to_owned()),
        None if !has_count && !coverage.is_complete() => {
            ("search all".to_owned(), "--timeout has passed".to_owned())
        }
        None if is_strict && !walk.notes().is_empty() => {
            ("search all".to_owned(), walk.notes().join(" "))
        }
        None => return Ok(()),
    };
    Err(ClientError::cannot(what, why))
}

/// Standard output is for the records alone. Nobody may be reading this.
fn tell(text: &str) {
    drop(writeln!(io::stderr(), "{text}"));
}

fn usage(error: QueryError) -> ClientError {
    ClientError::Usage(plain(&error.0).into_owned())
}
