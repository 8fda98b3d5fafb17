//! Chores of this repository, in plain Rust so that nothing else has to be installed:
//! `cargo xtask test`, `cargo xtask check`, `cargo xtask tidy`, `cargo xtask fix`, `cargo xtask mutants`, `cargo xtask race`.
#![expect(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a command line tool talks there"
)]

mod check;
mod mutants;
mod race;
mod test;
mod tidy;

use std::process::ExitCode;

const USAGE: &str = "\
usage: cargo xtask <command>

  test CRATE [NAME]   the tests of one crate, such as node, or those with NAME in their names
  check [STEP...]     the linters: format, tidy, python, clippy, doc; changes no file
  tidy                the repository's own rules alone; a second or two
  fix                 format and apply the suggestions of clippy and ruff
  mutants [NAME...]   whether the simulator finds every deliberate bug; all of them takes a while
    --quick           begin with the seeds in tools/sim/mutants.md, and do not look far
    --write           put the table into tools/sim/mutants.md
  race                Chronik beside Apache Kafka on this machine; an hour and more, which it wants for itself
    --nodes 3         three nodes of each, with faults that take root; --write takes it at any length
    --without-kafka   only Chronik and the reference
    --binaries DIR    take the programs from there, and build nothing
    --only NAME,...   these workloads: P1, or \"P2 8 x 64\"
    --rounds N        rounds, 5 without it
    --seconds S       length of a measurement, 1.2 without it; 2 with --nodes 3
    --quick           one round of 2 s each, to try it
    --dir DIR         where the servers' data is, on the disk to be measured; target/ without it
    --json FILE       write every single value
    --from FILE       show what such a file has, or docs/reference/benchmarks.json, and run nothing
    --write           put it into docs/reference/benchmarks.md and its JSON file; with --only, just those rows";

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let outcome = match args.as_slice() {
        ["test", name, filters @ ..] => test::run(name, filters),
        ["check", steps @ ..] => check::check(steps),
        ["tidy"] => tidy::run(),
        ["fix"] => check::fix(),
        ["mutants", options @ ..] => {
            mutants::Options::parse(options).and_then(|options| mutants::run(&options))
        }
        ["race", options @ ..] => {
            race::Options::parse(options).and_then(|options| race::run(&options))
        }
        ["help" | "--help" | "-h"] => {
            println!("{USAGE}");
            return ExitCode::SUCCESS;
        }
        _ => Err(USAGE.to_owned()),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(message) => {
            eprintln!("{message}");
            ExitCode::FAILURE
        }
    }
}
