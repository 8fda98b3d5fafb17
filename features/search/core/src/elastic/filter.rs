//! `filter_path`: the parts of an answer that a client wants. What stays of `_source` keeps its bytes.

use std::collections::BTreeSet;

use chronik_model::IntoBTree;
use chronik_schema::json::{RawJson, unquoted};

use crate::logs::fits;
use crate::query::{MAX_DEPTH, QueryError};

/// Longest list of paths. The work for each key of an answer grows with it.
const MAX_LIST_BYTES: usize = 1 << 10;

/// What is left of some paths at a place in the answer. An empty one has arrived.
type Paths<'a> = BTreeSet<&'a str>;

/// The paths of one `filter_path`.
#[derive(Debug)]
pub(super) struct Filter<'a> {
    /// `None` for everything.
    wanted: Option<Paths<'a>>,
    unwanted: Paths<'a>,
}

impl<'a> Filter<'a> {
    /// Of a list like `took,hits.hits._*,-**.secret`.
    pub(super) fn parse(list: &'a str) -> Result<Self, QueryError> {
        if list.len() > MAX_LIST_BYTES {
            let what = format!("has more than {MAX_LIST_BYTES} bytes: name fewer paths");
            return Err(QueryError::about("filter_path", &what));
        }
        let paths = list.split(',').map(str::trim).filter(|it| !it.is_empty());
        let wanted: Paths<'_> = paths.clone().filter(|it| !it.starts_with('-')).into_btree();
        Ok(Self {
            wanted: Some(wanted).filter(|it| !it.is_empty()),
            unwanted: paths.filter_map(|it| it.strip_prefix('-')).into_btree(),
        })
    }

    /// Wants these paths too.
    pub(super) fn keep(&mut self, paths: [&'a str; 2]) {
        self.wanted.iter_mut().for_each(|it| it.extend(paths));
    }

    /// What stays of a body. `None` if that is no JSON.
    pub(super) fn apply(&self, body: &str) -> Option<String> {
        let json = RawJson::parse(body.as_bytes()).ok()?;
        let nothing = if body.starts_with('[') { "[]" } else { "{}" };
        let kept = self.kept(json, MAX_DEPTH);
        Some(kept.unwrap_or_else(|| nothing.to_owned()))
    }

    fn kept(&self, json: RawJson<'_>, levels: usize) -> Option<String> {
        let (text, is_wanted) = (json.as_str(), self.wanted.is_none());
        let is_decided = (self.wanted.as_ref()).map_or(self.unwanted.is_empty(), Paths::is_empty);
        if is_decided || levels == 0 || !text.starts_with(['{', '[']) {
            return is_wanted.then(|| text.to_owned());
        }
        let mut parts = String::new();
        for (name, value) in json.members() {
            let kept = match name.map(RawJson::as_str) {
                None => self.kept(value, levels - 1),
                Some(name) => (self.below(&unquoted(name)))
                    .and_then(|it| it.kept(value, levels - 1))
                    .map(|kept| format!("{name}:{kept}")),
            };
            parts.extend(kept.map(|it| it + ","));
        }
        let parts = parts.trim_end_matches(',');
        (is_wanted || !parts.is_empty()).then(|| match text.starts_with('{') {
            true => format!("{{{parts}}}"),
            false => format!("[{parts}]"),
        })
    }

    /// The filter for what stands under a key. `None` if that is unwanted.
    fn below(&self, name: &str) -> Option<Self> {
        let follow = |paths: &Paths<'a>| name.split('.').fold(paths.clone(), step);
        let unwanted = Some(follow(&self.unwanted)).filter(|it| !it.contains(""))?;
        let wanted = self.wanted.as_ref().map(follow);
        Some(Self {
            wanted: wanted.filter(|it| !it.contains("")),
            unwanted,
        })
    }
}

/// What is left of the paths behind one name. `**` stands for any number of names.
fn step<'a>(paths: Paths<'a>, name: &str) -> Paths<'a> {
    let mut left = Paths::new();
    for mut path in paths {
        while let Some(rest) = path.strip_prefix("**.") {
            left.insert(path);
            path = rest;
        }
        let (first, rest) = path.split_once('.').unwrap_or((path, ""));
        if path.is_empty() || first == name || fits(first, name) {
            left.insert(rest);
        }
    }
    left
}
