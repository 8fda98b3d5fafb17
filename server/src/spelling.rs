//! Kafka's tools take as an option what our commands take as their first argument. So `consume --topic t` means `consume t`,
//! and likewise for every command.

use std::ffi::OsString;

use clap::error::ErrorKind;
use clap::{ArgAction, ArgMatches, Command};

/// Parses the words of a command line, the program's name first. Only a line with an unknown option is rewritten.
///
/// # Errors
/// Those of the parser, which include a request for help.
pub(crate) fn parse(mut root: Command, words: Vec<OsString>) -> Result<ArgMatches, clap::Error> {
    match root.try_get_matches_from_mut(&words) {
        Err(error) if error.kind() == ErrorKind::UnknownArgument => {
            let words = respelled(&root, words).ok_or(error)?;
            root.try_get_matches_from(words)
        }
        parsed => parsed,
    }
}

/// Moves the values of the option that is named like the command's first argument to the place of that argument.
fn respelled(root: &Command, words: Vec<OsString>) -> Option<Vec<OsString>> {
    let mut words = words.into_iter();
    let (mut command, mut head) = (root, vec![words.next()?]);
    while command.has_subcommands() {
        let word = words.next()?;
        let value = takes_value(command, word.to_str()?).then(|| words.next());
        command = command.find_subcommand(&word).unwrap_or(command);
        head.push(word);
        head.extend(value.flatten());
    }
    let first = command.get_positionals().next()?;
    let name = first.get_value_names()?.first()?.split(['[', '=']).next()?;
    let option = format!("--{}", name.to_lowercase().replace('_', "-"));
    let (mut values, mut rest) = (Vec::new(), Vec::new());
    while let Some(word) = words.next() {
        let text = word.to_str().unwrap_or_default();
        match text.split_once('=') {
            Some((key, value)) if key == option => values.push(value.into()),
            None if text == option => values.push(words.next()?),
            None if text == "--" => rest.extend([word].into_iter().chain(&mut words)),
            Some(_) | None => rest.push(word),
        }
    }
    let fits = values.len() == 1 || matches!(first.get_action(), ArgAction::Append);
    let is_option = |it: &OsString| it.as_encoded_bytes().starts_with(b"-");
    (fits && !takes_value(command, &option) && !values.iter().any(is_option))
        .then(|| [head, values, rest].concat())
}

/// Whether the word is an option of the command whose value is the next word.
fn takes_value(command: &Command, word: &str) -> bool {
    command.get_opts().any(|it| {
        let aliases = it.get_all_aliases().into_iter().flatten();
        let mut longs = aliases.chain(it.get_long());
        longs.any(|long| word.strip_prefix("--") == Some(long))
            || it
                .get_short()
                .is_some_and(|short| word == format!("-{short}"))
    })
}
