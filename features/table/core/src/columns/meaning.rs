//! What a column means, and so which fields may take it.
//!
//! Numbers, aliases and earlier names count only within the history of one record or message. Fields of different records
//! share a column only by its name. A column that 0.3.0 has made gets its meaning from the first field that takes it.

use std::collections::{BTreeMap, BTreeSet};

use chronik_model::checksum::crc32c;
use chronik_schema::{Logical, Member, ValueType};
use serde::{Deserialize, Serialize};

use super::{Columns, types};
use crate::iceberg::Field;

/// In [`Meaning::holds`], before what the values stand for.
const PLAIN: &str = "plain ";
/// The same of a column that takes no more values.
const RETIRED: &str = "retired";

/// Of one column.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Meaning {
    /// The name of its field in the newest schema.
    pub field: String,
    /// The id of that schema.
    pub schema: i32,
    /// See [`types::holds`].
    #[serde(skip_serializing_if = "String::is_empty")]
    pub holds: String,
    /// See [`Member::connect_name`]; empty if its field has none. A column of 0.4.0 gets it from the next field that takes it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub connect_name: Option<String>,
    /// By the checksum of its name, each record that has the field, with the field's identity there.
    pub records: BTreeMap<u32, Option<String>>,
    /// 0.3.0 has made it, so it keeps its name and type until the table is upgraded.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_adopted: bool,
}

/// A field or a branch that needs a column.
pub(super) struct Wanted<'a> {
    pub member: &'a Member,
    /// See [`types::plain`].
    pub plain: Option<(Logical, ValueType)>,
    /// See [`Meaning::records`].
    pub record: u32,
    pub schema: i32,
}

/// Why a column may be that of a field, the surest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Claim {
    RecordAndName,
    Number,
    Name,
    EarlierName,
    Alias,
    /// Another engine has added it.
    ColumnName,
    /// It may have earlier values of the field, but takes no more.
    Former,
}

impl<'a> Wanted<'a> {
    /// Of the record with this name, in the schema with this id.
    pub(super) fn new(member: &'a Member, record: &str, schema: i32) -> Self {
        Self {
            member,
            plain: types::plain(&member.value),
            record: crc32c(record.as_bytes()),
            schema,
        }
    }

    fn connect_name(&self) -> &str {
        self.member.connect_name.as_deref().unwrap_or_default()
    }
}

impl Meaning {
    /// What its values stand for, if it has them as they were written.
    pub(super) fn stands_for(&self) -> Option<&str> {
        self.holds.strip_prefix(PLAIN)
    }

    pub(super) fn retire(&mut self) {
        (self.holds, self.is_adopted) = (RETIRED.to_owned(), false);
    }

    pub(super) fn is_retired(&self) -> bool {
        self.holds == RETIRED
    }

    /// About what it adds to the table's metadata.
    pub(super) fn bytes(&self) -> usize {
        let bytes = |it: &Option<String>| size_of::<u64>() + it.as_ref().map_or(0, String::len);
        let all = self.records.values().chain([&self.connect_name]);
        all.map(bytes).sum()
    }
}

impl Columns {
    /// `None` if the column has nothing to do with the field.
    pub(super) fn claim(&self, column: &Field, wanted: &Wanted<'_>) -> Option<Claim> {
        let member = wanted.member;
        let Some(sources) = self.sources.get(&column.id) else {
            return (column.name == member.name).then_some(Claim::ColumnName);
        };
        let Some(meaning) = self.history.meanings.get(&column.id) else {
            return claim_without_meaning(column, sources, member);
        };
        let had_name = sources.contains(&member.name);
        let had_alias = member.aliases.iter().any(|it| sources.contains(it));
        let known = meaning.records.get(&wanted.record);
        // A column that other records share must not follow this one to another name.
        let is_own = known.is_some() && meaning.records.len() == 1;
        let has_number = match (known, &member.identity) {
            (Some(Some(known)), Some(identity)) if known != identity => return None,
            (Some(Some(_)), Some(_)) => true,
            _ => false,
        };
        let is_older = wanted.schema <= meaning.schema || meaning.is_adopted;
        match meaning.field == member.name {
            true if known.is_some() => Some(Claim::RecordAndName),
            true => Some(Claim::Name),
            false if is_own && has_number => Some(Claim::Number),
            false if is_own && had_name && is_older => Some(Claim::EarlierName),
            false if is_own && had_alias => Some(Claim::Alias),
            false => (has_number || had_name || had_alias).then_some(Claim::Former),
        }
    }

    /// What the column holds with the field's values. `None` if they do not fit, or mean something else.
    pub(super) fn fit(&self, column: &Field, wanted: &Wanted<'_>) -> Option<String> {
        let (kind, value) = (&column.kind, &wanted.member.value);
        let as_meant = types::fits(kind, value).then(|| types::holds(value).to_owned());
        let plain = wanted.plain.as_ref().filter(|it| types::fits(kind, &it.1));
        let as_written = plain.map(|it| format!("{PLAIN}{}", it.0));
        match self.history.meanings.get(&column.id) {
            Some(Meaning {
                connect_name: Some(name),
                ..
            }) if name != wanted.connect_name() => None,
            Some(meaning) => {
                (as_written.into_iter().chain(as_meant)).find(|it| *it == meaning.holds)
            }
            None if self.sources.contains_key(&column.id) => as_written.or(as_meant),
            None => as_meant,
        }
    }

    /// Gives a field the column with this id. Returns whether the column is to get the field's name.
    pub(super) fn take(&mut self, id: i32, wanted: &Wanted<'_>, holds: String) -> bool {
        let (member, is_adopted) = (wanted.member, self.sources.contains_key(&id));
        let sources = self.sources.entry(id).or_default();
        let is_new_name = sources.insert(member.name.clone());
        sources.extend(member.identity.iter().chain(&member.aliases).cloned());
        let meaning = self.history.meanings.entry(id).or_insert_with(|| Meaning {
            field: member.name.clone(),
            schema: wanted.schema,
            holds,
            connect_name: None,
            records: BTreeMap::new(),
            is_adopted,
        });
        meaning.connect_name = Some(wanted.connect_name().to_owned());
        meaning
            .records
            .insert(wanted.record, member.identity.clone());
        // Old and new producers write side by side, so only a newer schema renames.
        let is_newer = wanted.schema > meaning.schema;
        let is_renamed = is_newer && meaning.field != member.name;
        if is_newer {
            (meaning.field, meaning.schema) = (member.name.clone(), wanted.schema);
        }
        if self.history.is_upgraded && meaning.field == member.name {
            return std::mem::take(&mut meaning.is_adopted) || is_renamed;
        }
        is_renamed && (is_new_name || !meaning.is_adopted)
    }
}

/// 0.3.0 kept no package with a number. So a number that comes with a new name may be that of another message.
fn claim_without_meaning(
    column: &Field,
    sources: &BTreeSet<String>,
    member: &Member,
) -> Option<Claim> {
    let had_name = sources.contains(&member.name);
    if let Some(identity) = &member.identity {
        if sources.contains(identity) {
            return Some(if had_name {
                Claim::RecordAndName
            } else {
                Claim::Former
            });
        }
        let message = identity.find('#').map(|at| &identity[..=at]);
        if message.is_some_and(|message| sources.iter().any(|it| it.starts_with(message))) {
            return None;
        }
    }
    match had_name {
        true if column.name == member.name => Some(Claim::Name),
        true => Some(Claim::EarlierName),
        false if !member.aliases.iter().any(|it| sources.contains(it)) => None,
        // The aliases of a branch are other branches.
        false if member.identity.is_some() => Some(Claim::Former),
        false => Some(Claim::Alias),
    }
}
