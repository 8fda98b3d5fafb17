//! Iceberg's types in Parquet, as appendix A of its specification has them.

use std::sync::Arc;

use chronik_table::Values;
use chronik_table::iceberg::{Field, Primitive, Type};
use parquet::basic::{LogicalType, Repetition, TimeUnit, Type as Physical};
use parquet::schema::types::{GroupTypeBuilder, PrimitiveTypeBuilder, TypePtr};

const VALID: &str = "Parquet has each of Iceberg's types";

/// The schema of a file.
#[derive(Debug)]
pub(crate) struct FileSchema(pub(super) TypePtr);

impl FileSchema {
    /// Of a data file.
    pub(crate) fn optional(fields: &[Field]) -> Self {
        Self::of(fields, Repetition::OPTIONAL)
    }

    /// Of a delete file.
    pub(super) fn required(fields: &[Field]) -> Self {
        Self::of(fields, Repetition::REQUIRED)
    }

    fn of(fields: &[Field], repetition: Repetition) -> Self {
        let fields = fields.iter().filter_map(|it| node(it, repetition));
        Self(Arc::new(
            GroupTypeBuilder::new("table")
                .with_fields(fields.collect())
                .build()
                .expect(VALID),
        ))
    }
}

/// `None` for a field without columns, such as a struct whose fields another engine has dropped.
fn node(field: &Field, repetition: Repetition) -> Option<TypePtr> {
    let (logical, fields) = match &field.kind {
        Type::Primitive(primitive) => {
            let leaf = leaf(&field.name, *primitive).with_repetition(repetition);
            return Some(Arc::new(leaf.with_id(Some(field.id)).build().expect(VALID)));
        }
        Type::Struct(fields) => (
            None,
            fields
                .iter()
                .map(|it| node(it, Repetition::OPTIONAL))
                .collect(),
        ),
        Type::List(element) => (
            Some(LogicalType::List),
            repeated("list", vec![node(element, Repetition::OPTIONAL)]),
        ),
        Type::Map(entry) => (
            Some(LogicalType::Map),
            repeated(
                "key_value",
                vec![
                    node(&entry[0], Repetition::REQUIRED),
                    node(&entry[1], Repetition::OPTIONAL),
                ],
            ),
        ),
    };
    let named = GroupTypeBuilder::new(&field.name).with_id(Some(field.id));
    group(
        named.with_repetition(repetition).with_logical_type(logical),
        fields,
    )
}

fn repeated(name: &str, fields: Vec<Option<TypePtr>>) -> Vec<Option<TypePtr>> {
    vec![group(
        GroupTypeBuilder::new(name).with_repetition(Repetition::REPEATED),
        fields,
    )]
}

fn group(builder: GroupTypeBuilder<'_>, fields: Vec<Option<TypePtr>>) -> Option<TypePtr> {
    let fields = Vec::from_iter(fields.into_iter().flatten());
    (!fields.is_empty()).then(|| Arc::new(builder.with_fields(fields).build().expect(VALID)))
}

fn leaf(name: &str, primitive: Primitive) -> PrimitiveTypeBuilder<'_> {
    use Primitive as P;
    let length = primitive.fixed_bytes();
    let physical = match Values::of(primitive) {
        Values::Boolean(_) => Physical::BOOLEAN,
        Values::Int32(_) => Physical::INT32,
        Values::Int64(_) => Physical::INT64,
        Values::Float(_) => Physical::FLOAT,
        Values::Double(_) => Physical::DOUBLE,
        Values::Bytes(..) if length.is_some() => Physical::FIXED_LEN_BYTE_ARRAY,
        Values::Bytes(..) => Physical::BYTE_ARRAY,
    };
    let mut leaf =
        PrimitiveTypeBuilder::new(name, physical).with_length(length.map_or(-1, i32::from));
    let logical = match primitive {
        P::Boolean | P::Int | P::Long | P::Float | P::Double | P::Fixed(_) | P::Binary => {
            return leaf;
        }
        P::Decimal(precision, scale) => {
            leaf = leaf
                .with_precision(precision.into())
                .with_scale(scale.into());
            LogicalType::decimal(scale.into(), precision.into())
        }
        P::Date => LogicalType::Date,
        P::Time => LogicalType::time(false, TimeUnit::MICROS),
        P::Timestamp => LogicalType::timestamp(false, TimeUnit::MICROS),
        P::Timestamptz => LogicalType::timestamp(true, TimeUnit::MICROS),
        P::String => LogicalType::String,
        P::Uuid => LogicalType::Uuid,
    };
    leaf.with_logical_type(Some(logical))
}
