//! `ssl.principal.mapping.rules` (KIP-371): how the subject of a certificate becomes the name of a user.

use regex::{Captures, Regex};

use super::TlsError;

/// The rules in their order. The first that matches all of a subject decides.
#[derive(Debug, Clone)]
pub struct MappingRules(Vec<Rule>);

#[derive(Debug, Clone)]
enum Rule {
    /// `DEFAULT`.
    Subject,
    Replace {
        /// The pattern, for all of a subject.
        whole: Regex,
        pattern: Regex,
        replacement: Vec<Part>,
        case: Option<Case>,
        /// It has `(?i)`, and so matches only ASCII: here the Kelvin sign would be a `k`, and in Java it is none.
        folds: bool,
    },
}

/// Changes the case of a name.
type Case = fn(&str) -> String;

#[derive(Debug, Clone)]
enum Part {
    Letter(char),
    Group(usize),
}

impl MappingRules {
    /// Reads `RULE:pattern/replacement/[LU]` and `DEFAULT`, with commas between them.
    ///
    /// # Errors
    /// The text has another form, or a pattern needs look-around or back references.
    pub fn parse(text: &str) -> Result<Self, TlsError> {
        let (mut rest, mut rules) = (text, Vec::new());
        loop {
            rest = rest.trim_start_matches(|it: char| it == ',' || it.is_whitespace());
            if rest.is_empty() {
                return Ok(Self(rules));
            }
            let wrong = |why| TlsError(format!("ssl.principal.mapping.rules: at {rest:?}: {why}"));
            let (rule, behind) = rule(rest).map_err(wrong)?;
            rest = behind.trim_start();
            if !rest.is_empty() && !rest.starts_with(',') {
                return Err(TlsError(format!(
                    "ssl.principal.mapping.rules: at {rest:?}: {FORM}"
                )));
            }
            rules.push(rule);
        }
    }

    /// The user's name; `None` if no rule matches.
    #[must_use]
    pub fn apply(&self, subject: &str) -> Option<String> {
        self.0.iter().find_map(|rule| match rule {
            Rule::Subject => Some(subject.to_owned()),
            Rule::Replace {
                whole,
                pattern,
                replacement,
                case,
                folds,
            } => ((!folds || subject.is_ascii()) && whole.is_match(subject)).then(|| {
                let name = replace_all(pattern, replacement, subject);
                case.map_or_else(|| name.clone(), |change| change(&name))
            }),
        })
    }
}

const FORM: &str =
    "write DEFAULT or RULE:pattern/replacement/ with an optional L or U, and commas between rules";

/// The first rule of a text, and what is behind it.
fn rule(text: &str) -> Result<(Rule, &str), String> {
    if let Some(rest) = text.strip_prefix("DEFAULT") {
        return Ok((Rule::Subject, rest));
    }
    let (pattern, rest) = text.strip_prefix("RULE:").and_then(field).ok_or(FORM)?;
    let (replacement, rest) = field(rest).ok_or(FORM)?;
    let (case, rest): (Option<Case>, _) = match rest.split_at_checked(1) {
        Some(("L", rest)) => (Some(str::to_lowercase), rest),
        Some(("U", rest)) => (Some(str::to_uppercase), rest),
        _ => (None, rest),
    };
    let compile = |pattern: &str| {
        Regex::new(pattern).map_err(|error| {
            let error = error.to_string();
            let why = error.lines().last().unwrap_or_default();
            format!(
                "the pattern can not be used: {}",
                why.trim_start_matches("error: ")
            )
        })
    };
    let source = of_java(pattern);
    let pattern = compile(&source)?;
    let has_flag = |group: &str| {
        group
            .chars()
            .take_while(char::is_ascii_alphabetic)
            .any(|it| it == 'i')
    };
    let rule = Rule::Replace {
        folds: source.split("(?").skip(1).any(has_flag),
        whole: compile(&format!(r"\A(?:{source})\z"))?,
        replacement: parts(replacement, &pattern)
            .ok_or(r"the replacement has a $ without a group: write \$ for the sign itself")?,
        pattern,
        case,
    };
    Ok((rule, rest))
}

/// Splits at the first slash that no backslash protects.
fn field(text: &str) -> Option<(&str, &str)> {
    let mut letters = text.char_indices();
    loop {
        match letters.next()? {
            (_, '\\') => drop(letters.next()),
            (place, '/') => return Some((&text[..place], &text[place + 1..])),
            _ => {}
        }
    }
}

/// A pattern with the meaning that Java gives it: its classes are ASCII, and it quotes with `\Q` and `\E`.
fn of_java(pattern: &str) -> String {
    const CLASSES: [(&str, &str); 15] = [
        ("d", "[[:digit:]]"),
        ("D", "[[:^digit:]]"),
        ("s", "[[:space:]]"),
        ("S", "[[:^space:]]"),
        ("w", "[[:word:]]"),
        ("W", "[[:^word:]]"),
        ("p{Alnum}", "[[:alnum:]]"),
        ("p{Alpha}", "[[:alpha:]]"),
        ("p{Digit}", "[[:digit:]]"),
        ("p{Lower}", "[[:lower:]]"),
        ("p{Punct}", "[[:punct:]]"),
        ("p{Space}", "[[:space:]]"),
        ("p{Upper}", "[[:upper:]]"),
        ("<", "<"),
        (">", ">"),
    ];
    let (mut rest, mut written) = (pattern, String::new());
    while let Some((before, escape)) = rest.split_once('\\') {
        written += before;
        if let Some(quote) = escape.strip_prefix('Q') {
            let (quoted, behind) = quote.split_once(r"\E").unwrap_or((quote, ""));
            written += &regex::escape(quoted);
            rest = behind;
        } else if let Some((java, own)) = CLASSES.iter().find(|it| escape.starts_with(it.0)) {
            written += own;
            rest = &escape[java.len()..];
        } else {
            let mut letters = escape.chars();
            written.push('\\');
            written.extend(letters.next());
            rest = letters.as_str();
        }
    }
    written + rest
}

/// A number takes as many digits as still name a group. One that names none stands for itself, as in Kafka.
fn parts(replacement: &str, pattern: &Regex) -> Option<Vec<Part>> {
    let digit = |letter: &char| letter.to_digit(10).map(|it| it as usize);
    let (mut letters, mut parts) = (replacement.chars().peekable(), Vec::new());
    while let Some(letter) = letters.next() {
        let part = match letter {
            '\\' => Part::Letter(letters.next()?),
            '$' if letters.next_if_eq(&'{').is_some() => {
                let name: String = letters.by_ref().take_while(|it| *it != '}').collect();
                Part::Group(pattern.capture_names().position(|it| it == Some(&name))?)
            }
            '$' if digit(letters.peek()?)? >= pattern.captures_len() => Part::Letter('$'),
            '$' => {
                let mut group = digit(&letters.next()?)?;
                while let Some(next) = letters.peek().and_then(digit)
                    && group * 10 + next < pattern.captures_len()
                {
                    group = group * 10 + next;
                    letters.next();
                }
                Part::Group(group)
            }
            other => Part::Letter(other),
        };
        parts.push(part);
    }
    Some(parts)
}

/// Java's `replaceAll`, which also finds an empty match right behind another match.
fn replace_all(pattern: &Regex, replacement: &[Part], subject: &str) -> String {
    let (mut name, mut copied, mut from) = (String::new(), 0, Some(0));
    while let Some(groups) = from.and_then(|from| pattern.captures_at(subject, from)) {
        let found = groups.get(0).expect("group 0 is the match");
        name += &subject[copied..found.start()];
        expand(replacement, &groups, &mut name);
        copied = found.end();
        from = if found.is_empty() {
            let next = subject[copied..].chars().next();
            next.map(|it| copied + it.len_utf8())
        } else {
            Some(copied)
        };
    }
    name + &subject[copied..]
}

fn expand(replacement: &[Part], groups: &Captures<'_>, name: &mut String) {
    for part in replacement {
        match part {
            Part::Letter(letter) => name.push(*letter),
            Part::Group(number) => name.push_str(groups.get(*number).map_or("", |it| it.as_str())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_rule_that_matches_all_of_a_subject_decides() {
        let check = |rules: &str, subject: &str, expected: Option<&str>| {
            let name = MappingRules::parse(rules).unwrap().apply(subject);
            assert_eq!(name.as_deref(), expected, "{rules}");
        };
        let rules = "RULE:^CN=(.*?),OU=Services.*$/$1/L, RULE:^CN=(.*?),OU=(.*?)$/$1@$2/U,DEFAULT";
        check(rules, "CN=Ann,OU=Services,O=x", Some("ann"));
        check(rules, "CN=Ann,OU=ops", Some("ANN@OPS"));
        check(rules, "O=x", Some("O=x"));
        check(r"RULE:CN=(\w+)/$1/", "CN=admin,O=other", None);
        check(r"RULE:CN=(\w+)/$1/", "CN=\u{e4}", None);
        check("RULE:CN=a|CN=b/x/", "CN=admin", None);
        check(
            r"RULE:CN=(.*)\/(?<b>.*)/${b}\/$10$4\$/",
            "CN=a/b",
            Some("b/a0$4$"),
        );
        check(r"RULE:\QCN=a.b\E/x/", "CN=aab", None);
        check("RULE:(.*)/$1@x/", "CN=a", Some("CN=a@x@x"));
        check("RULE:(?i)cn=(kim)/$1/L", "CN=Kim", Some("kim"));
        check("RULE:(?i)cn=(kim)/$1/L", "CN=\u{212a}im", None);
        check("RULE:CN=(?<id>.*)/$1/", "CN=\u{e4}", Some("\u{e4}"));
        check("", "CN=a", None);
    }

    #[test]
    fn other_forms_are_refused() {
        for rules in [
            "default",
            "DEFAULT/L",
            "RULE:a/b",
            "RULE:a/b/LU",
            "RULE:a)(b/c/",
            "RULE:(?!x).*/b/",
            "RULE:(a)/$x/",
        ] {
            assert!(MappingRules::parse(rules).is_err(), "{rules}");
        }
    }
}
