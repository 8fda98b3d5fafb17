//! Texts that are made of another text, without its imports: without extensions, and with other tags.

use prost_types::UninterpretedOption;
use prost_types::uninterpreted_option::NamePart;

use super::descriptor::{Message, join};
use super::options::{self, Value};
use super::tokens::escape;
use super::{Schema, print, read};
use crate::SchemaError;
use crate::tags::{Entity, EntityType, OnEntity};

impl Schema {
    /// Without `extend`, `extensions`, and custom options other than Confluent's.
    pub(crate) fn without_extensions(&self) -> Result<String, SchemaError> {
        let mut file = read::alone(&self.text)?.file;
        file.each_options(&mut |_, _, bytes| {
            options::extract(bytes, |it| {
                extension(it).is_some_and(|name| !name.starts_with("confluent."))
            });
        });
        file.extensions.clear();
        let mut open: Vec<_> = file.messages.iter_mut().collect();
        while let Some(message) = open.pop() {
            message.extensions.clear();
            message.extension_ranges.clear();
            open.extend(&mut message.messages);
        }
        print::unlinked(&file)
    }

    /// Visits each message and field, and gives the text with the tags that they have afterwards.
    pub(crate) fn visit_tags(&self, on: &mut OnEntity<'_>) -> Result<String, SchemaError> {
        let mut file = read::alone(&self.text)?.file;
        visit_messages(&mut file.messages, "", on)?;
        print::unlinked(&file)
    }
}

/// A path has no package. That of a field may name its oneof.
fn visit_messages(
    messages: &mut [Message],
    scope: &str,
    on: &mut OnEntity<'_>,
) -> Result<(), SchemaError> {
    for message in messages.iter_mut().filter(|it| !it.is_implied()) {
        let path = join(scope, &message.name);
        visit(
            EntityType::Record.at(&path, &path),
            &mut message.options,
            on,
        )?;
        for field in &mut message.fields {
            let oneof = field.oneof().and_then(|it| message.oneofs.get(it));
            let alias = join(&path, &join(oneof.map_or("", |it| &it.name), &field.name));
            visit(
                EntityType::Field.at(&join(&path, &field.name), &alias),
                &mut field.options,
                on,
            )?;
        }
        visit_messages(&mut message.messages, &path, on)?;
    }
    Ok(())
}

fn visit(
    entity: Entity<'_>,
    bytes: &mut Vec<u8>,
    on: &mut OnEntity<'_>,
) -> Result<(), SchemaError> {
    let meta = match entity.kind {
        EntityType::Record => "confluent.message_meta",
        EntityType::Field => "confluent.field_meta",
    };
    let (mut kept, mut tags, mut others) = (bytes.clone(), Vec::new(), Vec::new());
    for option in options::extract(&mut kept, |it| extension(it) == Some(meta)) {
        let Some((_, Value::Message(members))) =
            options::members(option.clone()).and_then(|mut it| it.pop())
        else {
            options::append(&option, &mut kept);
            continue;
        };
        for member in members {
            match (member.0.as_str(), &member.1) {
                ("tags", Value::Bytes(tag)) => tags.push(String::from_utf8_lossy(tag).into_owned()),
                _ => others.push(member),
            }
        }
    }
    let Some(tags) = on(entity, tags)? else {
        return Ok(());
    };
    let tags: Vec<_> = tags
        .iter()
        .map(|it| format!("\"{}\"", escape(it.as_bytes())))
        .collect();
    let mut members = options::sorted(others);
    members.extend((!tags.is_empty()).then(|| format!("tags: [{}]", tags.join(", "))));
    if !members.is_empty() {
        let option = UninterpretedOption {
            name: vec![NamePart {
                name_part: meta.to_owned(),
                is_extension: true,
            }],
            aggregate_value: Some(members.join(", ")),
            ..UninterpretedOption::default()
        };
        options::append(&option, &mut kept);
    }
    *bytes = kept;
    Ok(())
}

/// The name of a custom option.
fn extension(option: &UninterpretedOption) -> Option<&str> {
    let first = option.name.first().filter(|it| it.is_extension)?;
    Some(first.name_part.trim_start_matches('.'))
}
