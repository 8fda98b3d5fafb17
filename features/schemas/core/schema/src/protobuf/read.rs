//! Text or base64 in, a descriptor with unresolved names out. The limits of a schema's size are here.

use std::collections::BTreeSet;

use prost::Message;

use super::builtin;
use super::descriptor::File;
use super::tokens::Tokens;
use super::wire::Reader;
use crate::error::shortened;
use crate::form::parse_bytes;
use crate::{Import, MAX_SCHEMA_BYTES, Rules, SchemaError};

/// The longest full name.
pub(super) const MAX_NAME_BYTES: usize = 512;
/// The most words and signs of one file. The parser holds some hundred bytes for each.
const MAX_TOKENS: usize = 50_000;
/// So many dots, and signs `#` that the parser has an error for, count as one more.
const MARKS_PER_TOKEN: usize = 3;
/// The most parts of a file and its imports together: messages, fields, symbols, ranges and so on.
const MAX_PARTS: usize = 20_000;
/// So many bytes of a descriptor count as one more.
const BYTES_PER_PART: usize = 512;
/// The most bytes of options that `extensions 1, 2, 3 [options];` copies for its ranges, in one file.
const MAX_COPIED_BYTES: usize = 64 << 10;
/// What Confluent calls a file that came as text.
const FILE_NAME: &str = "default";

const NO_EDITIONS: &str = "editions of Protobuf are not supported; use proto3 or proto2";

/// The parts that were read of a file and its imports.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Parts(usize);

impl Parts {
    /// Counts the parts of a descriptor before it is decoded. There a part has two bytes, and decoded some hundred.
    fn add(&mut self, file: &[u8]) -> Result<(), SchemaError> {
        // Where a file and a message have their messages, and their enums or services.
        const OF_FILE: (u32, &[u32]) = (4, &[5, 6]);
        const OF_MESSAGE: (u32, &[u32]) = (3, &[4]);
        const NAME: u32 = 1;
        self.0 += file.len() / BYTES_PER_PART;
        let mut open = vec![(file, OF_FILE)];
        while let Some((bytes, (messages, others))) = open.pop() {
            for (number, wire) in Reader(bytes)
                .map_while(Result::ok)
                .filter(|it| it.0 != NAME)
            {
                self.0 += 1;
                if number == messages && self.0 <= MAX_PARTS {
                    open.push((wire.bytes(), OF_MESSAGE));
                } else if others.contains(&number) {
                    self.0 += Reader(wire.bytes()).count();
                }
            }
        }
        match self.0 {
            ..=MAX_PARTS => Ok(()),
            _ => Err(SchemaError(format!(
                "the schema and its imports have more than {MAX_PARTS} fields and types"
            ))),
        }
    }
}

/// The file, if `text` is a descriptor in base64.
pub(super) fn descriptor(text: &str, parts: &mut Parts) -> Result<Option<File>, SchemaError> {
    let Some(bytes) = parse_bytes(text.trim()).filter(|it| !it.is_empty()) else {
        return Ok(None);
    };
    parts.add(&bytes)?;
    let file = File::decode(bytes.as_slice()).map_err(|_broken| {
        let reason = "the schema is neither Protobuf text nor a FileDescriptorProto in base64";
        SchemaError(reason.to_owned())
    })?;
    match file.syntax.as_str() {
        "" | "proto2" | "proto3" => Ok(Some(file)),
        _ => Err(SchemaError(NO_EDITIONS.to_owned())),
    }
}

/// The file that `text` spells.
pub(super) fn text(text: &str, parts: &mut Parts) -> Result<File, SchemaError> {
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    check_size(text)?;
    let mut parsed = protox_parse::parse(FILE_NAME, text).map_err(|error| {
        let before = error
            .span()
            .and_then(|it| text.get(..it.start))
            .unwrap_or(text);
        let line = before.split('\n').count();
        let column = before.chars().rev().take_while(|it| *it != '\n').count() + 1;
        let reason = error.to_string();
        // What follows the first quote can be a whole token of the text.
        let (known, found) = reason.split_at(reason.find("found '").unwrap_or(0));
        let found = if found.len() > 200 {
            shortened(found)
        } else {
            found.replace('\n', " ")
        };
        SchemaError(format!("line {line}, column {column}: {known}{found}"))
    })?;
    parsed.source_code_info = None;
    let bytes = parsed.encode_to_vec();
    drop(parsed);
    parts.add(&bytes)?;
    File::decode(bytes.as_slice()).map_err(|it| SchemaError(it.to_string()))
}

/// The files of `given`, and before them the built-in ones that they or `file` import.
pub(super) fn imports(
    file: &File,
    given: &[Import<'_>],
    rules: Rules,
    mut parts: Parts,
) -> Result<Vec<File>, SchemaError> {
    let mut files = Vec::new();
    for import in given {
        let read = check_length(import.text).and_then(|()| descriptor(import.text, &mut parts));
        let read = read.and_then(|it| it.map_or_else(|| text(import.text, &mut parts), Ok));
        let name = import.name.to_owned();
        let read = read.map_err(|it| SchemaError(format!("in {}: {it}", shortened(&name))))?;

        files.push(File { name, ..read });
    }
    let mut known: BTreeSet<_> = given.iter().map(|it| it.name.to_owned()).collect();
    let mut wanted: Vec<_> = files.iter().flat_map(|it| it.imports.clone()).collect();
    for name in &file.imports {
        if rules == Rules::New && !known.contains(name) && !builtin::is_left_out_by_clients(name) {
            return Err(SchemaError(format!(
                "the import \"{}\" is not among the references; register that file, and add a reference with this name",
                shortened(name)
            )));
        }
        wanted.push(name.clone());
    }
    while let Some(name) = wanted.pop() {
        if known.insert(name.clone())
            && let Some(found) = builtin::file(&name)
        {
            wanted.extend(found.imports.clone());
            files.insert(0, found);
        }
    }
    Ok(files)
}

fn check_length(text: &str) -> Result<(), SchemaError> {
    match text.len() {
        ..=MAX_SCHEMA_BYTES => Ok(()),
        bytes => Err(SchemaError(format!(
            "the schema has {bytes} bytes as text, and the limit is {MAX_SCHEMA_BYTES}"
        ))),
    }
}

/// Refuses what would make the parser allocate far more than the text has. It copies the name after `extend` for each field,
/// and the options after `extensions` for each range.
pub(super) fn check_size(text: &str) -> Result<(), SchemaError> {
    check_length(text)?;
    let refuse = |reason: String| Err(SchemaError(reason));
    if Tokens(text).next() == Some("edition") {
        return refuse(NO_EDITIONS.to_owned());
    }
    if Tokens(text).count() + text.matches(['.', '#']).count() / MARKS_PER_TOKEN > MAX_TOKENS {
        return refuse(format!(
            "the schema has more than {MAX_TOKENS} words and signs"
        ));
    }
    let (mut tokens, mut copied) = (Tokens(text), 0);
    while let Some(token) = tokens.next() {
        if token == "extend" || token.starts_with("extend.") {
            let name = tokens
                .by_ref()
                .take_while(|it| !["{", "}", "=", ";"].contains(it));
            if token.len() + name.map(str::len).sum::<usize>() > MAX_NAME_BYTES {
                return refuse(format!("a name has more than {MAX_NAME_BYTES} bytes"));
            }
        }
        let is_number = |it: &str| it.starts_with(|it: char| it.is_ascii_digit());
        if token == "extensions" && tokens.clone().next().is_some_and(is_number) {
            copied += copied_by_ranges(&mut tokens);
        }
    }
    match copied > MAX_COPIED_BYTES {
        true => refuse("the ranges of extensions have too many options".to_owned()),
        false => Ok(()),
    }
}

/// Takes the rest of `extensions 1, 2, 3 [options];`.
fn copied_by_ranges(tokens: &mut Tokens<'_>) -> usize {
    let (mut copies, mut bytes, mut depth) = (0, 0, 0_usize);
    for token in tokens {
        match token {
            ";" | "}" if depth == 0 => break,
            "," if depth == 0 => copies += 1,
            "[" | "{" => depth += 1,
            "]" | "}" => depth = depth.saturating_sub(1),
            _ if depth > 0 => bytes += token.len(),
            _ => {}
        }
    }
    copies * bytes
}
