//! The way to one field: past the others, without a look at their values.

use super::super::binary::Reader;
use super::super::{Body, Field, Kind, Node, Primitive, Schema};
use super::{Walk, Walked};
use crate::error::PayloadError;
use crate::form::JsonWriter;
use crate::walk::{Budget, Ignore, deeper};

impl Schema {
    /// Those of each record.
    pub(crate) fn field_names(&self) -> Vec<Vec<&str>> {
        let records = self.definitions.iter().filter_map(|it| fields_of(&it.body));
        records
            .map(|fields| fields.iter().map(|it| it.name.as_str()).collect())
            .collect()
    }

    /// See [`crate::Picker::pick`].
    pub(crate) fn pick(
        &self,
        payload: &[u8],
        path: &[String],
        budget: &mut Budget,
        writer: &mut JsonWriter<'_>,
    ) -> Option<()> {
        self.fields(&self.root)?;
        let mut walk = Walk {
            schema: self,
            reader: Reader(payload),
            budget,
            visitor: &mut Ignore,
        };
        walk.pick(&self.root, path, 0, writer).ok()?;
        // Bytes that are left over are the usual sign of another schema.
        walk.reader.0.is_empty().then_some(())
    }

    #[inline]
    pub(in crate::avro) fn fields(&self, node: &Node) -> Option<&[Field]> {
        fields_of(&self.named(node)?.body)
    }
}

impl Walk<'_, Ignore> {
    fn pick(
        &mut self,
        node: &Node,
        path: &[String],
        depth: usize,
        writer: &mut JsonWriter<'_>,
    ) -> Walked {
        let node = self.branch(node)?;
        let (Some(fields), Some((name, rest))) = (self.schema.fields(node), path.split_first())
        else {
            let mut walk = Walk {
                schema: self.schema,
                reader: Reader(self.reader.0),
                budget: self.budget,
                visitor: writer,
            };
            walk.node(node, depth)?;
            let read_bytes = self.reader.0.len() - walk.reader.0.len();
            return self.reader.fixed(read_bytes).map(drop);
        };
        let depth = deeper(depth)?;
        self.budget.spend(fields.len() as u64)?;
        fields.iter().try_for_each(|it| match it.name == *name {
            true => self.pick(&it.node, rest, depth, writer),
            false => self.skip(&it.node, depth),
        })
    }

    #[inline(always)]
    fn skip(&mut self, node: &Node, depth: usize) -> Walked {
        let node = self.branch(node)?;
        match node.kind {
            Kind::Primitive(Primitive::Null) => Ok(()),
            Kind::Primitive(Primitive::String | Primitive::Bytes) => self.reader.bytes().map(drop),
            Kind::Primitive(Primitive::Int | Primitive::Long) => self.reader.long().map(drop),
            Kind::Primitive(Primitive::Boolean) => self.reader.fixed(1).map(drop),
            Kind::Primitive(Primitive::Float) => self.reader.fixed(4).map(drop),
            Kind::Primitive(Primitive::Double) => self.reader.fixed(8).map(drop),
            Kind::Array(_) | Kind::Map(_) | Kind::Union(_) | Kind::Named(_) => {
                self.skip_parts(node, depth)
            }
        }
    }

    fn skip_parts(&mut self, node: &Node, depth: usize) -> Walked {
        if let Some(fields) = self.schema.fields(node) {
            let depth = deeper(depth)?;
            self.budget.spend(fields.len() as u64)?;
            return fields.iter().try_for_each(|it| self.skip(&it.node, depth));
        }
        let (Kind::Array(item) | Kind::Map(item)) = &node.kind else {
            return self.node(node, depth);
        };
        let (depth, has_keys) = (deeper(depth)?, matches!(node.kind, Kind::Map(_)));
        self.blocks(|walk| {
            if has_keys {
                walk.reader.bytes()?;
            }
            walk.skip(item, depth)
        })
    }

    /// The branch that the payload has of a union, or any other node itself.
    #[inline]
    fn branch<'n>(&mut self, node: &'n Node) -> Result<&'n Node, PayloadError> {
        let Kind::Union(branches) = &node.kind else {
            return Ok(node);
        };
        self.one_of(branches, "the union has no branch")
    }
}

#[inline]
fn fields_of(body: &Body) -> Option<&[Field]> {
    match body {
        Body::Record { fields, .. } => Some(fields),
        Body::Enum { .. } | Body::Fixed(_) => None,
    }
}
