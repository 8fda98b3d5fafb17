//! The table: what a node writes or sends, and from which level on.
//!
//! To add a form, give it a row under the newest level, and write it only where the image has that level. An encoder that
//! meets a form without a row panics. The released rows are frozen in `testdata/level-N.txt`.

use super::Level;

/// A kind of bytes that another version may have to read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Form<'a> {
    /// A metadata record, by kind and version.
    Record(u8, u8),
    /// Why a broker is fenced or a leader elected, in records and heartbeats.
    Cause(u8),
    /// A request to the controller, by kind.
    Question(u8),
    /// A reply of the controller, by kind.
    Answer(u8),
    /// A heartbeat, by format.
    Heartbeat(u8),
    /// An optional part of one of the above, by a name.
    Field(&'a str),
    /// A frame on the listener of the quorum, by API key and version.
    Envelope(i16, i16),
    /// A request that a node sends or forwards to a broker, by API key and version.
    Request(i16, i16),
    /// A tagged field of Chronik's own in a request that a node makes, by API key and tag.
    Tag(i16, i32),
    /// An operation of the journal, by kind.
    JournalOperation(u8),
    /// A file of the data directory, by the name and the version of its format.
    File(&'a str, u32),
    /// A topic that nodes create for themselves.
    InternalTopic(&'a str),
    /// A key of the settings of brokers, topics or groups, with its effect.
    Key(&'a str),
}

impl Form<'_> {
    /// The level that brought this form; `None` if it has no row.
    #[must_use]
    #[inline]
    #[rustfmt::skip] // A table has one line for each row.
    pub fn since(self) -> Option<Level> {
        const OLDEST: Option<Level> = Some(Level::OLDEST);
        const FOUR: Option<Level> = Some(Level::FOUR);
        match self {
            // Level 4, which is released.
            Self::Field("continued offset" | "replica limit") => FOUR,
            Self::Field("deleted producers") | Self::Key("chronik.coordinator.skip.until.ms") => FOUR,
            Self::Field("expiry time" | "group topics") => FOUR,
            Self::JournalOperation(18) | Self::File("checkpoint", 7) => FOUR,
            Self::Field("offset gap" | "share states") => FOUR,
            Self::Field("share extension") | Self::Tag(78, 10_001) | Self::Tag(85, 10_003) => FOUR,
            Self::Request(10_018, 0) | Self::Request(10_021, 1) => FOUR,
            Self::Envelope(10_000..=10_004 | 10_022, 1) => FOUR,
            Self::Envelope(10_022, 0) | Self::Key("chronik.rack.networks" | "chronik.staging.enable") => FOUR,
            Self::Key("chronik.staging.linger.ms" | "chronik.staging.timeout.ms" | "chronik.staging.url") => FOUR,
            Self::Request(10_019, 0) | Self::Field("token groups") => FOUR,
            Self::Key("chronik.oauthbearer.groups.claim.name") => FOUR,
            Self::Record(4 | 8, 3) | Self::Field("handed over") => FOUR,
            Self::Record(4 | 8, 4) | Self::Question(70 | 71) | Self::Answer(71) | Self::Key("chronik.balance.mode") => FOUR,
            Self::Record(24, 1) | Self::Field("unreached") => FOUR,
            Self::Key("chronik.clock.confirmed.ms" | "chronik.unset.defaults") => FOUR,
            Self::Field("transaction pause") | Self::Tag(83, 10_002) => FOUR,
            Self::Record(37, 0) | Self::Question(62 | 63) | Self::Request(10_017, 0) => FOUR,
            Self::Question(75) | Self::Field("quota history") => FOUR,
            Self::Record(44, 0) | Self::Field("team") | Self::Key("chronik.max.connections.per.user") => FOUR,

            // Level 3, which is released.
            Self::Record(1..=18 | 24 | 32..=36 | 0x81..=0x83 | 0x93 | 0x94 | 0x99, 0) => OLDEST,
            Self::Record(2, 1) | Self::Record(4 | 8, 1 | 2) => OLDEST,
            Self::Cause(0..=15) => OLDEST,
            Self::Question(1..=6 | 10 | 11 | 15 | 16 | 20 | 21 | 30 | 40 | 45..=48 | 53 | 57..=61) => OLDEST,
            Self::Answer(1..=6 | 10 | 11 | 15 | 40 | 0x80..=0x82) => OLDEST,
            Self::Heartbeat(1) | Self::Field("readings") => OLDEST,
            Self::Envelope(10_000..=10_004 | 10_010, 0) => OLDEST,
            Self::Request(10_005..=10_009 | 10_011..=10_016 | 10_021, 0) => OLDEST,
            Self::Request(46 | 47 | 50 | 51 | 61 | 64 | 65 | 71 | 72 | 75 | 83 | 84 | 86 | 91..=94, 0) => OLDEST,
            Self::Request(76 | 77, 1) | Self::Request(78 | 79, 1..=2) => OLDEST,
            Self::Request(17 | 44 | 45 | 48 | 49 | 68 | 69 | 74 | 85 | 87..=90, 0..=1) => OLDEST,
            Self::Request(21 | 27 | 33 | 34 | 36 | 39 | 40 | 43 | 55 | 57 | 60 | 66, 0..=2) => OLDEST,
            Self::Request(29 | 30 | 31 | 37 | 38 | 41 | 42, 0..=3) => OLDEST,
            Self::Request(12 | 23 | 25 | 32, 0..=4) => OLDEST,
            Self::Request(13 | 14 | 16 | 18 | 24 | 26 | 35, 0..=5) => OLDEST,
            Self::Request(10 | 15 | 20 | 22 | 28, 0..=6) => OLDEST,
            Self::Request(19, 0..=7) => OLDEST,
            Self::Request(11, 0..=9) => OLDEST,
            Self::Request(8 | 9, 0..=10) => OLDEST,
            Self::Request(2, 0..=11) => OLDEST,
            Self::Request(0 | 3, 0..=13) => OLDEST,
            Self::Request(1, 0..=18) => OLDEST,
            Self::Tag(27 | 83..=86 | 91, 10_000) | Self::Tag(85 | 91, 10_001) => OLDEST,
            Self::JournalOperation(1..=17) => OLDEST,
            Self::File("aborted" | "index" | "snapshot", 1) | Self::File("clean-shutdown", 2) => OLDEST,
            Self::File("checkpoint", 4..=6) | Self::File("directory" | "journal", 4) => OLDEST,
            Self::InternalTopic("__consumer_offsets" | "__share_group_state" | "__transaction_state") => OLDEST,
            // Plug-ins have keys of any name. The frozen file has those that are known.
            Self::Key(_) => OLDEST,

            Self::Record(..) | Self::Cause(_) | Self::Question(_) | Self::Answer(_) | Self::Heartbeat(_)
            | Self::Field(_) | Self::Envelope(..) | Self::Request(..) | Self::Tag(..)
            | Self::JournalOperation(_) | Self::File(..) | Self::InternalTopic(_) => None,
        }
    }

    /// The level of a form that this program writes.
    ///
    /// # Panics
    /// It has no row.
    #[must_use]
    #[inline]
    #[track_caller]
    pub fn level(self) -> Level {
        match self.since() {
            Some(level) => level,
            None => panic!("{self:?} has no row in core/model/src/level/form.rs"),
        }
    }

    /// For encoders.
    ///
    /// # Panics
    /// A cluster at `level` may not write this form.
    #[inline]
    #[track_caller]
    pub fn assert_allowed(self, level: Level) {
        assert!(
            level.covers(self.level()),
            "{self:?} is written at level {level}"
        );
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::config::{broker_keys, group_keys, topic_keys};

    const FILES: [&str; 7] = [
        "aborted",
        "checkpoint",
        "clean-shutdown",
        "directory",
        "index",
        "journal",
        "snapshot",
    ];
    const FIELDS: &[&str] = &[
        "continued offset",
        "deleted producers",
        "expiry time",
        "group topics",
        "handed over",
        "offset gap",
        "quota history",
        "readings",
        "replica limit",
        "share extension",
        "share states",
        "team",
        "token groups",
        "transaction pause",
        "unreached",
    ];
    const TOPICS: [&str; 3] = [
        "__consumer_offsets",
        "__share_group_state",
        "__transaction_state",
    ];

    /// Far more forms than there are, without keys.
    fn candidates() -> Vec<Form<'static>> {
        let mut forms = Vec::from(TOPICS.map(Form::InternalTopic));
        forms.extend(FIELDS.iter().copied().map(Form::Field));
        for number in 0..=u8::MAX {
            let kinds = [
                Form::Cause,
                Form::Question,
                Form::Answer,
                Form::Heartbeat,
                Form::JournalOperation,
            ];
            forms.extend(kinds.map(|kind| kind(number)));
            forms.extend((0..8).map(|version| Form::Record(number, version)));
            forms.extend(FILES.map(|name| Form::File(name, number.into())));
        }
        for key in (0..128).chain(10_000..10_064) {
            for number in 0..32 {
                forms.extend([Form::Envelope(key, number), Form::Request(key, number)]);
                forms.extend([0, 10_000].map(|first| Form::Tag(key, first + i32::from(number))));
            }
        }
        forms
    }

    /// The forms up to `level`, as the frozen files have them.
    fn rows(level: Level) -> BTreeSet<String> {
        let is_released = |form: &Form<'_>| form.since().is_some_and(|since| since <= level);
        let forms = candidates().into_iter().filter(is_released);
        let keys = broker_keys().chain(topic_keys()).chain(group_keys());
        let keys = keys.filter(|key| is_released(&Form::Key(key.name)));
        forms
            .map(|form| format!("{form:?}"))
            .chain(keys.map(|key| format!("{:?} {:?}", Form::Key(key.name), key.effect)))
            .collect()
    }

    fn assert_frozen(found: &BTreeSet<String>, file: &str) {
        let frozen: BTreeSet<String> = file.lines().skip(1).map(str::to_owned).collect();
        let changed: Vec<_> = found.symmetric_difference(&frozen).collect();
        assert!(
            changed.is_empty(),
            "these need a row of a level that is not released: {changed:?}"
        );
    }

    #[test]
    fn level_3_is_what_was_released() {
        assert_frozen(
            &rows(Level::OLDEST),
            include_str!("../../testdata/level-3.txt"),
        );
    }

    #[test]
    fn level_4_is_what_was_released() {
        let added = &rows(Level::FOUR) - &rows(Level::OLDEST);
        assert_frozen(&added, include_str!("../../testdata/level-4.txt"));
    }

    #[test]
    fn no_request_has_the_key_of_an_envelope() {
        for key in 0..=i16::MAX {
            let forms = [Form::Request(key, 0), Form::Envelope(key, 0)];
            assert!(forms.iter().any(|it| it.since().is_none()), "{key}");
        }
    }

    #[test]
    #[should_panic = "is written at level 3"]
    fn a_form_is_not_written_below_its_level() {
        Form::Record(37, 0).assert_allowed(Level::OLDEST);
    }
}
