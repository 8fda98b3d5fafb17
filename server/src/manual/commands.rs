//! `docs/reference/commands.md`, made of what the argument parser knows.

use clap::{Arg, Command};

use super::{check_page, plain, quoted, table};

#[test]
fn the_page_lists_every_command() {
    let mut root = crate::args::command().name("chronik");
    root.build();
    let overview = shown(&root).map(|it| {
        let about = it.get_about().map(ToString::to_string).unwrap_or_default();
        format!("[`{0}`](#chronik-{0}) | {1}", it.get_name(), plain(&about))
    });
    let common = root.get_arguments().filter(|it| it.is_global_set());
    let page = [
        table(HEAD, "Command | Purpose", overview),
        table(COMMON, "Option | Meaning", common.map(row)),
    ];
    let sections = shown(&root).map(|it| section(it, "##", "chronik"));
    let page: String = page.into_iter().chain(sections).collect();
    check_page("commands.md", &page);
}

fn shown(parent: &Command) -> impl Iterator<Item = &Command> {
    let commands = parent.get_subcommands();
    commands.filter(|it| !it.is_hide_set() && it.get_name() != "help")
}

/// A command, and those below it.
fn section(command: &Command, level: &str, parent: &str) -> String {
    let name = format!("{parent} {}", command.get_name());
    let about = command.get_long_about().or_else(|| command.get_about());
    let mut text = format!("\n{level} {name}\n\n{}\n", sentence(about));
    if shown(command).next().is_none() {
        let usage = command.clone().render_usage().to_string();
        let usage = usage.trim_start_matches("Usage: ");
        text += &format!("\n```text\n{usage}\n```\n");
    }
    let is_own = |it: &&Arg| !it.is_global_set() && !it.is_hide_set() && it.get_id() != "help";
    let arguments = command.get_arguments().filter(is_own);
    text += &table("", "Argument | Meaning", arguments.map(row));
    if let Some(more) = command.get_after_help() {
        text += &format!("\n```text\n{more}\n```\n");
    }
    text.extend(shown(command).map(|it| section(it, "###", &name)));
    text
}

fn row(argument: &Arg) -> String {
    let short = argument.get_short().map(|it| format!("-{it}"));
    let names = quoted(short.into_iter().chain([argument.to_string()]));
    let mut meaning = sentence(argument.get_long_help().or_else(|| argument.get_help()));
    if argument.get_action().takes_values() {
        let values = argument.get_possible_values();
        for value in values.iter().filter(|it| !it.is_hide_set()) {
            let help = value
                .get_help()
                .map(|it| format!(": {}", sentence(Some(it))));
            meaning += &format!("<br>`{}`{}", value.get_name(), help.unwrap_or_default());
        }
        let defaults = argument.get_default_values().iter();
        let defaults = quoted(defaults.map(|it| it.display()));
        if !defaults.is_empty() {
            meaning += &format!("<br>Default: {defaults}.");
        }
    }
    if let Some(variable) = argument.get_env() {
        meaning += &format!("<br>Variable: `{}`.", variable.display());
    }
    format!("{} | {meaning}", names.replace('|', "\\|"))
}

/// Clap takes the full stop off a help of one sentence.
fn sentence(help: Option<&clap::builder::StyledStr>) -> String {
    let help = help.map(|it| format!("{}.", it.to_string().trim_end_matches('.')));
    plain(&help.unwrap_or_default())
}

const HEAD: &str = "\
# Commands

One program is both the server and its command line. This page lists its commands and their options. `--help` prints the same text.

```sh
chronik topic create orders --partitions 6 --brokers localhost:9092
```

The program is called `chronik-server`. The packages also install it as `chronik`. [Errors](errors.md) explains the exit statuses.
";

const COMMON: &str = "
## Common options

Every command that talks to a cluster takes these, before or after its name.
";
