//! Which crate may import which. Everything that ARCHITECTURE.md does not draw is forbidden, test and build
//! dependencies included.

use std::collections::BTreeSet;

use super::Problem;
use super::workspace::{Kind, Workspace};

const DRAWING: &str = "ARCHITECTURE.md";
const ARROW: &str = "->";
const TEST_ARROW: &str = "~>";

/// What stands beside the broker. A feature's other crates have its name before a `-`.
const FEATURES: [&str; 10] = [
    "admin", "backup", "cli", "console", "mirror", "registry", "rest", "schema", "search", "table",
];

/// The top folders of the product. Each imports only from itself and from those behind it.
const FOLDERS: [&str; 7] = [
    "server", "commands", "features", "shell", "client", "system", "core",
];

/// The place in [`FOLDERS`] of the folder that has this path; `None` for tools and tests.
pub(super) fn rank(path: &str) -> Option<usize> {
    let top = path.split('/').next()?;
    FOLDERS.iter().position(|it| *it == top)
}

/// Imports between the top folders go one way.
pub(super) fn folders(workspace: &Workspace) -> Vec<Problem> {
    let mut problems = Vec::new();
    for package in &workspace.packages {
        let is_imported = |name: &str| package.dependencies.iter().any(|it| it.name == name);
        for other in workspace.packages.iter().filter(|it| is_imported(&it.name)) {
            let ranks = rank(&package.folder).zip(rank(&other.folder));
            if ranks.is_some_and(|(from, to)| to < from) {
                problems.push(format!(
                    "{}/Cargo.toml: it imports {}, against the order {}",
                    package.folder,
                    other.folder,
                    FOLDERS.join(", ")
                ));
            }
        }
    }
    problems
}

/// Every import between our crates is drawn.
pub(super) fn imports(workspace: &Workspace) -> Vec<Problem> {
    let Some(drawn) = workspace.text(DRAWING).and_then(drawn_edges) else {
        return vec![format!(
            "{DRAWING}: no block ```edges with lines like `protocol -> model`"
        )];
    };
    let ours: BTreeSet<&str> = workspace.packages.iter().map(|p| p.name.as_str()).collect();
    let mut problems = Vec::new();
    for package in &workspace.packages {
        let from = short_name(&package.name);
        let imported = package
            .dependencies
            .iter()
            .filter(|d| ours.contains(d.name.as_str()));
        for dependency in imported {
            let to = short_name(&dependency.name);
            let has = |arrow| drawn.contains(&edge(from, arrow, to));
            if !(to == from || has(ARROW) || (dependency.kind == Kind::Dev && has(TEST_ARROW))) {
                problems.push(format!(
                    "{}/Cargo.toml: {from} -> {to} is not an allowed edge ({DRAWING})",
                    package.folder
                ));
            }
        }
    }
    problems
}

/// No chain of drawn edges leads from the broker to a feature, so the broker can be read and built alone.
pub(super) fn broker_alone(workspace: &Workspace) -> Vec<Problem> {
    let drawn = workspace
        .text(DRAWING)
        .and_then(drawn_edges)
        .unwrap_or_default();
    let (mut reached, mut pending, mut problems) = (BTreeSet::new(), vec!["broker"], Vec::new());
    while let Some(importer) = pending.pop() {
        for (from, arrow, to) in drawn.iter().filter(|(from, ..)| from == importer) {
            if to
                .split('-')
                .next()
                .is_some_and(|it| FEATURES.contains(&it))
            {
                problems.push(format!(
                    "{DRAWING}: {from} {arrow} {to} makes the broker depend on a feature"
                ));
            } else if reached.insert(to) {
                pending.push(to);
            }
        }
    }
    problems
}

type Edge = (String, &'static str, String);

fn edge(from: &str, arrow: &'static str, to: &str) -> Edge {
    (from.trim().to_owned(), arrow, to.trim().to_owned())
}

/// Reads lines `a, b -> c, d` and `a ~> b` of the first ```` ```edges ```` block; `None` without one.
fn drawn_edges(text: &str) -> Option<BTreeSet<Edge>> {
    let mut lines = text.lines().skip_while(|line| line.trim() != "```edges");
    lines.next()?;
    let block = lines.take_while(|line| line.trim() != "```");
    let mut edges = BTreeSet::new();
    for line in block {
        for arrow in [ARROW, TEST_ARROW] {
            let (left, right) = line.split_once(arrow).unwrap_or_default();
            let importers = left.split(',').filter(|from| !from.is_empty());
            edges.extend(
                importers.flat_map(|from| right.split(',').map(|to| edge(from, arrow, to))),
            );
        }
    }
    Some(edges)
}

/// A package's name in the drawing.
fn short_name(package: &str) -> &str {
    package.strip_prefix("chronik-").unwrap_or(package)
}

#[cfg(test)]
mod tests {
    use super::super::workspace::{Dependency, Kind, Package, Workspace};
    use super::{DRAWING, broker_alone, folders, imports};

    #[test]
    fn no_folder_imports_one_before_it() {
        for (from, to, expected) in [
            ("shell/a", "core/b", 0),
            ("shell/a", "shell/b", 0),
            ("client/a", "shell/b", 1),
            ("features/a", "commands/b", 1),
            ("core/a", "tools/b", 0),
        ] {
            let package = |folder: &str, dependencies| Package {
                name: folder.to_owned(),
                folder: folder.to_owned(),
                dependencies,
                ..Package::default()
            };
            let (name, kind) = (to.to_owned(), Kind::Normal);
            let importer = package(from, vec![Dependency { name, kind }]);
            let workspace = Workspace::of_packages(vec![importer, package(to, Vec::new())]);
            assert_eq!(folders(&workspace).len(), expected, "{from} -> {to}");
        }
    }

    #[test]
    fn only_drawn_edges_are_allowed() {
        let check = |from: &str, to: &str, kind: Kind, allowed: bool| {
            let package = |name: &str| Package {
                name: name.to_owned(),
                ..Package::default()
            };
            let dependencies = vec![
                Dependency {
                    name: to.to_owned(),
                    kind,
                },
                Dependency {
                    name: "bytes".to_owned(),
                    kind: Kind::Normal,
                },
            ];
            let mut workspace =
                Workspace::of(&[(DRAWING, include_str!("../../../ARCHITECTURE.md"))]);
            workspace.packages = vec![
                Package {
                    dependencies,
                    ..package(from)
                },
                package(to),
            ];
            assert_eq!(imports(&workspace).is_empty(), allowed, "{from} -> {to}");
        };
        check("chronik-storage", "chronik-model", Kind::Normal, true);
        check(
            "chronik-storage",
            "chronik-replication",
            Kind::Normal,
            false,
        );
        check("chronik-storage", "chronik-protocol", Kind::Dev, false);
        check("chronik-model", "chronik-storage", Kind::Build, false);
        check("chronik-server", "chronik-node", Kind::Normal, true);
        check("chronik-server", "chronik-protocol", Kind::Normal, false);
        // The state machines never import each other, so they compile side by side.
        check("chronik-shard", "chronik-frontend", Kind::Dev, false);
        // The broker reads frames through `node`, and sees no wire structs.
        check("chronik-broker", "chronik-protocol", Kind::Normal, false);
        check("chronik-broker", "chronik-console", Kind::Normal, false);
        check("chronik-console", "chronik-broker", Kind::Normal, false);
        check("chronik-cli", "chronik-node", Kind::Normal, false);
        check("chronik-storage", "chronik-sim-disk", Kind::Dev, true);
        check("chronik-storage", "chronik-sim-disk", Kind::Normal, false);
        check("chronik-storage", "chronik-sim-disk", Kind::Build, false);
        check("chronik-sim", "chronik-node", Kind::Normal, true);
        check("xtask", "chronik-model", Kind::Normal, false);
        check("a-test-suite", "chronik-model", Kind::Dev, false);
    }

    #[test]
    fn no_chain_of_edges_leads_from_the_broker_to_a_feature() {
        let check = |lines: &str, expected: usize| {
            let page = format!("```edges\nbroker -> http\nhttp -> client\n{lines}\n```\n");
            let problems = broker_alone(&Workspace::of(&[(DRAWING, &page)]));
            assert_eq!(problems.len(), expected, "{problems:?}");
        };
        check("console -> client, search", 0);
        check("client -> model, search", 1);
        check("http, client -> registry-client", 2);
        check("```\nclient -> search", 0);
        assert_eq!(imports(&Workspace::of(&[(DRAWING, "no block")])).len(), 1);
    }
}
