//! Tells the program which commit its sources are from, in `BUILT_FROM`.
//!
//! It runs again when a source changes, and then this crate is compiled anyway. It does not watch `.git`, because each
//! commit would compile the crate once more. So the commit is the one at which the sources were last compiled.

use std::path::Path;
use std::process::Command;

// Only its features are needed: Cargo.toml says why.
use regex_automata as _;

const ROOT: &str = "..";
/// What the server is made of, as git's path patterns.
const SOURCES: [&str; 11] = [
    "Cargo.lock",
    "Cargo.toml",
    "client",
    "commands",
    "core",
    "features",
    "server",
    "shell",
    "system",
    ":!*tests.rs",
    ":!*/tests/*",
];

fn main() {
    println!("cargo::rerun-if-env-changed=SOURCE_COMMIT");
    let given = std::env::var("SOURCE_COMMIT").ok();
    let commit = given.filter(|it| !it.is_empty()).or_else(of_git);
    let commit = commit.as_deref().unwrap_or("unknown");
    println!("cargo::rustc-env=BUILT_FROM={commit}");
}

fn of_git() -> Option<String> {
    let list = ["ls-files", "--cached", "--others", "--exclude-standard"];
    for file in git(&list, &SOURCES)?.lines() {
        // Cargo takes a missing file for one that changes all the time.
        let path = Path::new(ROOT).join(file);
        if path.is_file() {
            println!("cargo::rerun-if-changed={}", path.display());
        }
    }
    let commit = git(
        &["rev-list", "-1", "--abbrev-commit", "--abbrev=12", "HEAD"],
        &[],
    )?;
    let changes = git(&["status", "--porcelain"], &SOURCES)?;
    Some(commit + if changes.is_empty() { "" } else { "-dirty" })
}

/// What git prints; `None` without git, or if the sources are no repository of their own.
fn git(arguments: &[&str], paths: &[&str]) -> Option<String> {
    let mut git = Command::new("git");
    git.current_dir(ROOT)
        .args(["--git-dir=.git", "--no-optional-locks"]);
    let output = git.args(arguments).arg("--").args(paths).output().ok()?;
    let text = String::from_utf8_lossy(&output.stdout).trim().to_owned();
    output.status.success().then_some(text)
}
