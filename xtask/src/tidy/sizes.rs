//! The size of crates, which has a limit, and the longest files and functions, which are only shown.

use std::cmp::Reverse;
use std::fmt::Write as _;

use super::Problem;
use super::source::{Source, text_at};
use super::workspace::{Package, Workspace};

const SHOWN_COUNT: usize = 5;
/// Most lines of a crate, with blanks and comments and without tests.
const MOST_CRATE_LINES: usize = 15_000;
const PAGE: &str = "ARCHITECTURE.md";
const HEADING: &str = "## Large crates";

/// A file or function and its lines of code, without blanks and comments.
type Measured = (usize, String);

/// A crate above the limit has a line ``- `name`: reason`` under the heading of large crates.
pub(super) fn crates(workspace: &Workspace) -> Vec<Problem> {
    let excused = excused(workspace.text(PAGE).unwrap_or_default());
    let problem = |package: &Package| {
        let (folder, lines) = (&package.folder, crate_lines(workspace, package));
        let name = package.name.trim_start_matches("chronik-");
        (lines > MOST_CRATE_LINES && !excused.contains(&name)).then(|| {
            format!(
                "{folder}: {lines} lines without tests are more than {MOST_CRATE_LINES}: split the crate, or say why under \"{HEADING}\" in {PAGE}"
            )
        })
    };
    workspace.packages.iter().filter_map(problem).collect()
}

/// The names of the crates that the page lists with a reason.
fn excused(page: &str) -> Vec<&str> {
    let section = page.lines().skip_while(|line| *line != HEADING).skip(1);
    let section = section.take_while(|line| !line.starts_with('#'));
    let items = section.filter_map(|line| line.strip_prefix("- ")?.split_once(": "));
    items
        .filter(|(_, reason)| !reason.trim().is_empty())
        .flat_map(|(names, _)| names.split('`').skip(1).step_by(2))
        .collect()
}

/// Leaves out the files and folders that are called `tests` or end with `_tests`, and inline modules of tests.
fn crate_lines(workspace: &Workspace, package: &Package) -> usize {
    let prefix = format!("{}/", package.folder);
    let is_test = |name: &str| name == "tests" || name.ends_with("_tests");
    let lines = workspace.sources().filter_map(|(file, source)| {
        let mut names = file.strip_prefix(&prefix)?.split(['/', '.']);
        (!names.any(is_test)).then(|| lines_without_tests(source))
    });
    lines.sum()
}

/// Relies on rustfmt: a module at the top level ends at the first `}` that begins a line.
fn lines_without_tests(source: &Source) -> usize {
    let lines: Vec<&str> = source.code_lines().map(str::trim_end).collect();
    let tests = |(at, line): (usize, &&str)| {
        let next = lines.get(at + 1)?;
        let begins = *line == "#[cfg(test)]" && next.contains("mod ") && next.ends_with('{');
        let mut rest = lines.iter().skip(at);
        Some(begins.then(|| rest.position(|line| *line == "}"))?? + 1)
    };
    lines.len() - lines.iter().enumerate().filter_map(tests).sum::<usize>()
}

/// A short table for people.
pub(super) fn report(workspace: &Workspace) -> String {
    let mut files = Vec::new();
    let mut functions = Vec::new();
    for (file, source) in workspace.sources() {
        files.push((count(source, 1, usize::MAX), file.to_owned()));
        let named = functions_of(source).into_iter();
        functions.extend(named.map(|(lines, name)| (lines, format!("{file} {name}"))));
    }
    let packages = workspace.packages.iter();
    let crates = packages.map(|it| (crate_lines(workspace, it), it.folder.clone()));
    let mut out = String::new();
    for (title, all) in [
        ("crates, lines without tests", crates.collect()),
        ("files, lines of code", files),
        ("functions, lines of code", functions),
    ] {
        let _infallible = writeln!(out, "longest {title}:");
        for (lines, name) in longest(all) {
            let _infallible = writeln!(out, "{lines:6} {name}");
        }
    }
    out
}

fn longest(mut all: Vec<Measured>) -> Vec<Measured> {
    all.sort_by_key(|(lines, _)| Reverse(*lines));
    all.truncate(SHOWN_COUNT);
    all
}

/// The functions of a file, from the line of `fn` to the line of the closing brace.
fn functions_of(source: &Source) -> Vec<Measured> {
    let tokens = source.tokens();
    let mut found = Vec::new();
    // Functions around the current token: name, first line, depth of the body's braces.
    let mut open: Vec<(&str, usize, usize)> = Vec::new();
    // A function whose body has not begun, and the brackets that are open inside its header: a
    // semicolon in one of them belongs to an array type.
    let mut header = None;
    let mut brackets = 0_i32;
    let mut depth = 0_usize;
    for (at, token) in tokens.iter().enumerate() {
        match token.text {
            "fn" if text_at(&tokens, at + 1) != "(" => {
                header = Some((text_at(&tokens, at + 1), token.line));
                brackets = 0;
            }
            "(" | "[" => brackets += 1,
            ")" | "]" => brackets -= 1,
            ";" if brackets == 0 => header = None,
            "{" => {
                depth += 1;
                open.extend(header.take().map(|(name, line)| (name, line, depth)));
            }
            "}" => {
                let closed = open.pop_if(|(_, _, inside)| *inside == depth);
                found.extend(
                    closed.map(|(name, first, _)| {
                        (count(source, first, token.line), name.to_owned())
                    }),
                );
                depth = depth.saturating_sub(1);
            }
            _ => {}
        }
    }
    found
}

/// Lines of code from `first` to `last`, counted from 1.
fn count(source: &Source, first: usize, last: usize) -> usize {
    let lines = (1..).zip(source.code_lines());
    lines
        .filter(|(line, text)| (first..=last).contains(line) && !text.trim().is_empty())
        .count()
}

#[cfg(test)]
mod tests {
    use super::super::source::Source;
    use super::{HEADING, MOST_CRATE_LINES, PAGE, Package, Workspace, crates, functions_of};

    #[test]
    fn a_crate_above_the_limit_needs_a_reason() {
        let full = "// a line\n".repeat(MOST_CRATE_LINES);
        let check = |file: &str, text: &str, page: &str, passes: bool| {
            let page = page.replace("HEADING", HEADING);
            let files = [("core/a/src/lib.rs", &*full), (file, text), (PAGE, &page)];
            let mut workspace = Workspace::of(&files);
            workspace.packages.push(Package {
                name: "chronik-a".to_owned(),
                folder: "core/a".to_owned(),
                ..Package::default()
            });
            let problems = crates(&workspace);
            assert_eq!(problems.is_empty(), passes, "{file} {page} {problems:?}");
        };
        let (file, inline) = (
            "core/a/src/b.rs",
            "#[cfg(test)]\nmod t {\n    {\n    }\n}\n",
        );
        check(file, "", "", true);
        check(file, "\n", "", false);
        check(file, inline, "", true);
        check(file, &format!("{inline}fn b() {{}}\n"), "", false);
        check(file, "#[cfg(test)]\nmod t;\nfn b() {\n}\n", "", false);
        check("core/a/src/b/tests.rs", "\n", "", true);
        check("core/a/src/b_tests.rs", "\n", "", true);
        check("core/a/tests/b.rs", "\n", "", true);
        check("core/ab/src/b.rs", "\n", "", true);
        check(file, "\n", "HEADING\n\n- `a`: it is one machine.", true);
        check(file, "\n", "HEADING\n- `b` and `a`: alike.", true);
        check(file, "\n", "HEADING\n- `a`: ", false);
        check(file, "\n", "HEADING\n- `b`: it has `a`.", false);
        check(file, "\n", "HEADING\n## Walks\n- `a`: elsewhere.", false);
    }

    #[test]
    fn functions_are_measured_without_blanks_and_comments() {
        let check = |text: &str, expected: &[(usize, &str)]| {
            let found = functions_of(&Source::new(text.to_owned()));
            let found: Vec<_> = found
                .iter()
                .map(|(lines, name)| (*lines, name.as_str()))
                .collect();
            assert_eq!(found, expected, "{text}");
        };
        check("fn a() {}", &[(1, "a")]);
        check("fn a() {\n\n // why\n b();\n}", &[(3, "a")]);
        check("trait T { fn a() -> u8; fn b() {\n} }", &[(2, "b")]);
        check("fn a(x: [u8; 2]) {\n}", &[(2, "a")]);
        check("fn a(f: fn(u8)) {\nfn b() {}\n}", &[(1, "b"), (3, "a")]);
        check("struct S { f: fn() }", &[]);
    }
}
