//! The pages of `docs/reference` that are made of the code, and the commands that any page shows.
//!
//! `UPDATE_DOCS=1 cargo xtask test server manual` writes the pages.

mod apis;
mod commands;
mod errors;
mod loggers;
mod settings;
mod shown;

use std::path::{Path, PathBuf};

/// The folders that the product is made of.
pub(crate) const PRODUCT: [&str; 7] = [
    "client", "commands", "core", "features", "server", "shell", "system",
];

/// The crates that only the server is made of: the name under which each logs, and its folder.
pub(crate) const SERVER_CRATES: [(&str, &str); 14] = [
    ("broker", "shell/broker"),
    ("console", "features/console"),
    ("disk", "shell/disk"),
    ("http", "shell/http"),
    ("metrics", "shell/metrics"),
    ("mirror", "features/mirror/service"),
    ("ports", "shell/ports"),
    ("registry", "features/schemas/service"),
    ("rest", "features/rest"),
    ("runtime", "system/runtime"),
    ("search", "features/search/service"),
    ("server", "server"),
    ("settings", "shell/settings"),
    ("table", "features/table/service"),
];

#[test]
fn the_manual_lists_every_metric() {
    check_page("metrics.md", &chronik_metrics::manual_page());
}

/// Fails unless the page in `docs/reference` has this text, or writes it where somebody asks for that.
fn check_page(name: &str, text: &str) {
    const RENEW: &str = "UPDATE_DOCS=1 cargo xtask test server manual";
    let page = text.replacen(
        '\n',
        &format!("\n\n<!-- Written by {RENEW}. Do not edit. -->\n"),
        1,
    );
    let path = repository().join("docs/reference").join(name);
    if std::env::var_os("UPDATE_DOCS").is_some() {
        // Other tests read all pages meanwhile.
        let draft = path.with_extension("new");
        std::fs::write(&draft, &page).unwrap();
        std::fs::rename(draft, &path).unwrap();
    }
    let found = std::fs::read_to_string(path).unwrap_or_default();
    assert!(found == page, "docs/reference/{name} is old: {RENEW}");
}

/// A section with a table. The columns of `head` and of each row are separated by ` | `.
fn table(introduction: &str, head: &str, rows: impl IntoIterator<Item = String>) -> String {
    let rule = " --- |".repeat(head.split(" | ").count());
    let rows: Vec<String> = rows.into_iter().map(|it| format!("| {it} |\n")).collect();
    if rows.is_empty() {
        return String::new();
    }
    format!("{introduction}\n| {head} |\n|{rule}\n{}", rows.concat())
}

/// Text of the code for a page: one line, and no markup but for what stands between backticks.
fn plain(text: &str) -> String {
    let escaped = text.split('`').enumerate().map(|(place, part)| {
        let marks = if place % 2 == 0 { "|<*_" } else { "|" };
        let escape = |part: String, mark| part.replace(mark, &format!("\\{mark}"));
        marks.chars().fold(part.to_owned(), escape)
    });
    let text = escaped.collect::<Vec<_>>().join("`");
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Each word between backticks, with commas between them.
fn quoted(words: impl IntoIterator<Item = impl std::fmt::Display>) -> String {
    let words: Vec<String> = words.into_iter().map(|it| format!("`{it}`")).collect();
    words.join(", ")
}

/// The files below a folder that have this extension, without those that tools made or fetched.
fn files(folder: &Path, extension: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(folder).unwrap().map(Result::unwrap) {
        let (path, name) = (entry.path(), entry.file_name());
        let is_made =
            name.as_encoded_bytes().starts_with(b".") || name == "target" || name == "node_modules";
        if entry.file_type().unwrap().is_dir() && !is_made {
            found.extend(files(&path, extension));
        } else if path.extension().is_some_and(|it| it == extension) {
            found.push(path);
        }
    }
    found.sort();
    found
}

pub(crate) fn repository() -> &'static Path {
    let own = Path::new(env!("CARGO_MANIFEST_DIR"));
    own.parent().unwrap()
}
