//! The files that every schema may import without a reference: those of `google/protobuf`, `google/type` and `confluent`.

use std::sync::{LazyLock, OnceLock};

use super::descriptor::File;
use super::read;

/// The files that declare options, which count also without an import.
pub(super) const OF_OPTIONS: [&str; 2] =
    ["confluent/meta.proto", "google/protobuf/descriptor.proto"];

/// All files, each behind a line `// file NAME`. `tests/schemas/test_protobuf_peers.py` writes it.
const TEXT: &str = include_str!("builtin.txt");

/// The name and the text of each file. It is parsed when it is first imported.
static FILES: LazyLock<Vec<(&str, &str, Parsed)>> = LazyLock::new(|| {
    let parts = texts().map(|(name, text)| (name, text, OnceLock::new()));
    parts.collect()
});

type Parsed = OnceLock<Option<File>>;

/// The built-in file of this name.
pub(super) fn file(name: &str) -> Option<File> {
    let (_, text, parsed) = FILES.iter().find(|it| it.0 == name)?;
    let file = parsed
        .get_or_init(|| read::alone(text).ok().map(|it| it.file))
        .clone()?;
    Some(File {
        name: name.to_owned(),
        ..file
    })
}

/// Whether serializers make no reference to a file of this name, also if it is newer than ours.
pub(super) fn is_left_out_by_clients(name: &str) -> bool {
    let folders = ["google/protobuf/", "google/type/", "confluent/"];
    folders.iter().any(|it| name.starts_with(it))
}

/// The name and the text of each file.
pub(super) fn texts() -> impl Iterator<Item = (&'static str, &'static str)> {
    TEXT.split("\n// file ")
        .skip(1)
        .filter_map(|it| it.split_once('\n'))
}
