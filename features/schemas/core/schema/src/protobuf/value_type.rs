//! A message as a [`ValueType`]. The members of a `oneof` are fields like the others, as they are in a payload.

use super::Schema;
use super::types::{Field, Form, Kind, Label, MessageId, Types};
use super::wire::Scalar;
use crate::PayloadError;
use crate::value_type::{Expansion, Member, ValueType};

impl Schema {
    pub(crate) fn root_index(
        &self,
        message: &[u32],
        payload: &[u8],
    ) -> Result<usize, PayloadError> {
        Ok(self.root(message, payload)?.0)
    }

    pub(crate) fn value_type(&self, root: usize, expansion: &mut Expansion) -> ValueType {
        of_message(&self.types, MessageId(root), expansion)
    }
}

fn of_message(types: &Types, id: MessageId, expansion: &mut Expansion) -> ValueType {
    let message = &types[id];
    let member = |field: &Field, expansion: &mut Expansion| Member {
        identity: Some(format!("{}#{}", message.local_name(), field.number)),
        ..Member::new(&field.name, of_field(types, field, expansion))
    };
    match (message.form, message.fields.as_slice()) {
        (Form::Timestamp, _) => ValueType::Timestamp,
        (Form::Duration, _) => ValueType::Text,
        (Form::Bare, [wrapped]) if wrapped.kind.message().is_none() => {
            of_field(types, wrapped, expansion)
        }
        (Form::Bare | Form::Value | Form::Decimal | Form::Any, _) => ValueType::Any,
        (Form::Object | Form::Entry | Form::FieldMask, fields) => {
            let weights = fields
                .iter()
                .map(|it| Expansion::weight([&message.name, &it.name]));
            expansion.nested(Some(id.0), weights.sum(), |expansion| {
                ValueType::record(fields.iter().map(|it| member(it, expansion)).collect())
            })
        }
    }
}

fn of_field(types: &Types, field: &Field, expansion: &mut Expansion) -> ValueType {
    match types.entry(field) {
        Some((_, _, value)) => expansion.nested(None, 2, |it| {
            ValueType::Map(of_kind(types, value.kind, it).into())
        }),
        None if field.label == Label::Repeated => expansion.nested(None, 1, |it| {
            ValueType::List(of_kind(types, field.kind, it).into())
        }),
        None => of_kind(types, field.kind, expansion),
    }
}

fn of_kind(types: &Types, kind: Kind, expansion: &mut Expansion) -> ValueType {
    match kind {
        Kind::Message(id) | Kind::Group(id) => of_message(types, id, expansion),
        Kind::Unknown => ValueType::Any,
        Kind::Enum(_) | Kind::Scalar(Scalar::String) => ValueType::Text,
        Kind::Scalar(Scalar::Bytes) => ValueType::Bytes,
        Kind::Scalar(Scalar::Bool) => ValueType::Bool,
        Kind::Scalar(Scalar::Float) => ValueType::Float,
        Kind::Scalar(Scalar::Double) => ValueType::Double,
        Kind::Scalar(Scalar::Int32 | Scalar::Sint32 | Scalar::Sfixed32) => ValueType::Int,
        Kind::Scalar(Scalar::Uint32 | Scalar::Fixed32) => ValueType::Long,
        Kind::Scalar(Scalar::Int64 | Scalar::Sint64 | Scalar::Sfixed64) => ValueType::Long,
        Kind::Scalar(Scalar::Uint64 | Scalar::Fixed64) => ValueType::UnsignedLong,
    }
}
