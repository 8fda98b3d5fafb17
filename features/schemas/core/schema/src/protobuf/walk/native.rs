//! `Any` and `FieldMask` in Protobuf's own JSON. Where that form would lose something, they are objects like any message.

use super::super::descriptor::{camel_case, snake_case};
use super::super::types::Message;
use super::super::wire::Wire;
use super::{Run, Walker, has_only_fields_of};
use crate::walk::deeper;
use crate::{Leaf, PayloadError, Visitor};

impl<'a, V: Visitor> Walker<'a, '_, V> {
    /// Visits a `FieldMask` as `"a,userId"`, if that gives its paths back.
    pub(super) fn field_mask(&mut self, run: &Run) -> Result<bool, PayloadError> {
        let paths = self.slice(run).iter().map(|(_, wire)| {
            let path = str::from_utf8(wire.bytes()).ok()?;
            Some(camel_case(path))
                .filter(|it| !it.is_empty() && !it.contains(',') && snake_case(it) == path)
        });
        match paths.collect::<Option<Vec<_>>>() {
            Some(paths) => self
                .visitor
                .leaf(Leaf::Text(&paths.join(",")))
                .map(|()| true),
            None => Ok(false),
        }
    }

    /// Visits an `Any` with `@type`, if the schema has that type and the value fits it.
    pub(super) fn any(&mut self, run: &Run, depth: usize) -> Result<bool, PayloadError> {
        let url = str::from_utf8(self.value_of(run, 0).bytes()).unwrap_or_default();
        let (value, depth) = (self.value_of(run, 1).bytes(), deeper(depth)?);
        if run.is_empty() {
            self.visitor.begin_object()?;
            return self.visitor.end_object().map(|()| true);
        }
        let part = self.records.len()..self.records.len() + 1;
        self.records.push((0, Wire::Bytes(value)));
        let types = self.types;
        let fits = |it: &&'a Message| {
            has_only_fields_of(it, value)
                && self
                    .unseen(|walker| walker.message(it, part.clone(), depth))
                    .is_ok()
        };
        let Some(message) = types.of_url(url).filter(fits) else {
            return Ok(false);
        };
        self.visitor.begin_object()?;
        self.visitor.key("@type")?;
        self.visitor.leaf(Leaf::Text(url))?;
        if message.form.is_well_known() {
            self.visitor.key("value")?;
            self.message(message, part, depth)?;
        } else {
            let run = self.collect(message, part, depth)?;
            self.members(message, run, depth)?;
        }
        self.visitor.end_object().map(|()| true)
    }
}
