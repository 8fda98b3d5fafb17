//! The one place where an image changes.

use std::sync::Arc;

use bytes::Bytes;
use chronik_model::Offset;
use chronik_schema::{Guid, Rules};
use md5::{Digest, Md5};
use serde::de::DeserializeOwned;

use super::{Image, Place, Version};
use crate::record::{DeleteSubjectValue, IdsValue, Key, ModeValue, SchemaValue};
use crate::{Definition, subject};

/// What a version takes in memory with its places in the indexes, beside its subject and its definition.
const VERSION_BYTES: usize = 384;
/// The same for a setting, beside its scope and its value.
const SETTING_BYTES: usize = 128;
const MAX_SKIPPED: usize = 1_000;
/// Of the reason for a skip, which may quote the record.
const MAX_REASON_CHARS: usize = 200;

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
        let hash = || -> [u8; 16] { Md5::digest(spelling).into() };
        if !self.skipped.is_empty() {
            self.skipped.remove(&hash());
        }
        let Err(why) = self.apply((offset, timestamp_ms), spelling, value) else {
            return Ok(());
        };
        let why: String = why.chars().take(MAX_REASON_CHARS).collect();
        // A tombstone is how an operator gets rid of a bad record.
        if value.is_some() && self.skipped.len() < MAX_SKIPPED {
            self.skipped.insert(hash(), (offset, why.clone()));
        }
        Err(why)
    }

    /// Puts a version in the place of any with its subject and number.
    pub(crate) fn insert(&mut self, mut version: Version) {
        let place = version.place();
        self.remove(&place);
        let same = self.with_guid(version.guid).next();
        match same.map(|it| Arc::clone(&it.definition)) {
            Some(shared) if shared == version.definition => version.definition = shared,
            Some(_) => {}
            None => self.bytes += version.definition.bytes(),
        }
        self.bytes += VERSION_BYTES + place.0.len();
        self.by_id.insert((version.id, place.clone()));
        self.by_guid.insert((version.guid, place.clone()));
        (self.references).extend(version.named().map(|to| (to, place.clone())));
        self.versions.insert(place, Arc::new(version));
    }

    pub(crate) fn remove_id(&mut self, context: &str, id: i32) {
        let versions = self.with_id(id).filter(|it| it.context() == context);
        for place in versions.map(Version::place).collect::<Vec<_>>() {
            self.remove(&place);
        }
    }

    fn apply(
        &mut self,
        (offset, timestamp_ms): (Offset, i64),
        spelling: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(), String> {
        let Some((key, expected_offset)) = Key::parse(spelling)? else {
            return Ok(());
        };
        let is_setting = matches!(key, Key::Config(_) | Key::Mode(_) | Key::Context(_));
        let setting = is_setting.then(|| (key.clone(), self.setting_bytes(&key)));
        let applied = self.change(
            (key, spelling),
            expected_offset.is_none_or(|it| it == offset.0),
            value,
            timestamp_ms,
        );
        if let Some((key, before)) = setting {
            self.bytes = (self.bytes + self.setting_bytes(&key)).saturating_sub(before);
        }
        applied
    }

    /// About what the versions take whose subjects have this first word. It looks at all versions.
    pub(crate) fn bytes_of_prefix(&self, word: &str) -> usize {
        let own = self
            .all()
            .filter(|it| subject::first_word(&it.subject) == word);
        own.map(|it| VERSION_BYTES + it.definition.bytes()).sum()
    }

    fn setting_bytes(&self, key: &Key) -> usize {
        let (scope, value_bytes) = match key {
            Key::Config(scope) => (scope, self.configs.get(scope).map(|it| it.bytes())),
            Key::Mode(scope) => (scope, self.modes.get(scope).map(|_| 0)),
            Key::Context(name) => (name, self.contexts.contains(name).then_some(0)),
            Key::Schema(..) | Key::DeleteSubject(_) | Key::ClearSubject(_) | Key::Ids => return 0,
        };
        value_bytes.map_or(0, |it| SETTING_BYTES + scope.len() + it)
    }

    fn change(
        &mut self,
        (key, spelling): (Key, &[u8]),
        is_in_place: bool,
        value: Option<&[u8]>,
        timestamp_ms: i64,
    ) -> Result<(), String> {
        // Karapace has written empty values for tombstones.
        let Some(value) = value.filter(|it| !it.is_empty()) else {
            self.note_spelling(&key, spelling, false);
            self.forget(key);
            return Ok(());
        };
        if !is_in_place {
            return Err("its seq is not its offset, which makes it void in Redpanda".to_owned());
        }
        self.note_spelling(&key, spelling, true);
        self.learn(key, value, timestamp_ms)
    }

    /// Keeps track of what compaction will leave of a key. It precedes the change that the record makes.
    fn note_spelling(&mut self, key: &Key, spelling: &[u8], has_value: bool) {
        let (own, was_set) = (key.bytes(), self.is_set(key));
        if self.spellings_of(key).next().is_none() {
            if own == spelling {
                return;
            }
            self.spellings.extend(was_set.then(|| (key.clone(), own)));
        }
        let spelled = (key.clone(), Bytes::copy_from_slice(spelling));
        if has_value {
            self.spellings.insert(spelled);
        } else {
            self.spellings.remove(&spelled);
        }
        if has_value || self.spellings_of(key).next().is_none() {
            self.half_deleted.remove(key);
        } else if was_set {
            self.half_deleted.insert(key.clone());
        }
    }

    /// Whether a tombstone of this key would delete something.
    fn is_set(&self, key: &Key) -> bool {
        match key {
            Key::Schema(subject, number) => self.version(subject, *number).is_some(),
            Key::Config(scope) => self.configs.contains_key(scope),
            Key::Mode(scope) => self.modes.contains_key(scope),
            Key::Context(name) => self.contexts.contains(name),
            Key::DeleteSubject(_) | Key::ClearSubject(_) | Key::Ids => false,
        }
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
                    self.noted_ids.insert(context, id);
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
        if earlier.is_some_and(|it| !self.is_same(it, &definition)) {
            return Err(format!("id {id} names another schema already"));
        }
        let stated = value.md5.as_deref().and_then(stated_guid);
        self.insert(Version {
            subject: place.0,
            number: place.1,
            id,
            guid: stated.unwrap_or_else(|| definition.guid()),
            definition: definition.into(),
            timestamp_ms,
            is_deleted: value.deleted,
        });
        Ok(())
    }

    /// A newer version of another registry may print the schema of an old id in another way. Only then replay parses.
    fn is_same(&self, earlier: &Version, definition: &Definition) -> bool {
        let identity = |it: &Definition| {
            let parsed = self.parse(earlier.context(), it, Rules::Stored);
            parsed.ok().map(|schema| (it.format, schema.normalized()))
        };
        earlier.definition.text == definition.text
            || identity(definition).is_some_and(|it| Some(it) == identity(&earlier.definition))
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
        let is_last = self.with_guid(version.guid).next().is_none();
        let own_bytes = if is_last {
            version.definition.bytes()
        } else {
            0
        };
        self.bytes = (self.bytes).saturating_sub(VERSION_BYTES + place.0.len() + own_bytes);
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
