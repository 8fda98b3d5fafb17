//! `fuzz`: libFuzzer on the targets of `chronik-hostile`, one group after another. Each keeps its corpus in `target/fuzz`.

use std::process::Command;

use crate::tidy;

const GROUPS: &str = include_str!("../../tools/hostile/groups.txt");
const USUAL_SECONDS: u32 = 600;
/// Naming the server gives the dependencies the features that they have in the dev build.
const BUILD: [&str; 6] = [
    "build",
    "--locked",
    "--package=chronik-server",
    "--package=chronik-hostile",
    "--features=chronik-hostile/libfuzzer",
    "--example=fuzz",
];
/// An input has at most 256 KiB and 60 s. With so many edges, the entropic schedule would take most of the time.
const FLAGS: [&str; 5] = [
    "-max_len=262144",
    "-timeout=60",
    "-entropic=0",
    "-print_funcs=0",
    "-print_final_stats=1",
];

/// Builds the fuzzer and runs the groups that `arguments` name, or all. It stops at the first finding.
pub(crate) fn run(arguments: &[&str]) -> Result<(), String> {
    let known: Vec<_> = GROUPS
        .lines()
        .filter_map(|it| it.split(':').next())
        .collect();
    let (mut groups, mut seconds, mut builds) = (Vec::new(), USUAL_SECONDS, true);
    let mut arguments = arguments.iter().copied();
    while let Some(argument) = arguments.next() {
        match argument {
            "--no-build" => builds = false,
            "--seconds" => {
                let given = arguments.next().and_then(|it| it.parse().ok());
                seconds = given
                    .filter(|it| *it > 0)
                    .ok_or("--seconds needs a number above 0")?;
            }
            group if known.contains(&group) => groups.push(group),
            other => {
                return Err(format!(
                    "no group is called {other}; there are: {}",
                    known.join(", ")
                ));
            }
        }
    }
    let root = tidy::root();
    let target = root.join(std::env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into()));
    if builds {
        let wrapper = root.join("tools/hostile/instrument");
        succeed(
            tidy::cargo_command()
                .args(BUILD)
                .env("RUSTC_WORKSPACE_WRAPPER", wrapper),
        )?;
    }
    for group in if groups.is_empty() { known } else { groups } {
        println!("==> {group}, {seconds} s");
        let corpus = format!("target/fuzz/{group}");
        std::fs::create_dir_all(root.join(&corpus))
            .map_err(|error| format!("cannot create {corpus}: {error}"))?;
        let own = [
            format!("-max_total_time={seconds}"),
            format!("-artifact_prefix={corpus}-"),
            corpus,
        ];
        let mut fuzzer = Command::new(target.join("debug/examples/fuzz"));
        succeed(fuzzer.env("CHRONIK_FUZZ", group).args(FLAGS).args(own))?;
    }
    Ok(())
}

fn succeed(command: &mut Command) -> Result<(), String> {
    let program = command.get_program().display().to_string();
    match command.current_dir(tidy::root()).status() {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(format!("{program}: {status}")),
        Err(error) => Err(format!("cannot start {program}: {error}")),
    }
}
