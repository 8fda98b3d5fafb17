//! What leads a new reader through the code: the path of a request in ARCHITECTURE.md, and the comments that say what a
//! module or a public type is for.

use super::Problem;
use super::edges::rank;
use super::source::{Source, text_at};
use super::workspace::Workspace;

const PAGE: &str = "ARCHITECTURE.md";

/// Every link like ``[`Type::function`](file.rs)`` names a function of that file.
pub(super) fn functions(workspace: &Workspace) -> Vec<Problem> {
    let links = workspace.text(PAGE).unwrap_or_default().split("[`").skip(1);
    let named = links.filter_map(|link| {
        let (name, rest) = link.split_once("`](")?;
        Some((name.split_once("::")?, rest.split_once(')')?.0))
    });
    let is_missing = |((owner, function), file): &((&str, &str), &str)| {
        let source = workspace.source(file);
        !source.is_some_and(|it| has(it, "impl", owner) && has(it, "fn", function))
    };
    let problem = |((owner, function), file)| format!("{PAGE}: {file} has no {owner}::{function}");
    named.filter(is_missing).map(problem).collect()
}

fn has(source: &Source, keyword: &str, name: &str) -> bool {
    let tokens = source.tokens();
    (0..tokens.len()).any(|at| text_at(&tokens, at) == keyword && text_at(&tokens, at + 1) == name)
}

/// Every module of the product opens with a comment, and every public type has one. Fields and functions get one only where
/// their name is not enough, so the lint `missing_docs` is off.
pub(super) fn comments(workspace: &Workspace) -> Vec<Problem> {
    let mut problems = Vec::new();
    let is_product = |file: &str| rank(file).is_some() && !file.contains("test");
    for (file, source) in workspace.sources().filter(|(file, _)| is_product(file)) {
        if !source.text().starts_with("//!") {
            problems.push(format!("{file}: open with a `//!` comment on its job"));
        }
        let unexplained = unexplained_types(source);
        problems
            .extend(unexplained.map(|line| format!("{file}:{line}: say what this type is for")));
    }
    problems
}

/// The lines, from 1, of public types without a doc comment. Those inside macros are indented, and left out.
fn unexplained_types(source: &Source) -> impl Iterator<Item = usize> {
    const TYPES: [&str; 4] = ["pub struct ", "pub enum ", "pub trait ", "pub type "];
    let mut has_comment = false;
    let lines = (1..).zip(source.text().lines().zip(source.code_lines()));
    lines.filter_map(move |(number, (text, code))| {
        let is_unexplained = !has_comment && TYPES.iter().any(|it| code.starts_with(it));
        // Attributes stand between a comment and its item.
        let is_attribute = code.starts_with(['#', ' ', ')']);
        has_comment = text.starts_with("///") || (has_comment && is_attribute);
        is_unexplained.then_some(number)
    })
}

#[cfg(test)]
mod tests {
    use super::super::workspace::Workspace;
    use super::{PAGE, comments, functions};

    #[test]
    fn a_named_function_is_in_its_file() {
        for (link, expected) in [
            ("[`Loop::read`](a.rs)", 0),
            ("[`Loop::write`](a.rs)", 1),
            ("[`Hub::read`](a.rs)", 1),
            ("[`Loop::read`](b.rs)", 1),
            ("[`a.rs`](a.rs)", 0),
        ] {
            let code = "impl Loop { fn read() {} } // fn write";
            let problems = functions(&Workspace::of(&[(PAGE, link), ("a.rs", code)]));
            assert_eq!(problems.len(), expected, "{link}");
        }
    }

    #[test]
    fn modules_and_public_types_have_comments() {
        for (code, expected) in [
            (
                "//! Job.\n/// Why.\n#[derive(\n    Debug,\n)]\npub struct A;",
                0,
            ),
            (
                "//! Job.\nstruct A;\npub(crate) enum B {}\npub fn c() {}",
                0,
            ),
            ("/// Why.\npub struct A;", 1),
            ("//! Job.\n/// Why.\npub struct A;\npub trait B {}", 1),
        ] {
            let problems = comments(&Workspace::of(&[("core/a/src/lib.rs", code)]));
            assert_eq!(problems.len(), expected, "{code}");
        }
    }
}
