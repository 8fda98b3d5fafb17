//! The state of a table as four settings of its topic. Nothing else knows their names.
//!
//! So it is stored in the metadata of level 3, and in the catalogs of tiered storage. A request that names one of these keys
//! reaches the state too, which lets a reader other than a table hold records.

use super::{TableChange, TableId, TableState};

const ID: &str = "chronik.table.id";
const OFFSETS: &str = "chronik.retention.hold.offsets";
const HELD: &str = "chronik.retention.hold.timestamp";
const ASKED: &str = "chronik.table.flush.timestamp";

/// With more, the offsets might not fit a setting. Further partitions are held whole.
const MAX_WRITTEN_OFFSETS: usize = 1_500;
/// With more, they would not fit a record.
const MAX_READ_OFFSETS: usize = 100_000;
const MAX_ID_CHARACTERS: usize = 4_096;

impl TableState {
    /// The keys of the settings.
    pub const KEYS: [&str; 4] = [ID, OFFSETS, HELD, ASKED];

    /// Takes the value of a setting, or its removal. Returns whether the key is one of [`Self::KEYS`].
    pub fn set(&mut self, key: &str, value: Option<&str>) -> bool {
        let value = value.unwrap_or_default().trim();
        let number = |text: &str| text.parse::<i64>().unwrap_or(0);
        match key {
            ID => self.table = id_of(value),
            OFFSETS => {
                let items = value.split(',').map(str::trim).filter(|it| !it.is_empty());
                self.offsets = items.take(MAX_READ_OFFSETS).map(number).collect();
            }
            HELD => self.held_ms = number(value),
            ASKED => self.asked = number(value),
            _ => return false,
        }
        true
    }

    /// Those that are set.
    pub fn settings(&self) -> impl Iterator<Item = (String, String)> {
        let setting = |key: &str| Some((key.to_owned(), self.value(key, usize::MAX)?));
        Self::KEYS.into_iter().filter_map(setting)
    }

    /// `most` offsets are listed.
    fn value(&self, key: &str, most: usize) -> Option<String> {
        let number = |it: i64| (it != 0).then(|| it.to_string());
        match key {
            ID => (self.table.as_ref()).map(|it| format!("{} {}", it.uuid, it.location)),
            OFFSETS => {
                let texts = Vec::from_iter(self.offsets.iter().take(most).map(i64::to_string));
                (!texts.is_empty()).then(|| texts.join(","))
            }
            HELD => number(self.held_ms),
            ASKED => number(self.asked),
            _ => None,
        }
    }

    /// What a catalog of tiered storage has of it. A topic that is not tiered begins at offset 0 after a recovery, so its hold
    /// would be wrong. Each commit of its table would also make a catalog due.
    pub fn recovered_settings(&self, is_tiered: bool) -> impl Iterator<Item = (String, String)> {
        let keys: &[&str] = if is_tiered {
            &[ID, OFFSETS, HELD]
        } else {
            &[ID]
        };
        let setting = |key: &&str| Some(((*key).to_owned(), self.value(key, MAX_WRITTEN_OFFSETS)?));
        keys.iter().filter_map(setting)
    }
}

impl TableChange {
    /// The values that make it at the wall time `now_ms`; `None` removes a key. No setting has an answer.
    #[must_use]
    pub fn edits(&self, now_ms: i64) -> Vec<(String, Option<String>)> {
        let keys: &[&str] = match self {
            Self::Remember(_) => &[ID],
            Self::Hold(_) => &[OFFSETS, HELD],
            Self::HoldAll => &[OFFSETS],
            Self::Flush => &[ASKED],
            Self::Answer { .. } => &[],
        };
        let mut state = TableState {
            offsets: vec![0],
            asked: now_ms,
            ..TableState::default()
        };
        state.apply(self.clone(), now_ms);
        let edit = |key: &&str| ((*key).to_owned(), state.value(key, MAX_WRITTEN_OFFSETS));
        keys.iter().map(edit).collect()
    }
}

fn id_of(value: &str) -> Option<TableId> {
    let value = String::from_iter(value.chars().take(MAX_ID_CHARACTERS));
    let value = value.trim_end();
    let (uuid, location) = value.split_once(' ').unwrap_or((value, "another place"));
    (!value.is_empty()).then(|| TableId {
        uuid: uuid.to_owned(),
        location: location.to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_settings_of_a_state_make_it_again() {
        let mut state = TableState::default();
        for (key, value) in [
            (ID, "u s3://b/a b"),
            (OFFSETS, "3, 0,7"),
            (HELD, "9"),
            (ASKED, "4"),
        ] {
            assert!(state.set(key, Some(value)));
        }
        assert!(!state.set("retention.ms", Some("1")));
        assert_eq!(
            (state.offset(0), state.offset(2), state.offset(3)),
            (3, 7, 0)
        );
        let mut again = TableState::default();
        for (key, value) in state.settings() {
            again.set(&key, Some(&value));
        }
        assert_eq!(again, state);
    }

    #[test]
    fn the_edits_of_a_change_do_what_it_does() {
        let changes = [
            TableChange::Remember(id_of("u there")),
            TableChange::Hold(vec![5, 6]),
            TableChange::HoldAll,
            TableChange::Hold(Vec::new()),
            TableChange::Remember(None),
        ];
        let (mut typed, mut edited) = (TableState::default(), TableState::default());
        for (now_ms, change) in (1..).zip(changes) {
            for (key, value) in change.edits(now_ms) {
                edited.set(&key, value.as_deref());
            }
            typed.apply(change, now_ms);
            assert_eq!(edited, typed);
        }
    }

    #[test]
    fn a_hold_is_recovered_only_with_its_records() {
        let mut state = TableState::default();
        for key in TableState::KEYS {
            state.set(key, Some("1"));
        }
        let keys = |is_tiered| Vec::from_iter(state.recovered_settings(is_tiered).map(|it| it.0));
        assert_eq!(keys(true), [ID, OFFSETS, HELD]);
        assert_eq!(keys(false), [ID]);
    }
}
