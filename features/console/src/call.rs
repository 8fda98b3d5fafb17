//! What a handler has: its checked input, a client in the caller's name, and the node.

use std::collections::BTreeSet;
use std::fmt::Display;

use chronik_admin::Outcomes;
use chronik_admin::guard::Losses;
use chronik_client::shape::Field;
use chronik_client::shape::Shape::{Integer, List, Text};
use chronik_client::{
    Client, ClientError, ClientResult, IfMissing, KeyValue, Topic, parse_setting, parse_topic,
    quoted,
};
use chronik_http::{Need, Problem, Visit};
use chronik_model::{ErrorCode, TopicName};
use serde_json::{Map, Value, json};

use crate::Console;

/// Items of a page unless the caller asks for another number, and the most that it gets.
const PAGE_ITEMS: (usize, usize) = (50, 200);

pub(crate) const PAGING: &[Field] = fields! {
    may "start": Integer, "Items to leave out first.";
    may "limit": Integer, "Items of a page: 50, and 200 at most.";
};
pub(crate) const PAGE: &[Field] = fields! {
    has "total": Integer, "Items on all pages.";
    may "next": Integer, "The start of the next page, if there is one.";
};
pub(crate) const COMMAND: &[Field] = fields! {
    has "command": Text, "The command line that does the same.";
};

pub(crate) const WARNINGS: &[Field] = fields! {
    may "warnings": List(&Text), "What the change gives up or does in vain, each with what to change.";
};

/// The field of [`WARNINGS`], if there are any.
pub(crate) fn warned(warnings: &[String]) -> Value {
    match warnings {
        [] => Value::Null,
        _ => json!({ "warnings": warnings }),
    }
}

/// What the handler of one request works with.
pub(crate) struct Call<'a> {
    /// From path, query and body together.
    pub(crate) input: Input,
    pub(crate) client: Client,
    pub(crate) console: &'a Console,
    pub(crate) visit: &'a mut Visit,
    /// The most that the port gives this caller.
    pub(crate) most: Need,
}

/// Values that have the shapes of their route.
#[derive(Debug, Default)]
pub(crate) struct Input(pub(crate) Map<String, Value>);

/// The command line that does the same as a request, to be shown. No value can become an option.
#[derive(Debug)]
pub(crate) struct Command(Vec<String>);

/// What a body with `set` and `delete` asks for.
#[derive(Debug)]
pub(crate) enum Change {
    /// Each as `KEY=VALUE`.
    Set(Vec<String>),
    Delete(Vec<String>),
}

impl Input {
    /// Empty if it was not given.
    pub(crate) fn text(&self, name: &str) -> &str {
        self.0.get(name).and_then(Value::as_str).unwrap_or_default()
    }

    pub(crate) fn flag(&self, name: &str) -> bool {
        self.0.get(name) == Some(&Value::Bool(true))
    }

    pub(crate) fn count(&self, name: &str) -> Option<usize> {
        let count = self.0.get(name)?.as_i64()?;
        Some(usize::try_from(count).unwrap_or(0))
    }

    /// A text or a number as a word of a command.
    pub(crate) fn word(&self, name: &str) -> Option<String> {
        let value = self.0.get(name).filter(|it| !it.is_null())?;
        Some(
            value
                .as_str()
                .map_or_else(|| value.to_string(), str::to_owned),
        )
    }

    pub(crate) fn list(&self, name: &str) -> &[Value] {
        let list = self.0.get(name).and_then(Value::as_array);
        list.map_or(&[], Vec::as_slice)
    }

    /// A map of texts, or a list of objects with `name` and `value`, as `KEY=VALUE`.
    pub(crate) fn assignments(&self, name: &str) -> Result<Vec<String>, Problem> {
        let table = self.0.get(name).and_then(Value::as_object);
        let mapped = table.into_iter().flatten().map(|it| (it.0.as_str(), it.1));
        let listed = self.list(name).iter();
        let listed = listed.filter_map(|it| Some((it.get("name")?.as_str()?, it.get("value")?)));
        let assignment = |(key, value): (&str, &Value)| match key.contains('=') {
            true => Err(Problem::new(
                400,
                format!("a name in {name} has an equals sign"),
            )),
            false => Ok(format!("{key}={}", value.as_str().unwrap_or_default())),
        };
        mapped.chain(listed).map(assignment).collect()
    }

    /// The same as settings, whose durations may have a unit.
    pub(crate) fn settings(&self, name: &str) -> Result<Vec<KeyValue>, Problem> {
        let all = self.assignments(name)?.into_iter();
        all.map(|it| parsed(&it, name, parse_setting)).collect()
    }

    /// The same as pairs of texts.
    pub(crate) fn pairs(&self, name: &str) -> Result<Vec<KeyValue>, Problem> {
        let all = self.assignments(name)?.into_iter();
        all.map(|it| parsed(&it, name, str::parse)).collect()
    }

    /// Exactly one of `set` and `delete`.
    pub(crate) fn change(&self) -> Result<Change, Problem> {
        let keys = self.list("delete").iter().filter_map(Value::as_str);
        let (set, delete) = (
            self.assignments("set")?,
            Vec::from_iter(keys.map(str::to_owned)),
        );
        match (set.is_empty(), delete.is_empty()) {
            (false, true) => Ok(Change::Set(set)),
            (true, false) => Ok(Change::Delete(delete)),
            _ => Err(Problem::new(
                400,
                "give keys under set or under delete, not under both",
            )),
        }
    }

    /// The wanted page, and the fields of [`PAGE`].
    pub(crate) fn page<T>(&self, all: Vec<T>) -> (Vec<T>, Value) {
        let start = self.count("start").unwrap_or(0);
        let limit = self
            .count("limit")
            .unwrap_or(PAGE_ITEMS.0)
            .clamp(1, PAGE_ITEMS.1);
        let next = Some(start.saturating_add(limit)).filter(|next| *next < all.len());
        let about = json!({ "total": all.len(), "next": next });
        (all.into_iter().skip(start).take(limit).collect(), about)
    }
}

impl Call<'_> {
    /// The topic of the path, if the caller may describe it.
    pub(crate) fn topic(&mut self) -> Result<Topic, Problem> {
        self.topic_under("topic")
    }

    /// The same for the topic in this field.
    pub(crate) fn topic_under(&mut self, field: &str) -> Result<Topic, Problem> {
        let name = parse_topic(self.input.text(field)).map_err(|why| Problem::new(400, why))?;
        match self.client.topic(&name, IfMissing::Fail) {
            Err(error @ ClientError::Refused { .. }) if error.code().is_none() => Err(gone(&name)),
            found => Ok(found?),
        }
    }

    /// The same for a topic that is to get records. A writer would create a missing one, and wait for a closed one.
    pub(crate) fn target(&mut self, field: &str) -> Result<Topic, Problem> {
        let topic = self.topic_under(field)?;
        match self.console.why_closed(&topic.name) {
            Some(why) => Err(Problem::new(409, format!("{} {why}", topic.name))),
            None => Ok(topic),
        }
    }

    /// The topics that the caller may not describe.
    pub(crate) fn hidden_topics(&mut self) -> Result<BTreeSet<String>, Problem> {
        let mut names = self.console.topic_names();
        for topic in self.client.all_topics()? {
            names.remove(topic.name.as_str());
        }
        Ok(names)
    }

    /// Refuses a change with losses, unless the caller has said `yes`.
    pub(crate) fn guard(
        &mut self,
        losses: impl FnOnce(&mut Client) -> ClientResult<Losses>,
    ) -> Result<(), Problem> {
        match self.input.flag("yes") {
            true => Ok(()),
            false => Ok(losses(&mut self.client)?.check()?),
        }
    }
}

impl Command {
    pub(crate) fn new(words: &str) -> Self {
        Self(words.split(' ').map(str::to_owned).collect())
    }

    /// An option, once for each value.
    pub(crate) fn option(mut self, name: &str, values: impl IntoIterator<Item = String>) -> Self {
        (self.0).extend(values.into_iter().map(|it| format!("--{name}={it}")));
        self
    }

    pub(crate) fn flag(mut self, name: &str, is_set: bool) -> Self {
        self.0.extend(is_set.then(|| format!("--{name}")));
        self
    }

    /// The last words.
    pub(crate) fn on(mut self, values: &[impl AsRef<str>]) -> Self {
        let values = values.iter().map(AsRef::as_ref);
        if values.clone().any(|it| it.starts_with('-')) {
            self.0.push("--".to_owned());
        }
        self.0.extend(values.map(str::to_owned));
        self
    }

    /// The fields of [`COMMAND`].
    pub(crate) fn fields(&self) -> Value {
        json!({ "command": self.line() })
    }

    /// As a shell takes it, in one line that is safe to paste.
    pub(crate) fn line(&self) -> String {
        let words: Vec<_> = self.0.iter().map(|it| quoted(it)).collect();
        // A shell would end the word there, and so name something else.
        let comment = match self.0.iter().any(|it| it.contains('\0')) {
            true => "# no argument can hold a zero byte: ",
            false => "",
        };
        format!("{comment}chronik {}", words.join(" "))
    }
}

/// A value, or why its field can not have it.
pub(crate) fn parsed<T, E: Display>(
    text: &str,
    field: &str,
    parse: impl Fn(&str) -> Result<T, E>,
) -> Result<T, Problem> {
    parse(text)
        .map_err(|why| Problem::new(400, format!("invalid value '{text}' for {field}: {why}")))
}

/// Says that the one thing of a request, whose field is `what`, is `done`.
pub(crate) fn outcome(what: &str, done: &str, mut outcomes: Outcomes) -> Result<Value, Problem> {
    let (name, result) = outcomes
        .pop()
        .ok_or_else(|| Problem::new(502, "the node's answer is empty"))?;
    result?;
    Ok(json!({ what: name, "result": done }))
}

pub(crate) fn gone(topic: &TopicName) -> Problem {
    Problem {
        code: Some(ErrorCode::UnknownTopicOrPartition),
        ..Problem::new(
            404,
            format!("there is no topic {topic}: somebody may have deleted it"),
        )
    }
}

/// The fields of all these objects. A later one wins.
pub(crate) fn merged(objects: impl IntoIterator<Item = Value>) -> Value {
    let mut all = Map::new();
    for mut object in objects {
        if let Some(fields) = object.as_object_mut() {
            all.append(fields);
        }
    }
    Value::Object(all)
}

#[cfg(test)]
mod tests {
    use super::Command;

    #[test]
    fn no_value_becomes_an_option_or_a_word_of_the_shell() {
        let command = Command::new("produce").option("key", Some("-p 3".to_owned()));
        let line = command.on(&["t", "--acks=0", "it's $HOME", ""]).line();
        assert_eq!(
            line,
            r"chronik produce '--key=-p 3' -- t --acks=0 'it'\''s $HOME' ''"
        );
    }

    #[test]
    fn what_a_terminal_obeys_or_a_page_hides_is_escaped() {
        let line = |word: &str| Command::new("x").on(&[word]).line();
        for (word, expected) in [
            ("a\u{3}b\n", r"$'a\003b\n'"),
            ("\u{1b}[201~'\\!", r"$'\033[201~\047\134\041'"),
            ("\u{9b}1 \u{202e}", r"$'\302\2331 \342\200\256'"),
            ("a  b", r"$'a\040\040b'"),
            ("=ls", "'=ls'"),
            ("gr\u{fc}n", "'gr\u{fc}n'"),
        ] {
            assert_eq!(line(word), format!("chronik x {expected}"));
        }
        assert!(line("a\0b").starts_with("# "));
    }
}
