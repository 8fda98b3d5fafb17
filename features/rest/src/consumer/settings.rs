//! What the request that creates an instance says about it.

use std::time::Duration;

use chronik_client::{EARLIEST, Isolation, LATEST};

use crate::format::Format;
use crate::raw::{self, Field, Fields};
use crate::read::{USUAL_WAIT, isolation};
use crate::refusal::{Done, RETRIABLE, Refusal, WRONG_SETTING};

/// An instance without requests ends after this time, or after a shorter one that it asks for.
const LONGEST_IDLE: Duration = Duration::from_secs(300);
/// Of the name of a group or an instance.
const MAX_NAME_BYTES: usize = 1 << 10;

#[derive(Debug)]
pub(super) struct Settings {
    pub(super) name: String,
    pub(super) format: Format,
    /// Where a partition begins that has no committed offset, as ListOffsets names it. `None` makes that an error.
    pub(super) reset: Option<i64>,
    pub(super) commits_itself: bool,
    pub(super) isolation: Isolation,
    pub(super) min_bytes: i32,
    /// Of a read without `timeout`.
    pub(super) wait: Duration,
    pub(super) idle: Duration,
}

impl Settings {
    pub(super) fn of(group: &str, body: Fields<'_>) -> Done<Self> {
        let read = Self::read(body).map_err(|it| Refusal::new(WRONG_SETTING, it.message))?;
        let is_fit = |name: &str| (1..=MAX_NAME_BYTES).contains(&name.len());
        if !is_fit(group) || !is_fit(&read.name) {
            let why = format!("a group and an instance need names of 1 to {MAX_NAME_BYTES} bytes");
            return Err(Refusal::new(WRONG_SETTING, why));
        }
        Ok(read)
    }

    fn read(body: Fields<'_>) -> Done<Self> {
        let [
            id,
            name,
            format,
            reset,
            commits,
            level,
            min_bytes,
            wait,
            idle,
            min_bytes_alias,
            wait_alias,
        ] = body.exactly([
            "id",
            "name",
            "format",
            "auto.offset.reset",
            "auto.commit.enable",
            "isolation.level",
            "fetch.min.bytes",
            "consumer.request.timeout.ms",
            "consumer.instance.timeout.ms",
            "responseMinBytes",
            "requestWaitMs",
        ])?;
        let [min_bytes, wait] = [(min_bytes, min_bytes_alias), (wait, wait_alias)]
            .map(|(field, alias)| field.value.map_or(alias, |_| field));
        let word = |field: Field<'_>, usual: &str| {
            (field.value.map(raw::word)).map_or_else(|| usual.to_owned(), |it| it.to_lowercase())
        };
        let time = |field: Field<'_>, usual| {
            let ms = field.long()?.map(i64::cast_unsigned);
            Ok::<_, Refusal>(ms.map_or(usual, Duration::from_millis))
        };
        Ok(Self {
            name: (id.text()?.or(name.text()?)).map_or_else(new_name, Ok)?,
            format: Format::from_name(&word(format, "binary"))
                .filter(|it| *it != Format::String)
                .ok_or_else(|| format.must_be("binary, json, avro, protobuf or jsonschema"))?,
            reset: match word(reset, "latest").as_str() {
                "earliest" => Some(EARLIEST),
                "latest" => Some(LATEST),
                "none" => None,
                _ => return Err(reset.must_be("earliest, latest or none")),
            },
            commits_itself: (word(commits, "true").parse().ok())
                .ok_or_else(|| commits.must_be("true or false"))?,
            isolation: isolation(&word(level, "read_committed"))
                .ok_or_else(|| level.must_be("read_committed or read_uncommitted"))?,
            // Confluent's default is -1.
            min_bytes: (word(min_bytes, "1").parse().ok())
                .filter(|it| *it >= -1)
                .ok_or_else(|| min_bytes.must_be("a whole number from -1"))?,
            wait: time(wait, USUAL_WAIT)?,
            idle: time(idle, LONGEST_IDLE)?.min(LONGEST_IDLE),
        })
    }
}

/// One that nobody guesses.
fn new_name() -> Done<String> {
    let mut random = [0; 16];
    getrandom::fill(&mut random).map_err(|why| Refusal::new(RETRIABLE, why.to_string()))?;
    Ok(format!(
        "rest-consumer-{:032x}",
        u128::from_be_bytes(random)
    ))
}
