//! Which column takes which field. A table's columns are the union of all schemas that it has met.
//!
//! A field takes the column that has had its Protobuf number, its name or one of its aliases, if that column's type holds its
//! values or can be widened to. Otherwise it gets a new column. No column is renamed or removed, so no query breaks.

use std::collections::{BTreeMap, BTreeSet};

use chronik_model::IntoBTree;
use chronik_schema::{Member, ValueType};

use crate::TableResult;
use crate::iceberg::{Field, Metadata, Primitive, Type};

/// The struct with what a record has beside its value.
pub(crate) const KAFKA: &str = "_kafka";
/// The JSON of the properties that a JSON Schema allows and does not declare.
const OTHER: &str = "_other";
/// Engines have columns of their own with these names.
const RESERVED: [&str; 8] = [
    "_deleted",
    "_file",
    "_kafka_day",
    "_last_updated_sequence_number",
    "_partition",
    "_pos",
    "_row_id",
    "_spec_id",
];
/// The most fields of a table, nested ones included.
const MAX_FIELDS: i32 = 10_000;
/// Of all their names.
const MAX_NAME_BYTES: usize = 1 << 20;

/// The schema of a table, and where its columns come from.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Columns {
    pub fields: Vec<Field>,
    pub last_id: i32,
    /// By id, the names and identities of the fields that a column has taken. So it keeps them if somebody renames it.
    pub sources: BTreeMap<i32, BTreeSet<String>>,
}

/// How a value goes into its column. It stays right while columns are added and widened.
#[derive(Debug)]
pub(crate) enum Mapping {
    Scalar,
    /// As JSON text.
    Json,
    /// That of the elements of a list, or the values of a map.
    Items(Box<Self>),
    Struct(Members),
}

/// How a record or a choice goes into a struct. A *place* is the index of a field there.
#[derive(Debug, Default)]
pub(crate) struct Members {
    /// By place. The other fields are null.
    pub mappings: Vec<Option<Mapping>>,
    /// The places of a record's keys, in the order of its schema.
    pub keys: Vec<(String, usize)>,
    /// The places of a choice's branches, by their indexes.
    pub branches: BTreeMap<usize, usize>,
    /// The place of `_other`.
    pub other: Option<usize>,
}

impl Columns {
    /// The table property with [`Self::sources`].
    pub(crate) const PROPERTY: &str = "chronik.columns";

    pub(crate) fn of(metadata: &Metadata) -> TableResult<Self> {
        let (fields, last_id) = metadata.columns()?;
        Ok(Self {
            fields,
            last_id,
            sources: metadata.property(Self::PROPERTY)?.unwrap_or_default(),
        })
    }

    /// Finds or makes the columns for the members of a record. It leaves the one with the id `kept` alone, and last.
    /// After an error nothing has changed.
    pub(crate) fn bind(
        &mut self,
        record: &ValueType,
        kept: Option<i32>,
    ) -> Result<Members, String> {
        let mut next = self.clone();
        let mut fields = std::mem::take(&mut next.fields);
        let members = next.bind_struct(&mut fields, record, kept);
        if next.last_id > MAX_FIELDS {
            return Err(format!(
                "the table would have more than {MAX_FIELDS} fields"
            ));
        }
        if next
            .sources
            .values()
            .flatten()
            .map(String::len)
            .sum::<usize>()
            > MAX_NAME_BYTES
        {
            return Err("the names of the table's fields would be too long".to_owned());
        }
        *self = Self { fields, ..next };
        Ok(members)
    }

    fn bind_struct(
        &mut self,
        fields: &mut Vec<Field>,
        value: &ValueType,
        kept: Option<i32>,
    ) -> Members {
        let (mut bound, other) = (Members::default(), Member::new(OTHER, ValueType::Any));
        let (members, places);
        if let ValueType::Record {
            members: declared,
            is_open,
        } = value
        {
            members = Vec::from_iter(declared.iter().chain(is_open.then_some(&other)));
            places = self.place(fields, &members, kept);
            bound.keys = declared
                .iter()
                .map(|it| it.name.clone())
                .zip(places.clone())
                .collect();
            bound.other = places.get(declared.len()).copied();
        } else if let ValueType::Choice(branches) = value {
            members = branches.iter().map(|it| &it.1).collect();
            places = self.place(fields, &members, kept);
            bound.branches = branches
                .iter()
                .map(|it| it.0)
                .zip(places.clone())
                .into_btree();
        } else {
            unreachable!("only records and choices fit a struct");
        }
        bound.mappings.resize_with(fields.len(), || None);
        for (member, place) in members.into_iter().zip(places) {
            let sources = self.sources.entry(fields[place].id).or_default();
            sources.extend(member.identity.iter().chain([&member.name]).cloned());
            bound.mappings[place] = Some(self.bind_type(&mut fields[place].kind, &member.value));
        }
        bound
    }

    /// For a type that [`fits`] the value.
    fn bind_type(&mut self, kind: &mut Type, value: &ValueType) -> Mapping {
        match (kind, value) {
            (Type::List(element), ValueType::List(item)) => {
                Mapping::Items(self.bind_type(&mut element.kind, item).into())
            }
            (Type::Map(entry), ValueType::Map(item)) => {
                Mapping::Items(self.bind_type(&mut entry[1].kind, item).into())
            }
            (Type::Struct(fields), _) => Mapping::Struct(self.bind_struct(fields, value, None)),
            (Type::Primitive(column), _) => {
                *column = widened(*column, value).expect("it fits");
                match *column == Primitive::String && *value != ValueType::Text {
                    true => Mapping::Json,
                    false => Mapping::Scalar,
                }
            }
            (Type::List(_) | Type::Map(_), _) => unreachable!("it fits"),
        }
    }

    /// The place of each member among `fields`, which grow by those that have none. The best claim to a field wins.
    fn place(
        &mut self,
        fields: &mut Vec<Field>,
        members: &[&Member],
        kept: Option<i32>,
    ) -> Vec<usize> {
        let mut claims = Vec::new();
        for (place, field) in fields.iter().enumerate().filter(|it| Some(it.1.id) != kept) {
            let fitting = members
                .iter()
                .enumerate()
                .filter(|it| fits(&field.kind, &it.1.value));
            claims.extend(
                fitting.filter_map(|(index, it)| Some((self.claim(it, field)?, place, index))),
            );
        }
        claims.sort_unstable();
        let (mut places, mut taken) = (vec![None; members.len()], BTreeSet::new());
        for (_, place, index) in claims {
            if places[index].is_none() && taken.insert(place) {
                places[index] = Some(place);
            }
        }
        // Most engines ignore case.
        let mut names: BTreeSet<_> = fields.iter().map(|it| it.name.to_lowercase()).into_btree();
        names.extend(RESERVED.map(str::to_owned));
        let mut add = |member: &Member| {
            let place =
                fields.len() - usize::from(fields.last().is_some_and(|it| Some(it.id) == kept));
            fields.insert(
                place,
                self.new_field(&free_name(&member.name, &mut names), &member.value),
            );
            place
        };
        members
            .iter()
            .zip(places)
            .map(|(it, place)| place.unwrap_or_else(|| add(it)))
            .collect()
    }

    /// How sure it is that a field is this member's: the lower, the surer. `None` if it is not.
    fn claim(&self, member: &Member, field: &Field) -> Option<u8> {
        let Some(sources) = self.sources.get(&field.id) else {
            // Another engine has added it.
            return (field.name == member.name).then_some(4);
        };
        if let Some(identity) = &member.identity {
            if sources.contains(identity) {
                return Some(0);
            }
            // Within one message, another number is another field whatever its name.
            let message = identity.find('#').map(|at| &identity[..=at]);
            if message.is_some_and(|message| sources.iter().any(|it| it.starts_with(message))) {
                return None;
            }
        }
        match sources.contains(&member.name) {
            true if field.name == member.name => Some(1),
            true => Some(2),
            false => member
                .aliases
                .iter()
                .any(|it| sources.contains(it))
                .then_some(3),
        }
    }

    /// Its structs are empty until they are bound.
    fn new_field(&mut self, name: &str, value: &ValueType) -> Field {
        self.last_id = self.last_id.saturating_add(1);
        let id = self.last_id;
        let kind = match (primitive(value), value) {
            (Some(primitive), _) => Type::Primitive(primitive),
            (None, ValueType::List(item)) => Type::List(self.new_field("element", item).into()),
            (None, ValueType::Map(item)) => {
                let key = self.new_field("key", &ValueType::Text).required();
                Type::Map([key, self.new_field("value", item)].into())
            }
            (None, _) => Type::Struct(Vec::new()),
        };
        Field::optional(id, name, kind)
    }
}

fn fits(kind: &Type, value: &ValueType) -> bool {
    match (kind, value) {
        (Type::Primitive(column), _) => widened(*column, value).is_some(),
        (Type::Struct(_), ValueType::Record { .. } | ValueType::Choice(_)) => true,
        (Type::List(element), ValueType::List(item)) => fits(&element.kind, item),
        (Type::Map(entry), ValueType::Map(item)) => {
            fits(&entry[0].kind, &ValueType::Text) && fits(&entry[1].kind, item)
        }
        _ => false,
    }
}

/// The type that holds both, if Iceberg lets the column take it.
fn widened(column: Primitive, value: &ValueType) -> Option<Primitive> {
    use Primitive::{Decimal, Double, Float, Int, Long};
    match (column, primitive(value)?) {
        (Int, Long) | (Long, Int) => Some(Long),
        (Float, Double) | (Double, Float) => Some(Double),
        (Decimal(precision, scale), Decimal(other, other_scale)) if scale == other_scale => {
            Some(Decimal(precision.max(other), scale))
        }
        (_, wanted) => (column == wanted).then_some(column),
    }
}

fn primitive(value: &ValueType) -> Option<Primitive> {
    Some(match value {
        ValueType::Bool => Primitive::Boolean,
        ValueType::Int => Primitive::Int,
        ValueType::Long => Primitive::Long,
        ValueType::UnsignedLong => Primitive::Decimal(20, 0),
        ValueType::Float => Primitive::Float,
        ValueType::Double => Primitive::Double,
        ValueType::Decimal(precision, scale) => {
            Primitive::decimal(*precision, *scale).unwrap_or(Primitive::String)
        }
        ValueType::Text | ValueType::Any => Primitive::String,
        ValueType::Bytes => Primitive::Binary,
        ValueType::Date => Primitive::Date,
        // Spark reads no table that has a column of the type `time`.
        ValueType::Time => Primitive::Long,
        ValueType::Timestamp => Primitive::Timestamptz,
        ValueType::LocalTimestamp => Primitive::Timestamp,
        ValueType::List(_)
        | ValueType::Map(_)
        | ValueType::Record { .. }
        | ValueType::Choice(_) => return None,
    })
}

/// `wanted` in letters, digits and underscores, with a number if that is `taken`.
fn free_name(wanted: &str, taken: &mut BTreeSet<String>) -> String {
    let plain = match wanted {
        "" => "_".to_owned(),
        _ => wanted.replace(|it: char| !it.is_alphanumeric(), "_"),
    };
    let numbered = (2..).map(|number| format!("{plain}_{number}"));
    let mut names = std::iter::once(plain.clone()).chain(numbered);
    names
        .find(|it| taken.insert(it.to_lowercase()))
        .expect("the numbers do not end")
}
