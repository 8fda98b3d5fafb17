//! What a topic says about the schemas of its records.

/// Whether readers decode the records of a topic, `chronik.schema.decode`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum SchemaDecode {
    /// Values if the subject `TOPIC-value` exists, and keys if `TOPIC-key` does.
    #[default]
    Auto,
    /// Every key and value that names a schema.
    Always,
    /// None.
    Never,
}

impl SchemaDecode {
    /// The name of the key.
    pub const KEY: &str = "chronik.schema.decode";

    /// The meaning of a value of the key. An invalid one means `auto`.
    #[must_use]
    pub fn of(text: &str) -> Self {
        match text.trim().to_ascii_lowercase().as_str() {
            "true" => Self::Always,
            "false" => Self::Never,
            _ => Self::Auto,
        }
    }
}

/// What the leader checks of produced records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct SchemaValidation {
    /// Keys are checked.
    pub keys: bool,
    /// Values are checked.
    pub values: bool,
    /// The subject that the schema of a key must belong to.
    pub key_strategy: SubjectStrategy,
    /// The subject that the schema of a value must belong to.
    pub value_strategy: SubjectStrategy,
    /// How deep the check goes.
    pub level: ValidationLevel,
}

impl SchemaValidation {
    /// Whether anything is checked.
    #[must_use]
    #[inline]
    pub const fn is_on(&self) -> bool {
        self.keys | self.values
    }

    /// `own` gives what the topic sets for a key. Confluent's and Redpanda's spellings both switch a check on.
    /// Confluent's strategy wins.
    pub(super) fn of<'a>(own: &dyn Fn(&str) -> Option<&'a str>) -> Self {
        let is_true = |name| own(name).is_some_and(|it| it.eq_ignore_ascii_case("true"));
        let strategy = |confluents, redpandas| {
            let class = own(confluents).or_else(|| own(redpandas));
            match class.and_then(|it| it.rsplit('.').next()) {
                Some("RecordNameStrategy") => SubjectStrategy::RecordName,
                Some("TopicRecordNameStrategy") => SubjectStrategy::TopicRecordName,
                Some(_) | None => SubjectStrategy::TopicName,
            }
        };
        Self {
            keys: is_true("confluent.key.schema.validation")
                || is_true("redpanda.key.schema.id.validation"),
            values: is_true("confluent.value.schema.validation")
                || is_true("redpanda.value.schema.id.validation"),
            key_strategy: strategy(
                "confluent.key.subject.name.strategy",
                "redpanda.key.subject.name.strategy",
            ),
            value_strategy: strategy(
                "confluent.value.subject.name.strategy",
                "redpanda.value.subject.name.strategy",
            ),
            level: match own("chronik.schema.validation") {
                Some("payload") => ValidationLevel::Payload,
                Some("audit") => ValidationLevel::Audit,
                Some(_) | None => ValidationLevel::Id,
            },
        }
    }
}

/// How a serializer names the subject of a schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
#[expect(clippy::enum_variant_names, reason = "they are Confluent's names")]
pub enum SubjectStrategy {
    /// `TOPIC-key` or `TOPIC-value`.
    #[default]
    TopicName,
    /// The full name of the record's type.
    RecordName,
    /// The topic, a dash, and the full name of the record's type.
    TopicRecordName,
}

/// How deep validation goes, `chronik.schema.validation`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum ValidationLevel {
    /// The framing, and that the id is a version of the right subject.
    #[default]
    Id,
    /// Also that the whole payload decodes.
    Payload,
    /// As [`ValidationLevel::Payload`], but bad records are only counted and logged.
    Audit,
}

/// Values of the keys that name a [`SubjectStrategy`]: Redpanda's words, and Confluent's classes.
pub(super) const STRATEGIES: &[&str] = &[
    "TopicNameStrategy",
    "RecordNameStrategy",
    "TopicRecordNameStrategy",
    "io.confluent.kafka.serializers.subject.TopicNameStrategy",
    "io.confluent.kafka.serializers.subject.RecordNameStrategy",
    "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy",
];

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::config::{Layers, TopicConfig};

    fn of(pairs: &str) -> SchemaValidation {
        let pairs = pairs.split(' ').filter_map(|it| it.split_once('='));
        let own = pairs.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let config = TopicConfig::resolve(&own.collect(), &Layers::of_static(&BTreeMap::new()));
        config.schema_validation
    }

    #[test]
    fn both_spellings_count() {
        assert!(!of("chronik.schema.validation=payload").is_on());
        let keys = of("confluent.key.schema.validation=TRUE");
        assert!(keys.keys && !keys.values);
        let both =
            of("confluent.value.schema.validation=false redpanda.value.schema.id.validation=true");
        assert!(both.values && !both.keys);
        let named = of(&format!(
            "redpanda.key.subject.name.strategy=RecordNameStrategy \
             redpanda.value.subject.name.strategy=RecordNameStrategy \
             confluent.value.subject.name.strategy={}",
            STRATEGIES[5]
        ));
        assert_eq!(named.key_strategy, SubjectStrategy::RecordName);
        assert_eq!(named.value_strategy, SubjectStrategy::TopicRecordName);
    }
}
