//! The walk over a payload.

mod pick;

use super::binary::Reader;
use super::choice::{Choice, is_choice};
use super::logical::{DURATION_PARTS, Logical};
use super::{Body, Definition, Field, Kind, Node, Primitive, Schema};
use crate::error::PayloadError;
use crate::walk::{Budget, Leaf, Visitor, deeper};

type Walked = Result<(), PayloadError>;

struct Walk<'a, V> {
    schema: &'a Schema,
    reader: Reader<'a>,
    budget: &'a mut Budget,
    visitor: &'a mut V,
}

impl Schema {
    pub(crate) fn walk(
        &self,
        payload: &[u8],
        budget: &mut Budget,
        visitor: &mut impl Visitor,
    ) -> Walked {
        let mut walk = Walk {
            schema: self,
            reader: Reader(payload),
            budget,
            visitor,
        };
        // For the schema "bytes", Confluent's serializers write the value as it is, without a length.
        if self.root.kind == Kind::Primitive(Primitive::Bytes) {
            return walk.bytes(payload, self.root.logical);
        }
        walk.node(&self.root, 0)?;
        match walk.reader.0.len() {
            0 => Ok(()),
            left => Err(PayloadError::new(format!("{left} bytes follow the value"))),
        }
    }
}

impl<V: Visitor> Walk<'_, V> {
    #[inline]
    fn node(&mut self, node: &Node, depth: usize) -> Walked {
        match &node.kind {
            Kind::Primitive(it) if self.visitor.is_native() => self.primitive(*it, None),
            Kind::Primitive(it) => self.primitive(*it, node.logical),
            Kind::Union(branches) => self.union(branches, depth),
            Kind::Named(index) => self.named(self.schema.definition(*index), depth),
            Kind::Array(item) => self.array(item, deeper(depth)?),
            Kind::Map(item) => self.map(item, deeper(depth)?),
        }
    }

    #[inline]
    fn union(&mut self, branches: &[Node], depth: usize) -> Walked {
        let branch = self.one_of(branches, "the union has no branch")?;
        if branch.kind == Kind::Primitive(Primitive::Null) {
            self.visitor.leaf(Leaf::Null)
        } else if self.visitor.is_native() {
            self.visitor.begin_object()?;
            self.visitor.key(self.schema.tag(branch))?;
            self.node(branch, depth)?;
            self.visitor.end_object()
        } else if is_choice(branches) {
            let index = branches.element_offset(branch);
            self.visitor.begin_choice(index.expect("it is one of them"));
            self.node(branch, depth)?;
            self.visitor.end_choice(Choice { branches, branch })
        } else {
            self.node(branch, depth)
        }
    }

    #[inline]
    fn primitive(&mut self, primitive: Primitive, logical: Option<Logical>) -> Walked {
        let reader = &mut self.reader;
        let leaf = match (primitive, logical) {
            (Primitive::Null, _) => Leaf::Null,
            (Primitive::Boolean, _) => match reader.array()? {
                [byte @ 0..=1] => Leaf::Bool(*byte == 1),
                [byte] => return Err(PayloadError::new(format!("{byte} is no boolean"))),
            },
            (Primitive::Int, Some(Logical::Date)) => Leaf::Date(reader.int()?),
            (Primitive::Int, Some(Logical::Time(unit))) => Leaf::Time(reader.int()?.into(), unit),
            (Primitive::Int, _) => Leaf::Int(reader.int()?.into()),
            (Primitive::Long, Some(Logical::Time(unit))) => Leaf::Time(reader.long()?, unit),
            (Primitive::Long, Some(Logical::Timestamp(unit))) => {
                Leaf::Timestamp(reader.long()?.into(), unit)
            }
            (Primitive::Long, Some(Logical::LocalTimestamp(unit))) => {
                Leaf::LocalTimestamp(reader.long()?, unit)
            }
            (Primitive::Long, _) => Leaf::Int(reader.long()?),
            (Primitive::Float, _) => Leaf::Float(f32::from_le_bytes(*reader.array()?)),
            (Primitive::Double, _) => Leaf::Double(f64::from_le_bytes(*reader.array()?)),
            (Primitive::String, _) => Leaf::Text(reader.text()?),
            (Primitive::Bytes, _) => {
                let bytes = reader.bytes()?;
                return self.bytes(bytes, logical);
            }
        };
        self.visitor.leaf(leaf)
    }

    fn bytes(&mut self, bytes: &[u8], logical: Option<Logical>) -> Walked {
        if self.visitor.is_native() {
            let text: String = bytes.iter().copied().map(char::from).collect();
            return self.visitor.leaf(Leaf::Text(&text));
        }
        let leaf = match logical {
            Some(Logical::Decimal { scale, .. }) => Some(Leaf::Decimal {
                unscaled: bytes,
                scale,
            }),
            Some(Logical::BigDecimal) => big_decimal(bytes),
            Some(Logical::Uuid) => bytes.first_chunk().map(Leaf::Uuid),
            Some(Logical::Duration) => return self.duration(bytes),
            _ => None,
        };
        self.visitor.leaf(leaf.unwrap_or(Leaf::Bytes(bytes)))
    }

    fn duration(&mut self, bytes: &[u8]) -> Walked {
        self.visitor.begin_object()?;
        for (name, part) in DURATION_PARTS.into_iter().zip(bytes.as_chunks().0) {
            self.visitor.key(name)?;
            self.visitor
                .leaf(Leaf::Unsigned(u32::from_le_bytes(*part).into()))?;
        }
        self.visitor.end_object()
    }

    fn named(&mut self, definition: &Definition, depth: usize) -> Walked {
        match &definition.body {
            Body::Record { fields, .. } => self.record(fields, deeper(depth)?),
            Body::Enum { symbols, .. } => {
                let symbol = self.one_of(symbols, "the enum has no symbol")?;
                self.visitor.leaf(Leaf::Text(symbol))
            }
            Body::Fixed(size) => {
                let bytes = self.reader.fixed(*size)?;
                self.bytes(bytes, definition.logical)
            }
        }
    }

    fn record(&mut self, fields: &[Field], depth: usize) -> Walked {
        self.budget.spend(fields.len() as u64)?;
        self.visitor.begin_object()?;
        for field in fields {
            self.visitor.key(&field.name)?;
            self.node(&field.node, depth)
                .map_err(|it| it.in_field(&field.name))?;
        }
        self.visitor.end_object()
    }

    fn array(&mut self, item: &Node, depth: usize) -> Walked {
        self.visitor.begin_array()?;
        let mut index = 0;
        self.blocks(|walk| {
            index += 1;
            walk.node(item, depth).map_err(|it| it.in_item(index - 1))
        })?;
        self.visitor.end_array()
    }

    fn map(&mut self, item: &Node, depth: usize) -> Walked {
        self.visitor.begin_object()?;
        self.blocks(|walk| {
            let key = walk.reader.text()?;
            walk.visitor.key(key)?;
            walk.node(item, depth).map_err(|it| it.in_field(key))
        })?;
        self.visitor.end_object()
    }

    /// Each block begins with a count. After a negative one stands the length, by which readers skip the block.
    fn blocks(&mut self, mut item: impl FnMut(&mut Self) -> Walked) -> Walked {
        loop {
            let count = self.reader.long()?;
            if count == 0 {
                return Ok(());
            }
            let length = (count < 0).then(|| self.reader.long()).transpose()?;
            let before = self.reader.0.len();
            self.budget.spend(count.unsigned_abs())?;
            (0..count.unsigned_abs()).try_for_each(|_| item(self))?;
            if length.is_some_and(|it| usize::try_from(it) != Ok(before - self.reader.0.len())) {
                return Err(PayloadError::new("a block has another length than it says"));
            }
        }
    }

    #[inline]
    fn one_of<'c, T>(&mut self, choices: &'c [T], lacks: &str) -> Result<&'c T, PayloadError> {
        let index = self.reader.long()?;
        let choice = usize::try_from(index).ok().and_then(|it| choices.get(it));
        choice.ok_or_else(|| PayloadError::new(format!("{lacks} number {index}")))
    }
}

fn big_decimal(bytes: &[u8]) -> Option<Leaf<'_>> {
    let mut reader = Reader(bytes);
    let unscaled = reader.bytes().ok()?;
    let scale = u32::try_from(reader.int().ok()?).ok()?;
    reader
        .0
        .is_empty()
        .then_some(Leaf::Decimal { unscaled, scale })
}
