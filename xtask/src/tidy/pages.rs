//! Pages and tables that must name what the code has: API handlers, file formats, decisions.

use std::collections::BTreeSet;

use super::Problem;
use super::source::text_at;
use super::workspace::Workspace;

const API_FOLDER: &str = "core/frontend/src/api/";
const API_TABLE: &str = "core/frontend/src/api.rs";
/// APIs that are a part of the frontend.
const HOT_PATHS: [&str; 2] = ["core/frontend/src/fetch.rs", "core/frontend/src/produce.rs"];
const DECISIONS: &str = "docs/internals/decisions.md";
const DECISION_PARTS: [&str; 3] = ["**What:**", "**Why:**", "**Would change our mind:**"];

/// Every file beside the API table is named by it, and every handler opens with the versions it
/// serves. Handlers are the files whose `handle` stands in the table, and those of the hot paths.
pub(super) fn api_table(workspace: &Workspace) -> Vec<Problem> {
    let Some(table) = workspace.source(API_TABLE) else {
        return Vec::new();
    };
    let words: BTreeSet<&str> = table.tokens().iter().map(|token| token.text).collect();
    let mut problems = Vec::new();
    for (file, source) in workspace.sources() {
        if HOT_PATHS.contains(&file) && !opens_with_versions(source.text()) {
            problems.push(versions_missing(file));
        }
        let Some(handler) = file
            .strip_prefix(API_FOLDER)
            .and_then(|f| f.strip_suffix(".rs"))
        else {
            continue;
        };
        if handler.contains('/') {
            continue;
        }
        if !words.contains(handler) {
            problems.push(format!("{file}: is not named by {API_TABLE}"));
        }
        let is_path = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | ':');
        let entry = format!("{handler}::handle");
        let mut paths = table.text().split(|c| !is_path(c));
        if paths.any(|path| path == entry) && !opens_with_versions(source.text()) {
            problems.push(versions_missing(file));
        }
    }
    problems
}

fn versions_missing(file: &str) -> Problem {
    format!("{file}: must open with a `//!` comment that names its versions")
}

fn opens_with_versions(text: &str) -> bool {
    let doc: Vec<&str> = text
        .lines()
        .map_while(|line| line.strip_prefix("//!"))
        .collect();
    let doc = doc.concat().to_ascii_lowercase();
    let numbered = |word: &str| {
        let digits = word.strip_prefix('v').unwrap_or_default();
        digits.starts_with(|c: char| c.is_ascii_digit())
    };
    let has_digit = doc.contains(|c: char| c.is_ascii_digit());
    doc.contains("version") && has_digit || doc.split_whitespace().any(numbered)
}

/// Every page about a file format names the constant that versions it, and the code has it.
pub(super) fn formats(workspace: &Workspace) -> Vec<Problem> {
    let constants = constants(workspace);
    let mut problems = Vec::new();
    for (file, text) in pages(workspace, "docs/internals/formats/") {
        let named: BTreeSet<&str> = version_names(text).collect();
        if named.is_empty() {
            problems.push(format!(
                "{file}: names no version constant, such as `FORMAT_VERSION`"
            ));
        }
        let unknown = named.iter().filter(|name| !constants.contains(*name));
        problems.extend(unknown.map(|name| format!("{file}: no `const {name}` in the code")));
    }
    problems
}

fn constants(workspace: &Workspace) -> BTreeSet<&str> {
    let mut constants = BTreeSet::new();
    for (_, source) in workspace.sources() {
        let tokens = source.tokens();
        let after_const = |(at, token): (usize, &super::source::Token<'_>)| {
            (token.text == "const").then_some(at + 1)
        };
        let names = tokens.iter().enumerate().filter_map(after_const);
        constants.extend(names.map(|at| text_at(&tokens, at)));
    }
    constants
}

/// Names like `FORMAT_VERSION` or `journal::FORMAT_VERSION` between backticks.
fn version_names(text: &str) -> impl Iterator<Item = &str> {
    let quoted = text.split('`').skip(1).step_by(2);
    quoted
        .filter_map(|quoted| quoted.rsplit("::").next())
        .filter(|name| {
            let is_constant = |c: char| c.is_ascii_uppercase() || c.is_ascii_digit() || c == '_';
            name.contains("VERSION") && name.chars().all(is_constant)
        })
}

/// Every decision says what holds, why, and what would change it. Decisions are the third level of headings, and
/// the second has only their subjects.
pub(super) fn decisions(workspace: &Workspace) -> Vec<Problem> {
    let page = workspace.text(DECISIONS).unwrap_or_default();
    let mut problems = Vec::new();
    for section in page.split("\n##").skip(1) {
        let heading = section.lines().next().unwrap_or_default();
        let title = heading.trim_start_matches(['#', ' ']);
        if heading.starts_with('#') {
            let missing = DECISION_PARTS.iter().filter(|it| !section.contains(**it));
            problems.extend(missing.map(|part| format!("{DECISIONS}: \"{title}\" has no {part}")));
        } else if section.trim_end() != heading.trim_end() {
            problems.push(format!(
                "{DECISIONS}: \"{title}\" has text, but is a subject: a decision begins with ###"
            ));
        }
    }
    problems
}

/// The pages of a folder, without its table of contents.
fn pages<'a>(
    workspace: &'a Workspace,
    folder: &'a str,
) -> impl Iterator<Item = (&'a str, &'a str)> {
    let texts = workspace.texts_in(folder);
    texts.filter(|(file, _)| file.ends_with(".md") && !file.ends_with("README.md"))
}

#[cfg(test)]
mod tests {
    use super::super::workspace::Workspace;
    use super::{api_table, decisions, formats};

    #[test]
    fn handlers_are_in_the_table_and_say_their_versions() {
        let check = |table: &str, handler: &str, expected: usize| {
            let files = [
                ("core/frontend/src/api.rs", table),
                ("core/frontend/src/api/fetch.rs", handler),
            ];
            let problems = api_table(&Workspace::of(&files));
            assert_eq!(problems.len(), expected, "{problems:?}");
        };
        check("fetch::handle", "//! Fetch, versions 4-17.\n", 0);
        check("list_fetch::handle", "//! Fetch, versions 4-17.\n", 1);
        check("// fetch", "//! Fetch, versions 4-17.\n", 1);
        check("fetch::handle", "//! Fetch.\n//!\n//! Versions: 4-17.\n", 0);
        check("fetch::handle", "//! Fetch.\n", 1);
        check("fetch::handle", "// Versions 4-17.\n", 1);
        let table = ("core/frontend/src/api.rs", "");
        let hot = |text| [table, ("core/frontend/src/produce.rs", text)];
        assert_eq!(api_table(&Workspace::of(&hot("//! Produce.\n"))).len(), 1);
        assert!(api_table(&Workspace::of(&hot("//! Produce, v0 to v13.\n"))).is_empty());
        let helper = ("core/frontend/src/api/fetch/session.rs", "");
        assert!(api_table(&Workspace::of(&[("core/frontend/src/api.rs", ""), helper])).is_empty());
        assert!(api_table(&Workspace::of(&[("core/frontend/src/api/fetch.rs", "")])).is_empty());
    }

    #[test]
    fn format_pages_name_their_version() {
        let check = |page: &str, expected: usize| {
            let code = (
                "core/storage/src/journal.rs",
                "pub const FORMAT_VERSION: u16 = 1;",
            );
            let problems = formats(&Workspace::of(&[
                code,
                ("docs/internals/formats/journal.md", page),
            ]));
            assert_eq!(problems.len(), expected, "{page}");
        };
        check("Version: `FORMAT_VERSION`.", 0);
        check("Version: `storage::journal::FORMAT_VERSION`.", 0);
        check("Version: `INDEX_VERSION`.", 1);
        check("Version: FORMAT_VERSION.", 1);
        check("", 1);
        assert!(formats(&Workspace::of(&[("docs/internals/formats/README.md", "")])).is_empty());
    }

    #[test]
    fn decisions_say_what_would_change_them() {
        let check = |page: &str, expected: usize| {
            let problems = decisions(&Workspace::of(&[("docs/internals/decisions.md", page)]));
            assert_eq!(problems.len(), expected, "{problems:?}");
        };
        let whole = "\n### A\n- **What:** a\n- **Why:** b\n- **Would change our mind:** c\n";
        check("# Decisions\n", 0);
        check(&format!("# Decisions\n\n## Disks\n{whole}{whole}"), 0);
        check(&format!("# Decisions\n{whole}\n### B\n- **What:** a\n"), 2);
        check(&format!("# Decisions\n{whole}\n## B\n- **What:** a\n"), 1);
    }
}
