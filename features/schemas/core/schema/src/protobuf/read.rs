//! Text or base64 in, a descriptor with unresolved names out. The limits of a schema's size are here.

use std::collections::BTreeSet;

use prost::Message;

use chronik_model::IntoBTree;

use super::builtin;
use super::descriptor::File;
use super::parse::{self, NO_EDITIONS, Source};
use super::tokens::Tokens;
use super::wire::Reader;
use crate::error::shortened;
use crate::form::parse_bytes;
use crate::{Import, MAX_SCHEMA_BYTES, Rules, SchemaError};

/// The longest full name.
pub(super) const MAX_NAME_BYTES: usize = 512;
/// The most words and signs of one file. The parser holds some hundred bytes for each.
const MAX_TOKENS: usize = 50_000;
/// So many dots count as one more.
const DOTS_PER_TOKEN: usize = 3;
/// The most parts of a file and its imports together: messages, fields, symbols, ranges and so on.
const MAX_PARTS: usize = 20_000;
/// So many bytes of a descriptor count as one more.
const BYTES_PER_PART: usize = 512;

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
pub(super) fn text(text: &str, parts: &mut Parts) -> Result<Source, SchemaError> {
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    check_length(text)?;
    if Tokens(text).count() + text.matches('.').count() / DOTS_PER_TOKEN > MAX_TOKENS {
        return Err(SchemaError(format!(
            "the schema has more than {MAX_TOKENS} words and signs"
        )));
    }
    let source = parse::source(text)?;
    parts.add(&source.file.encode_to_vec())?;
    Ok(source)
}

/// As [`text`], for a file that shares its limits with no other.
pub(super) fn alone(spelled: &str) -> Result<Source, SchemaError> {
    text(spelled, &mut Parts::default())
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
        let read = read
            .and_then(|it| it.map_or_else(|| text(import.text, &mut parts).map(|it| it.file), Ok));
        let name = import.name.to_owned();
        let read = read.map_err(|it| SchemaError(format!("in {}: {it}", shortened(&name))))?;

        files.push(File { name, ..read });
    }
    let mut known: BTreeSet<_> = given.iter().map(|it| it.name.to_owned()).into_btree();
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
