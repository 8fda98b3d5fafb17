//! Every `chronik` command in a shell block of any page is one that the argument parser takes.

use std::iter::Peekable;
use std::str::Chars;

use clap::error::ErrorKind;
use pulldown_cmark::{CodeBlockKind, Event, Parser, Tag, TagEnd};

use super::{files, repository};
use crate::args;

#[test]
fn the_commands_of_all_pages_parse() {
    let (mut count, mut problems) = (0, Vec::new());
    for file in files(repository(), "md") {
        let name = file.strip_prefix(repository()).unwrap().display();
        for (line, arguments) in calls(&std::fs::read_to_string(&file).unwrap()) {
            count += 1;
            problems.extend(refusal(&arguments).map(|why| format!("{name}:{line}: {why}")));
        }
    }
    assert!(count > 50, "the walk lost the commands");
    let advice = "If such a block is output or a synopsis, give it the language `text`.";
    assert!(problems.is_empty(), "\n{}\n{advice}", problems.join("\n"));
}

#[test]
fn wrong_commands_are_found_wherever_a_shell_would_run_them() {
    let check = |block: &str, expected: &[usize]| {
        let calls = calls(&format!("Text\n\n```{block}\n```\n")).into_iter();
        let wrong = calls.filter(|(_, arguments)| refusal(arguments).is_some());
        let lines: Vec<usize> = wrong.map(|(line, _)| line).collect();
        assert_eq!(lines, expected, "{block}");
    };
    check("\nchronik topic list # all\nchronik topic lsit", &[5]);
    check("sh\r\nchronik topic \\\r\n list\r\nchronik \\\r\n x", &[6]);
    check("console\n$ chronik --help\nchronik 1\n$ chronik x", &[6]);
    check("text\nchronik x", &[]);
    check("\nseq 3 | A=1 bin/chronik-server x && chronik y", &[4, 4]);
    check("\nuntil chronik x; do a=\"$(chronik y)\"; done", &[4, 4]);
    check("\nsudo -u chronik chronik topic x", &[4]);
    check("\nsystemctl start chronik\nchronik.memory.bytes=1", &[]);
    check("\nchronik standalone > log 2>&1 < /dev/null &", &[]);
    check("\nchronik dev --data-dir \"c d; #\\\" e\"'f g'\\ h", &[]);
    check("\nchronik dev --nodes ${N}\nchronik topic list $LOGIN", &[]);
    check("\nchronik --kafka-port 1 topic list", &[4]);
}

/// What the parser has against these arguments. A variable may stand for a value, or for options that change nothing.
fn refusal(arguments: &[String]) -> Option<String> {
    let parse = |arguments: Vec<&String>| {
        let words = arguments.iter().map(|it| it.replace(EXPANSION, "1"));
        let words = std::iter::once("chronik".to_owned()).chain(words);
        let matches = args::command().try_get_matches_from(words);
        let error = matches.and_then(|it| args::understand(&it)).err()?;
        let kind = error.kind();
        (kind != ErrorKind::DisplayHelp && kind != ErrorKind::DisplayVersion).then_some(error)
    };
    let error = parse(arguments.iter().collect())?.to_string();
    parse(arguments.iter().filter(|it| *it != EXPANSION).collect())?;
    let why = error.split("\n\n").next().unwrap_or_default();
    let why = why.split_whitespace().collect::<Vec<_>>().join(" ");
    let shown = arguments.join(" ").replace(EXPANSION, "$");
    Some(format!("chronik {shown}: {why}"))
}

/// The arguments of each call of the program on a page, with its line.
fn calls(page: &str) -> Vec<(usize, Vec<String>)> {
    let parser = args::command();
    let mut found = Vec::new();
    for (line, text) in shell_lines(page) {
        let mut commands = Vec::new();
        split(&mut text.chars().peekable(), &mut commands);
        for words in commands {
            let is_prefix = |it: &&String| it.contains('=') || PREFIXES.contains(&it.as_str());
            let first = words.iter().take_while(is_prefix).count();
            // Further on it may be a user, an image or a service.
            let is_call = |place: &usize| {
                let next = words.get(place + 1);
                matches!(
                    words[*place].rsplit('/').next(),
                    Some("chronik" | "chronik-server")
                ) && (*place == first
                    || next.is_some_and(|it| parser.find_subcommand(it).is_some()))
            };
            let call = (first..words.len()).find(is_call);
            found.extend(call.map(|place| (line, words[place + 1..].to_vec())));
        }
    }
    found
}

/// What is typed in the shell blocks of a page, with the number of its first line. In a block with prompts the rest is output.
fn shell_lines(page: &str) -> Vec<(usize, String)> {
    let (mut found, mut block) = (Vec::new(), String::new());
    let mut first_line = None;
    for (event, range) in Parser::new(page).into_offset_iter() {
        if let Event::Start(Tag::CodeBlock(CodeBlockKind::Fenced(language))) = &event {
            block.clear();
            let line = page[..range.start].matches('\n').count() + 2;
            first_line = SHELLS.contains(&&**language).then_some(line);
        } else if let Event::Text(text) = &event {
            block += text;
        } else if event == Event::End(TagEnd::CodeBlock)
            && let Some(first) = first_line.take()
        {
            let has_prompts = block.lines().any(|line| line.starts_with("$ "));
            let prompt = if has_prompts { "$ " } else { "" };
            let mut lines = (first..).zip(block.lines());
            while let Some((number, line)) = lines.next() {
                let mut line = line.to_owned();
                while line.ends_with('\\') {
                    line.pop();
                    line += lines.next().unwrap_or_default().1;
                }
                found.extend(line.strip_prefix(prompt).map(|it| (number, it.to_owned())));
            }
        }
    }
    found
}

/// Adds the words of each simple command up to the end of the line, or up to a closing parenthesis. Redirections are left out.
fn split(line: &mut Peekable<Chars<'_>>, commands: &mut Vec<Vec<String>>) {
    let (mut words, mut is_target) = (Vec::new(), false);
    while let Some(&next) = line.peek() {
        if next == '#' {
            break;
        } else if !ENDS_A_WORD.contains(next) {
            let word = word(line, commands);
            let is_descriptor = word == "2" && line.peek() == Some(&'>');
            if !std::mem::take(&mut is_target) && !is_descriptor {
                words.push(word);
            }
            continue;
        }
        line.next();
        match next {
            ')' => break,
            '(' => split(line, commands),
            '<' | '>' => is_target = true,
            '|' | '&' | ';' if !is_target => commands.push(std::mem::take(&mut words)),
            _ => {}
        }
        is_target &= next != '(';
    }
    commands.push(words);
}

/// The next word without its quotes. The commands within it are added to `commands`.
fn word(line: &mut Peekable<Chars<'_>>, commands: &mut Vec<Vec<String>>) -> String {
    let (mut word, mut quote) = (String::new(), None);
    while let Some(next) = line.next_if(|it| quote.is_some() || !ENDS_A_WORD.contains(*it)) {
        match (quote, next) {
            (None, '\'' | '"') => quote = Some(next),
            (Some(open), _) if next == open => quote = None,
            (None | Some('"'), '\\') => word.extend(line.next()),
            (None | Some('"'), '$') => {
                word += EXPANSION;
                let is_of_name = |it: &char| it.is_ascii_alphanumeric() || "_{}!".contains(*it);
                if line.next_if_eq(&'(').is_some() {
                    split(line, commands);
                } else {
                    while line.next_if(is_of_name).is_some() {}
                }
            }
            _ => word.push(next),
        }
    }
    word
}

/// Languages of the blocks that are checked.
const SHELLS: [&str; 5] = ["", "bash", "console", "sh", "shell"];
/// Words that a command can follow.
const PREFIXES: [&str; 13] = [
    "!", "{", "do", "else", "env", "exec", "if", "nohup", "sudo", "then", "time", "until", "while",
];
const ENDS_A_WORD: &str = " \t|&;()<>";
/// Stands for what a shell would put in the place of a variable or a command.
const EXPANSION: &str = "\0";
