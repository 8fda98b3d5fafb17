//! A scenario is a seed, and gets another history when the simulated clients change. So each names a test that does not.

use std::collections::BTreeSet;

use super::Problem;
use super::source::Token;
use super::workspace::Workspace;

const FOLDER: &str = "tools/sim/scenarios/";

/// Every kept scenario has a line `test NAME`, and each such test exists.
pub(super) fn guarded(workspace: &Workspace) -> Vec<Problem> {
    let sources = workspace.sources();
    let tests: BTreeSet<&str> = sources.flat_map(|(_, it)| tests(&it.tokens())).collect();
    let mut problems = Vec::new();
    let files = workspace.texts_in(FOLDER);
    for (file, text) in files.filter(|(file, _)| file.ends_with(".scenario")) {
        let named = (1..)
            .zip(text.lines())
            .filter_map(|(number, line)| Some((number, line.strip_prefix("test ")?.trim())));
        let named: Vec<(usize, &str)> = named.collect();
        if named.is_empty() {
            problems.push(format!(
                "{file}: add a line `test NAME` with a test that fails without the fix"
            ));
        }
        let unknown = named.iter().filter(|(_, name)| !tests.contains(name));
        problems
            .extend(unknown.map(|(line, name)| format!("{file}:{line}: there is no test {name}")));
    }
    problems
}

/// The names in `#[test] fn name`.
fn tests<'a>(tokens: &[Token<'a>]) -> Vec<&'a str> {
    const HEAD: [&str; 5] = ["#", "[", "test", "]", "fn"];
    let names = tokens.windows(HEAD.len() + 1).filter_map(|shape| {
        let (name, head) = shape.split_last()?;
        head.iter().map(|it| it.text).eq(HEAD).then_some(name.text)
    });
    names.collect()
}

#[cfg(test)]
mod tests {
    use super::guarded;
    use crate::tidy::workspace::Workspace;

    #[test]
    fn a_scenario_names_tests_that_exist() {
        let file = "tools/sim/scenarios/a.scenario";
        let code = "#[test]\nfn holds() {}\nfn helps() {}\n// #[test] fn went() {}";
        let check = |scenario: &str, expected: &[&str]| {
            let workspace = Workspace::of(&[(file, scenario), ("core/a/src/a.rs", code)]);
            let expected: Vec<_> = expected.iter().map(|it| format!("{file}{it}")).collect();
            assert_eq!(guarded(&workspace), expected, "{scenario}");
        };
        check("test   holds\nseed 1", &[]);
        check("test holds\ntest helps", &[":2: there is no test helps"]);
        check("test went", &[":1: there is no test went"]);
        check(
            "# test holds\nseed 1",
            &[": add a line `test NAME` with a test that fails without the fix"],
        );
    }
}
