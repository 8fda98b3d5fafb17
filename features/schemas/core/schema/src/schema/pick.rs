//! One field of a payload, without the cost of the others.

use super::{Parsed, Schema};
use crate::form::JsonWriter;

/// A schema in which each path of names means one field.
#[derive(Debug)]
pub struct Picker {
    schema: Schema,
    has_plain_names: bool,
}

impl Picker {
    /// Looks at the names of all fields once.
    #[must_use]
    pub fn new(schema: Schema) -> Self {
        let are_plain = |mut names: Vec<&str>| {
            names.sort_unstable();
            names.is_sorted_by(|one, next| one < next)
                && names.iter().all(|it| !it.is_empty() && !it.contains('.'))
        };
        let has_plain_names = match &schema.0 {
            Parsed::Avro(it) => it.field_names().into_iter().all(are_plain),
            Parsed::Protobuf(it) => it.field_names().into_iter().all(are_plain),
            Parsed::Json(_) => false,
        };
        Self {
            schema,
            has_plain_names,
        }
    }

    /// The schema.
    #[must_use]
    pub const fn schema(&self) -> &Schema {
        &self.schema
    }

    /// Puts a part of what [`Schema::decode`] gives into `out`: JSON with all that lies at `path` or below it, and perhaps
    /// more. It is empty if nothing lies there. Of the other fields only the lengths are checked.
    ///
    /// `false` if only the whole payload can tell.
    #[must_use]
    pub fn pick(
        &self,
        message: &[u32],
        payload: &[u8],
        path: &[String],
        out: &mut Vec<u8>,
    ) -> bool {
        out.clear();
        let budget = &mut self.schema.budget(payload);
        let writer = &mut JsonWriter::new(out, budget.output_bytes());
        let picked = match &self.schema.0 {
            _ if !self.has_plain_names => None,
            Parsed::Avro(it) => it.pick(payload, path, budget, writer),
            Parsed::Protobuf(it) => it.pick(message, payload, path, budget, writer),
            Parsed::Json(_) => None,
        };
        picked.is_some()
    }
}
