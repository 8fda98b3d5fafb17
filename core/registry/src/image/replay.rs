//! The one place where an image changes.

use std::sync::Arc;

use bytes::Bytes;
use chronik_model::Offset;
use chronik_schema::Guid;
use serde::de::DeserializeOwned;

use super::{Image, Place, Version};
use crate::record::{DeleteSubjectValue, IdsValue, Key, ModeValue, SchemaValue};
use crate::subject;

impl Image {
    /// Applies the next record of the topic. Any compaction of the topic leads to the same image.
    ///
    /// # Errors
    /// Why the record is skipped.
    pub fn replay(
        &mut self,
        (offset, timestamp_ms): (Offset, i64),
        spelling: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(), String> {
        let Some((key, expected_offset)) = Key::parse(spelling)? else {
            return Ok(());
        };
        let other =
            (key.bytes() != spelling).then(|| (key.clone(), Bytes::copy_from_slice(spelling)));
        // Karapace has written empty values for tombstones.
        let Some(value) = value.filter(|it| !it.is_empty()) else {
            other.iter().for_each(|it| drop(self.spellings.remove(it)));
            self.forget(key);
            return Ok(());
        };
        if expected_offset.is_some_and(|it| it != offset.0) {
            return Err("its seq is not its offset, which makes it void in Redpanda".to_owned());
        }
        self.spellings.extend(other);
        self.learn(key, value, timestamp_ms)
    }

    fn learn(&mut self, key: Key, value: &[u8], timestamp_ms: i64) -> Result<(), String> {
        match key {
            Key::Schema(subject, number) => {
                return self.learn_schema((subject.into(), number), value, timestamp_ms);
            }
            Key::Config(scope) => drop(self.configs.insert(scope, Arc::new(read(value)?))),
            Key::Mode(scope) => drop(self.modes.insert(scope, read::<ModeValue>(value)?.mode)),
            Key::Context(name) => drop(self.contexts.insert(name)),
            Key::DeleteSubject(subject) => {
                let last = read::<DeleteSubjectValue>(value)?.version;
                let live = self.live(&subject).filter(|it| it.number <= last);
                for mut version in live.cloned().collect::<Vec<_>>() {
                    version.is_deleted = true;
                    self.versions.insert(version.place(), Arc::new(version));
                }
            }
            Key::ClearSubject(scope) => {
                let is_meant = |it: &Version| match subject::split(&scope) {
                    (context, "") => it.context() == context,
                    _ => *it.subject == scope,
                };
                let cleared = self.all().filter(|it| it.is_deleted && is_meant(it));
                for place in cleared.map(Version::place).collect::<Vec<_>>() {
                    self.remove(&place);
                }
            }
            Key::Ids => {
                for (context, id) in read::<IdsValue>(value)?.highest {
                    self.note_id(&context, id);
                }
            }
        }
        Ok(())
    }

    fn learn_schema(
        &mut self,
        place: Place,
        value: &[u8],
        timestamp_ms: i64,
    ) -> Result<(), String> {
        #[derive(serde::Deserialize)]
        struct OnlyId {
            id: i32,
        }
        let context = subject::context_of(&place.0);
        let value: SchemaValue = read(value).inspect_err(|_| {
            // Records may name this id, though its schema is of no use here.
            if let Ok(OnlyId { id }) = read(value) {
                self.note_id(context, id);
            }
        })?;
        let (id, definition) = (value.id, value.definition);
        self.note_id(context, id);
        let mut others = self.with_id(id).filter(|it| it.place() != place);
        let earlier = others.find(|it| it.context() == context);
        drop(others);
        if earlier.is_some_and(|it| it.definition.text != definition.text) {
            return Err(format!("id {id} names another schema already"));
        }
        let shared = earlier.filter(|it| *it.definition == definition);
        let stated = value.md5.as_deref().and_then(stated_guid);
        let version = Version {
            subject: Arc::clone(&place.0),
            number: place.1,
            id,
            guid: stated.unwrap_or_else(|| definition.guid()),
            definition: shared.map_or_else(|| definition.into(), |it| Arc::clone(&it.definition)),
            timestamp_ms,
            is_deleted: value.deleted,
        };
        self.remove(&place);
        self.by_id.insert((id, place.clone()));
        self.by_guid.insert((version.guid, place.clone()));
        (self.references).extend(version.named().map(|to| (to, place.clone())));
        self.versions.insert(place, Arc::new(version));
        Ok(())
    }

    fn forget(&mut self, key: Key) {
        match key {
            Key::Schema(subject, number) => self.remove(&(subject.into(), number)),
            Key::Config(scope) => drop(self.configs.remove(&scope)),
            Key::Mode(scope) => drop(self.modes.remove(&scope)),
            Key::Context(name) => drop(self.contexts.remove(&name)),
            Key::DeleteSubject(_) | Key::ClearSubject(_) | Key::Ids => {}
        }
    }

    fn remove(&mut self, place: &Place) {
        let Some(version) = self.versions.remove(place) else {
            return;
        };
        self.by_id.remove(&(version.id, place.clone()));
        self.by_guid.remove(&(version.guid, place.clone()));
        for to in version.named() {
            self.references.remove(&(to, place.clone()));
        }
    }

    fn note_id(&mut self, context: &str, id: i32) {
        if id > self.highest_id(context) {
            self.highest_ids.insert(context.to_owned(), id);
        }
    }
}

fn read<T: DeserializeOwned>(value: &[u8]) -> Result<T, String> {
    serde_json::from_slice(value).map_err(|it| format!("its value: {it}"))
}

/// With or without the dashes of a UUID.
fn stated_guid(text: &str) -> Option<Guid> {
    let number = u128::from_str_radix(&text.replace('-', ""), 16).ok()?;
    Some(Guid(number.to_be_bytes()))
}
