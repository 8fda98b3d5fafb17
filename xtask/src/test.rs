//! `test`: the tests of one crate, built with the libraries that `cargo test` and the dev server have.
//!
//! `cargo test -p CRATE` resolves the features of dependencies for that crate alone, and so compiles the whole tree again.
//! Naming the server too gives every crate the same features. Naming the crate's targets keeps the server from being built.

use serde_json::Value;

use crate::check::cargo;
use crate::tidy;

/// It has every dependency whose features differ between crates.
const SERVER: &str = "chronik-server";
/// The server and the tools. The load generator's librdkafka would change the features of what the server uses.
pub(crate) const ALL_BUT_BENCH: &[&str] = &["--workspace", "--exclude=chronik-bench"];

/// Runs the tests of a crate, such as `shard`, whose names contain one of `filters`.
pub(crate) fn run(name: &str, filters: &[&str]) -> Result<(), String> {
    let packages = packages()?;
    let is_meant = |it: &&Value| it["name"] == name || it["name"] == format!("chronik-{name}");
    let Some(package) = packages.iter().find(is_meant) else {
        let names = packages.iter().filter_map(|it| it["name"].as_str());
        let names: Vec<_> = names.map(|it| it.trim_start_matches("chronik-")).collect();
        return Err(format!(
            "no crate is called {name}; there are: {}",
            names.join(", ")
        ));
    };
    let targets = targets(package);
    let mut args = vec!["test", "--quiet", "-p", SERVER, "-p"];
    args.extend(package["name"].as_str());
    args.extend(targets.iter().map(String::as_str));
    args.push("--");
    args.extend(filters);
    cargo(&args)
}

/// The arguments of cargo that choose a package's library, programs and integration tests.
fn targets(package: &Value) -> Vec<String> {
    let targets = package["targets"].as_array().into_iter().flatten();
    let argument = |target: &Value| match target["kind"][0].as_str()? {
        "lib" => Some("--lib".to_owned()),
        kind @ ("bin" | "test") => Some(format!("--{kind}={}", target["name"].as_str()?)),
        _ => None,
    };
    targets.filter_map(argument).collect()
}

fn packages() -> Result<Vec<Value>, String> {
    let listed = ask_cargo(&["metadata", "--no-deps", "--format-version=1"])?;
    let mut metadata: Value = serde_json::from_str(&listed).map_err(|error| error.to_string())?;
    serde_json::from_value(metadata["packages"].take()).map_err(|error| error.to_string())
}

fn ask_cargo(args: &[&str]) -> Result<String, String> {
    let output = tidy::cargo_command()
        .args(args)
        .current_dir(tidy::root())
        .output()
        .map_err(|error| format!("cannot start cargo: {error}"))?;
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&output.stderr).into_owned());
    }
    String::from_utf8(output.stdout).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::{ALL_BUT_BENCH, SERVER, ask_cargo};

    /// Each package that such a build has, with its features.
    fn features(selection: &[&str]) -> BTreeSet<String> {
        let tree = ["tree", "--locked", "--prefix=none", "--format={p} {f}"];
        let listed = ask_cargo(&[&tree, selection].concat()).unwrap();
        let lines = listed.lines().filter(|line| !line.is_empty());
        lines.map(|line| line.replace(" (*)", "")).collect()
    }

    #[test]
    fn the_server_alone_has_the_features_of_cargo_test() {
        let server = features(&["-p", SERVER, "--edges=no-dev"]);
        let all = features(ALL_BUT_BENCH);
        let others: Vec<_> = server.difference(&all).collect();
        assert!(
            others.is_empty(),
            "`cargo test` has more features of these, so it compiles all again; name them in Cargo.toml: {others:#?}"
        );
    }
}
