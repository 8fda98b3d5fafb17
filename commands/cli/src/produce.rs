//! `produce`: records from arguments or lines.

mod delay;
mod input;
mod json;

use std::io::{BufRead, Read, Write};
use std::time::{Duration, Instant};

use chronik_admin::guard::Expiry;
use chronik_client::{
    Client, ClientError, ClientResult, NewRecord, WriteOptions, Writer, Written, now_ms,
};
use encoding_rs::Encoding;
use serde_json::json;

use crate::args::{GlobalArgs, OutputFormat, ProduceArgs};
use crate::output::tell;
use crate::schema::Encoder;
use input::Input;
use json::Record;

pub(crate) use delay::parse_delay_ms;
pub use json::InputArgs;

/// Runs `produce`; `input` is read when there are no values among the arguments.
pub(crate) fn run(
    args: &ProduceArgs,
    client: &mut Client,
    input: impl Read + Send + 'static,
    globals: &GlobalArgs,
    out: &mut dyn Write,
) -> ClientResult<()> {
    check(args).map_err(|why| ClientError::Usage(why.to_owned()))?;
    let source = RecordSource::new(args, args.encode.encoders(&args.topic, client, globals)?);
    let options = WriteOptions {
        acks: args.acks,
        compression: args.compression,
        headers: args.headers.clone(),
        partition: args.partition,
        is_idempotent: true,
    };
    let is_new = client.lacks_topic(&args.topic)?;
    if is_new && args.input.keeps_partitions() {
        return Err(ClientError::Usage(format!(
            "--keep-partitions needs a topic with enough partitions. Create it first with: topic create {} --partitions COUNT",
            args.topic
        )));
    }
    let mut writer = Writer::new(client, &args.topic, options)?;
    let expiry = (args.input.guards_timestamps()).then(|| Expiry::of(writer.client(), &args.topic));
    let expiry = expiry.transpose()?;
    let mut producer = Producer {
        writer,
        format: globals.output,
        verbose: args.verbose,
        out: Some(out),
        delay_ms: args.delay,
        expiry,
    };
    if is_new {
        tell(&format_args!("created topic {}", args.topic));
    }
    if let Some(delay_ms) = args.delay {
        delay::check(producer.writer.client(), &args.topic, delay_ms)?;
    }
    let written = match feed(args, &source, input, &mut producer) {
        // What stands before the faulty line is sent, so that its number says where to go on.
        Err(error @ (ClientError::Usage(_) | ClientError::No(_) | ClientError::Input(_))) => {
            producer.flush().and(Err(error))
        }
        Err(error) => Err(error),
        Ok(()) => producer.flush(),
    };
    let lines = (producer.writer.unconfirmed()).filter(|_| args.values.is_empty());
    written.map_err(|error| with_lines(error, lines))
}

fn check(args: &ProduceArgs) -> Result<(), &'static str> {
    let has_keys = args.key.is_some() || args.key_separator.is_some();
    match args.input.is_json() {
        true if has_keys || args.tombstone || args.encode.encodes() => Err(
            "--format json writes keys and values as they are: leave out --key, --key-separator, --tombstone and the schemas",
        ),
        false if args.input.needs_json() => {
            Err("--keep-partitions and --new-timestamps need --format json")
        }
        false if args.encode.encodes_keys() && !has_keys => {
            Err("--key-schema needs keys: add --key or --key-separator")
        }
        true | false => Ok(()),
    }
}

/// Says where to go on after a batch has failed.
fn with_lines(mut error: ClientError, unconfirmed: Option<(u64, u64)>) -> ClientError {
    let place = match unconfirmed {
        None => return error,
        Some((first, last)) if first == last => format!("That is line {first}"),
        Some((first, last)) => {
            format!("That is among the lines {first} to {last}, of which some may be written")
        }
    };
    let note = format!("{place}; all earlier lines were written, and no later ones");
    if let ClientError::Refused { next, .. } = &mut error {
        *next = format!("{next}. {note}").into();
    } else {
        return ClientError::cannot("write all lines", format_args!("{error}. {note}"));
    }
    error
}

fn feed(
    args: &ProduceArgs,
    source: &RecordSource,
    input: impl Read + Send + 'static,
    producer: &mut Producer<'_>,
) -> ClientResult<()> {
    for (index, value) in args.values.iter().enumerate() {
        if index == 0 {
            source.check_first(value.as_bytes())?;
        }
        let place = || format!("value '{value}'");
        if let Some(record) = source.record(value.clone().into_bytes(), place)? {
            producer.add(0, &record, place)?;
        }
    }
    if !args.values.is_empty() {
        return Ok(());
    }
    let mut input = Input::of(input, source.reads_text()).map_err(ClientError::Input)?;
    let most_bytes = MAX_LINE_BYTES * if args.input.is_json() { JSON_FACTOR } else { 1 };
    let mut send_at = Instant::now() + LINGER;
    for number in 1_u64.. {
        // Whatever was read is sent before more is waited for: a person sees each line arrive, a
        // file fills the batches.
        let is_idle = !input.has_line(send_at);
        if is_idle {
            producer.flush()?;
        }
        let Some(line) = read_line(&mut input, number, most_bytes)? else {
            break;
        };
        if is_idle {
            send_at = Instant::now() + LINGER;
        }
        if number == 1 {
            source.check_first(&line)?;
        }
        let is_tombstone = args.tombstone && args.key.is_some();
        if !is_tombstone && source.skips(&line) {
            continue;
        }
        // A line that the broker may find too large goes alone, so that the error can name it.
        let goes_alone = producer.with_writer(|it| it.is_large(line.len()))?;
        if goes_alone {
            producer.flush()?;
        }
        let place = || format!("line {number}");
        if let Some(record) = source.record(line, place)? {
            producer.add(number, &record, place)?;
        }
        if goes_alone {
            producer.flush()?;
        }
    }
    Ok(())
}

/// Makes records of lines, and encodes the keys and values that have a schema.
#[derive(Debug)]
struct RecordSource {
    input: InputArgs,
    separator: Option<String>,
    key: Option<Vec<u8>>,
    key_encoder: Option<Encoder>,
    value_encoder: Option<Encoder>,
    empty_is_null: bool,
}

impl RecordSource {
    fn new(args: &ProduceArgs, [key_encoder, value_encoder]: [Option<Encoder>; 2]) -> Self {
        Self {
            input: args.input,
            separator: args.key_separator.clone(),
            key: args.key.clone().map(String::into_bytes),
            key_encoder,
            value_encoder,
            empty_is_null: args.tombstone,
        }
    }

    fn reads_text(&self) -> bool {
        self.input.is_json() || self.value_encoder.is_some()
    }

    /// A blank line is no record where records need a schema or a key. The separator itself may be blank.
    fn skips(&self, line: &[u8]) -> bool {
        let lacks_key = |it: &String| separator_in(line, it).is_none();
        line.trim_ascii().is_empty()
            && (self.value_encoder.is_some() || self.separator.as_ref().is_some_and(lacks_key))
    }

    /// Refuses input that is probably not meant as values, unless `--format` says what it is.
    fn check_first(&self, line: &[u8]) -> ClientResult<()> {
        if self.input.has_format() {
            return Ok(());
        }
        let why = if json::is_printed(line) {
            "the input is what consume -o json prints. To write the records that it describes, add --format json".to_owned()
        } else if let Some((encoding, _)) = Encoding::for_bom(line) {
            format!(
                "the input begins with the byte order mark of {}. If it is text, save it as UTF-8 without the mark",
                encoding.name()
            )
        } else if !self.reads_text() && str::from_utf8(line).is_ok_and(|it| it.contains('\r')) {
            "the first record contains a carriage return. If that is a line end, save the input with line feeds".to_owned()
        } else {
            return Ok(());
        };
        Err(ClientError::Usage(format!(
            "{why}. To write the lines as they are, add --format value. Nothing was written"
        )))
    }

    /// `place` names the line for the person who has to mend it.
    fn record(&self, line: Vec<u8>, place: impl Fn() -> String) -> ClientResult<Option<Record>> {
        if self.input.is_json() {
            let record = self.input.record(&line);
            return record.map_err(|why| faulty(&format!("{} is no record: {why}", place())));
        }
        let (key, value) = self.split(line, &place)?;
        let encoded = |encoder: &Option<Encoder>, text: Vec<u8>, part: &str| match encoder {
            Some(encoder) => (encoder.encode(&text).map(Vec::from)).map_err(|why| {
                faulty(&format!("{part}{} does not fit the schema: {why}", place()))
            }),
            None => Ok(text),
        };
        let key = key.map(|it| encoded(&self.key_encoder, it, "the key of "));
        let value = Some(value).filter(|it| !(self.empty_is_null && it.is_empty()));
        let value = value.map(|it| encoded(&self.value_encoder, it, ""));
        Ok(Some(Record {
            key: key.transpose()?,
            value: value.transpose()?,
            ..Record::default()
        }))
    }

    fn split(
        &self,
        mut line: Vec<u8>,
        place: impl Fn() -> String,
    ) -> ClientResult<(Option<Vec<u8>>, Vec<u8>)> {
        let Some(separator) = &self.separator else {
            return Ok((self.key.clone(), line));
        };
        let Some(at) = separator_in(&line, separator) else {
            return Err(faulty(&format!(
                "{} has no key separator '{separator}'",
                place()
            )));
        };
        let value = line.split_off(at + separator.len());
        line.truncate(at);
        Ok((Some(line), value))
    }
}

fn separator_in(line: &[u8], separator: &str) -> Option<usize> {
    let mut windows = line.windows(separator.len());
    windows.position(|it| it == separator.as_bytes())
}

fn faulty(why: &str) -> ClientError {
    ClientError::Usage(format!("{why}; only earlier records were written"))
}

/// Writes, and says where batches went, to those who asked.
struct Producer<'a> {
    writer: Writer<'a>,
    format: OutputFormat,
    verbose: bool,
    /// `None` once nobody reads any more, which is no reason to write less.
    out: Option<&'a mut dyn Write>,
    /// With it, a record's own timestamp does not count.
    delay_ms: Option<i64>,
    /// `None` if no timestamp needs a check.
    expiry: Option<Expiry>,
}

impl Producer<'_> {
    fn add(
        &mut self,
        number: u64,
        record: &Record,
        place: impl Fn() -> String,
    ) -> ClientResult<()> {
        if let Some(index) = record.partition {
            let checked = self.writer.check_partition(index);
            checked
                .map_err(|why| faulty(&format!("{} can not keep its partition: {why}", place())))?;
        }
        let due_ms = self.delay_ms.map(|ms| now_ms() + ms);
        let timestamp_ms = due_ms.or(record.timestamp_ms);
        if let (Some(expiry), Some(ms)) = (&self.expiry, timestamp_ms)
            && let Some(why) = expiry.losses(ms).refusal()
        {
            return Err(ClientError::No(format!(
                "{} and later ones were not written: {why}. To keep the records, add --new-timestamps, or raise the retention",
                place()
            )));
        }
        let record = NewRecord {
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: &record.header_views(),
            timestamp_ms,
            partition: record.partition,
        };
        self.with_writer(|it| it.add_numbered(number, &record))
    }

    /// Reports the batches that `work` has written, also if it fails.
    fn with_writer<T>(
        &mut self,
        work: impl FnOnce(&mut Writer<'_>) -> ClientResult<T>,
    ) -> ClientResult<T> {
        let outcome = work(&mut self.writer);
        let written = self.writer.take_written();
        let reported = written.iter().try_for_each(|it| self.report(it));
        outcome.and_then(|it| reported.map(|()| it))
    }

    fn report(&mut self, batch: &Written) -> ClientResult<()> {
        match self.format {
            OutputFormat::Table if !self.verbose => Ok(()),
            OutputFormat::Table => {
                let (topic, index, count) = (&batch.topic, batch.partition, batch.count);
                let offset = batch
                    .base_offset
                    .map_or_else(|| "unknown".to_owned(), |it| it.to_string());
                self.write(|out| {
                    writeln!(out, "{topic} [{index}] offset {offset}  {count} records")
                })
            }
            OutputFormat::Json => self.write(|out| writeln!(out, "{}", json!(batch))),
        }
    }

    fn flush(&mut self) -> ClientResult<()> {
        self.with_writer(|it| it.flush())?;
        self.write(|out| out.flush())
    }

    fn write(
        &mut self,
        write: impl FnOnce(&mut dyn Write) -> std::io::Result<()>,
    ) -> ClientResult<()> {
        let written = match &mut self.out {
            Some(out) => write(&mut **out),
            None => Ok(()),
        };
        match written.map_err(ClientError::from) {
            Err(error) if error.is_broken_pipe() => {
                self.out = None;
                Ok(())
            }
            written => written,
        }
    }
}

/// The next line without its end, which is `\r\n` on Windows; `None` at the end of the input.
fn read_line(
    input: &mut impl BufRead,
    number: u64,
    most_bytes: u64,
) -> ClientResult<Option<Vec<u8>>> {
    let mut line = Vec::new();
    let mut limited = input.take(most_bytes + 1);
    let read = limited
        .read_until(b'\n', &mut line)
        .map_err(ClientError::Input)?;
    if read == 0 {
        return Ok(None);
    }
    if line.last() == Some(&b'\n') {
        line.pop();
    } else if limited.limit() == 0 {
        return Err(ClientError::Usage(format!(
            "line {number} is longer than {most_bytes} bytes; send smaller records"
        )));
    }
    line.pop_if(|last| *last == b'\r');
    Ok(Some(line))
}

/// A record waits so long for others, as with Kafka's default `linger.ms`.
const LINGER: Duration = Duration::from_millis(5);
/// Protects this process; the broker's limit is usually far lower.
const MAX_LINE_BYTES: u64 = 64 << 20;
/// JSON has `\u0000` for one byte.
const JSON_FACTOR: u64 = 6;

#[cfg(test)]
#[path = "produce_tests.rs"]
mod tests;
