//! The visitor that makes a [`Json`]. A value takes about a hundred bytes there and two in a text, so it counts them.

use std::collections::BTreeMap;

use super::Json;
use crate::error::PayloadError;
use crate::walk::{Leaf, Visitor};

/// Holds the finished parts of all arrays and objects that are open.
pub(super) struct Tree {
    keys: Vec<String>,
    values: Vec<Json>,
    /// Where each open array or object begins in `values`.
    starts: Vec<usize>,
    values_left: usize,
    /// What to say when none is left.
    too_many: &'static str,
}

type Built = Result<(), PayloadError>;

impl Tree {
    pub(super) const fn new(values_left: usize, too_many: &'static str) -> Self {
        Self {
            keys: Vec::new(),
            values: Vec::new(),
            starts: Vec::new(),
            values_left,
            too_many,
        }
    }

    /// How many more values it takes, and what it says of more.
    pub(super) const fn limit(&self) -> (usize, &'static str) {
        (self.values_left, self.too_many)
    }

    /// The value that was visited.
    pub(super) fn finish(mut self) -> Json {
        self.values.pop().unwrap_or(Json::Null)
    }

    fn push(&mut self, value: Json) -> Built {
        let left = self.values_left.checked_sub(1);
        self.values_left = left.ok_or_else(|| PayloadError::over_budget(self.too_many))?;
        self.values.push(value);
        Ok(())
    }

    fn take_parts(&mut self) -> Vec<Json> {
        self.values
            .drain(self.starts.pop().unwrap_or(0)..)
            .collect()
    }
}

impl Visitor for Tree {
    fn leaf(&mut self, leaf: Leaf<'_>) -> Built {
        #[expect(clippy::wildcard_enum_match_arm, reason = "JSON has no other leaves")]
        let value = match leaf {
            Leaf::Bool(it) => Json::Bool(it),
            Leaf::Number(it) => Json::Number(it.to_owned()),
            Leaf::Text(it) => it.into(),
            _ => Json::Null,
        };
        self.push(value)
    }

    fn begin_object(&mut self) -> Built {
        self.begin_array()
    }

    fn key(&mut self, name: &str) -> Built {
        self.keys.push(name.to_owned());
        Ok(())
    }

    fn end_object(&mut self) -> Built {
        let values = self.take_parts();
        let keys = self.keys.split_off(self.keys.len() - values.len());
        let mut firsts = BTreeMap::new();
        let places = keys.iter().map(|key| {
            let next = firsts.len();
            *firsts.entry(key).or_insert(next)
        });
        let places: Vec<_> = places.collect();
        let mut members = Vec::with_capacity(firsts.len());
        for (place, member) in places.into_iter().zip(keys.into_iter().zip(values)) {
            match members.get_mut(place) {
                Some(earlier) => *earlier = member,
                None => members.push(member),
            }
        }
        self.push(Json::Object(members))
    }

    fn begin_array(&mut self) -> Built {
        self.starts.push(self.values.len());
        Ok(())
    }

    fn end_array(&mut self) -> Built {
        let items = self.take_parts();
        self.push(Json::Array(items))
    }
}
