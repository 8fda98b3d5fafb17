//! `produce`: values from arguments or lines.

use std::io::{BufRead, BufReader, Read, Write};

use bytes::Bytes;
use chronik_client::{Client, ClientError, ClientResult, WriteOptions, Writer, Written};
use serde_json::json;

use crate::args::{GlobalArgs, OutputFormat, ProduceArgs};
use crate::output::tell;
use crate::schema::Encoder;
use crate::text;

/// Runs `produce`; `input` is read when there are no values among the arguments.
pub(crate) fn run(
    args: &ProduceArgs,
    client: &mut Client,
    input: impl Read,
    globals: &GlobalArgs,
    out: &mut dyn Write,
) -> ClientResult<()> {
    if args.encode.encodes_keys() && args.key.is_none() && args.key_separator.is_none() {
        let why = "--key-schema needs keys: add --key or --key-separator";
        return Err(ClientError::Usage(why.to_owned()));
    }
    let source = RecordSource::new(args, args.encode.encoders(&args.topic, client, globals)?);
    let options = WriteOptions {
        acks: args.acks,
        compression: args.compression,
        headers: args.headers.clone(),
        partition: args.partition,
    };
    let is_new = client.lacks_topic(&args.topic)?;
    let mut producer = Producer {
        writer: Writer::new(client, &args.topic, options)?,
        format: globals.output,
        verbose: args.verbose,
        out: Some(out),
    };
    if is_new {
        tell(&format_args!("created topic {}", args.topic));
    }
    let written = match feed(args, &source, input, &mut producer) {
        // What stands before the faulty line is sent, so that its number says where to go on.
        Err(error @ (ClientError::Usage(_) | ClientError::Input(_))) => {
            producer.flush().and(Err(error))
        }
        Err(error) => Err(error),
        Ok(()) => producer.flush(),
    };
    let lines = (producer.writer.unconfirmed()).filter(|_| args.values.is_empty());
    written.map_err(|error| with_lines(error, lines))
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
    input: impl Read,
    producer: &mut Producer<'_>,
) -> ClientResult<()> {
    for value in &args.values {
        let bytes = Bytes::copy_from_slice(value.as_bytes());
        producer.add(0, &source.record(bytes, || format!("value '{value}'"))?)?;
    }
    if !args.values.is_empty() {
        return Ok(());
    }
    // Lines without a schema are bytes, and are written as they come.
    let input = match source.value_encoder {
        Some(_) => text::unmarked(input).map_err(ClientError::Input)?,
        None => Box::new(input),
    };
    let mut input = BufReader::with_capacity(INPUT_BUFFER_BYTES, input);
    for number in 1_u64.. {
        // Whatever was read is sent before more is waited for: a person sees each line arrive, a
        // file fills the batches.
        if input.buffer().is_empty() {
            producer.flush()?;
        }
        let Some(line) = read_line(&mut input, number)? else {
            break;
        };
        let is_tombstone = args.tombstone && args.key.is_some();
        if source.value_encoder.is_some() && line.trim_ascii().is_empty() && !is_tombstone {
            continue;
        }
        // A line that the broker may find too large goes alone, so that the error can name it.
        let goes_alone = line.len() > LARGE_LINE_BYTES;
        if goes_alone {
            producer.flush()?;
        }
        producer.add(number, &source.record(line, || format!("line {number}"))?)?;
        if goes_alone {
            producer.flush()?;
        }
    }
    Ok(())
}

/// A key and a value.
type Record = (Option<Bytes>, Option<Bytes>);

/// Splits lines into keys and values, and encodes those that have a schema.
#[derive(Debug)]
struct RecordSource {
    separator: Option<Bytes>,
    key: Option<Bytes>,
    key_encoder: Option<Encoder>,
    value_encoder: Option<Encoder>,
    empty_is_null: bool,
}

impl RecordSource {
    fn new(args: &ProduceArgs, [key_encoder, value_encoder]: [Option<Encoder>; 2]) -> Self {
        let bytes = |text: &String| Bytes::copy_from_slice(text.as_bytes());
        Self {
            separator: args.key_separator.as_ref().map(bytes),
            key: args.key.as_ref().map(bytes),
            key_encoder,
            value_encoder,
            empty_is_null: args.tombstone,
        }
    }

    /// `place` names the line for the person who has to mend it.
    fn record(&self, line: Bytes, place: impl Fn() -> String) -> ClientResult<Record> {
        let (key, value) = self.split(line, &place)?;
        let encoded = |encoder: &Option<Encoder>, text: Bytes, part: &str| {
            match encoder {
            Some(encoder) => encoder.encode(&text).map_err(|why| {
                let place = place();
                ClientError::Usage(format!("{part}{place} does not fit the schema: {why}; only earlier records were written"))
            }),
            None => Ok(text),
        }
        };
        let key = key.map(|it| encoded(&self.key_encoder, it, "the key of "));
        let value = Some(value).filter(|it| !(self.empty_is_null && matches!(&**it, b"" | b"\r")));
        let value = value.map(|it| encoded(&self.value_encoder, it, ""));
        Ok((key.transpose()?, value.transpose()?))
    }

    fn split(
        &self,
        line: Bytes,
        place: impl Fn() -> String,
    ) -> ClientResult<(Option<Bytes>, Bytes)> {
        let Some(separator) = &self.separator else {
            return Ok((self.key.clone(), line));
        };
        let found = line
            .windows(separator.len())
            .position(|window| window == separator);
        let Some(at) = found else {
            let (place, separator) = (place(), String::from_utf8_lossy(separator));
            return Err(ClientError::Usage(format!(
                "{place} has no key separator '{separator}'; only earlier records were written"
            )));
        };
        Ok((Some(line.slice(..at)), line.slice(at + separator.len()..)))
    }
}

/// Writes, and says where batches went, to those who asked.
struct Producer<'a> {
    writer: Writer<'a>,
    format: OutputFormat,
    verbose: bool,
    /// `None` once nobody reads any more, which is no reason to write less.
    out: Option<&'a mut dyn Write>,
}

impl Producer<'_> {
    fn add(&mut self, number: u64, (key, value): &Record) -> ClientResult<()> {
        let written = (self.writer).add_numbered(number, key.as_deref(), value.as_deref())?;
        written.map_or(Ok(()), |it| self.report(&it))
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
        while let Some(written) = self.writer.send_next()? {
            self.report(&written)?;
        }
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

/// The next line without its line feed; `None` at the end of the input.
fn read_line(input: &mut impl BufRead, number: u64) -> ClientResult<Option<Bytes>> {
    let mut line = Vec::new();
    let mut limited = input.take(MAX_LINE_BYTES + 1);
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
            "line {number} is longer than {MAX_LINE_BYTES} bytes; send smaller records"
        )));
    }
    Ok(Some(Bytes::from(line)))
}

/// Such a line fills a batch anyway.
const LARGE_LINE_BYTES: usize = 128 << 10;
const INPUT_BUFFER_BYTES: usize = 1 << 20;
/// Protects this process; the broker's limit is usually far lower.
const MAX_LINE_BYTES: u64 = 64 << 20;

#[cfg(test)]
#[path = "produce_tests.rs"]
mod tests;
