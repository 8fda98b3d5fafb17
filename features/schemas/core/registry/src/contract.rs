//! Metadata and rules of a schema. The registry stores, merges and hashes them; clients run the rules.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Deserializer, Serialize};

use chronik_model::IntoBTree;

use crate::Refusal;

/// The property that holds the number of the version, if a client has asked for that.
pub(crate) const VERSION_PROPERTY: &str = "confluent:version";

/// The `metadata` of a schema.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Metadata {
    /// Tags by the path of a field.
    #[serde(deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub tags: BTreeMap<String, BTreeSet<String>>,
    /// Any names and values.
    #[serde(deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub properties: BTreeMap<String, String>,
    /// Names of properties that are secret.
    #[serde(deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub sensitive: BTreeSet<String>,
}

/// The `ruleSet` of a schema.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct RuleSet {
    #[serde(deserialize_with = "or_default", skip_serializing_if = "is_default")]
    migration_rules: Vec<Rule>,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "is_default")]
    domain_rules: Vec<Rule>,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "is_default")]
    encoding_rules: Vec<Rule>,
    #[serde(skip_serializing_if = "is_default")]
    enable_at: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Rule {
    name: String,
    #[serde(skip_serializing_if = "is_default")]
    doc: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    kind: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    mode: Option<String>,
    #[serde(rename = "type", skip_serializing_if = "is_default")]
    executor: Option<String>,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    tags: BTreeSet<String>,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    params: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "is_default")]
    expr: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    on_success: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    on_failure: Option<String>,
    #[serde(default, deserialize_with = "or_default")]
    disabled: bool,
}

impl Metadata {
    /// Of the same names, those of `later` win.
    pub(crate) fn merged(mut self, later: Self) -> Self {
        self.tags.extend(later.tags);
        self.properties.extend(later.properties);
        self.sensitive.extend(later.sensitive);
        self
    }

    /// Refuses a secret. Whoever may read the registry's topic, or a backup, would have it.
    pub(crate) fn check(&self) -> Result<(), Refusal> {
        let mut secrets = self.sensitive.iter();
        let secret = secrets.find(|it| self.properties.contains_key(*it));
        secret.map_or(Ok(()), |name| {
            Err(Refusal::not_permitted(format!(
                "The property {name} is sensitive, and this registry does not encrypt properties: leave it out, or take it off that list"
            )))
        })
    }

    /// Hands over what the guid is made of.
    pub(crate) fn parts(&self, take: &mut dyn FnMut(&[u8])) {
        let tags = self.tags.iter();
        let tags = tags.flat_map(|(path, tags)| [path].into_iter().chain(tags));
        let texts = tags.chain(pairs(&self.properties)).chain(&self.sensitive);
        texts.for_each(|it| take(it.as_bytes()));
    }
}

impl RuleSet {
    /// A rule of `later` replaces the one of its name, and runs after those that stay.
    pub(crate) fn merged(mut self, later: Self) -> Self {
        for (rules, more) in [
            (&mut self.migration_rules, later.migration_rules),
            (&mut self.domain_rules, later.domain_rules),
            (&mut self.encoding_rules, later.encoding_rules),
        ] {
            let names: BTreeSet<&str> = more.iter().map(|it| it.name.as_str()).into_btree();
            rules.retain(|it| !names.contains(it.name.as_str()));
            rules.extend(more);
        }
        self.enable_at = later.enable_at.or(self.enable_at);
        self
    }

    /// Without the rules of these names.
    pub(crate) fn without(mut self, names: &BTreeSet<String>) -> Self {
        for rules in [
            &mut self.migration_rules,
            &mut self.domain_rules,
            &mut self.encoding_rules,
        ] {
            rules.retain(|it| !names.contains(&it.name));
        }
        self
    }

    /// Refuses rules that a client could not read or run.
    pub(crate) fn check(&self) -> Result<(), Refusal> {
        const OF_VERSIONS: [&str; 3] = ["UPGRADE", "DOWNGRADE", "UPDOWN"];
        const OF_RECORDS: [&str; 3] = ["WRITE", "READ", "WRITEREAD"];
        for (rules, modes) in [
            (&self.migration_rules, OF_VERSIONS),
            (&self.domain_rules, OF_RECORDS),
            (&self.encoding_rules, OF_RECORDS),
        ] {
            let mut names = BTreeSet::new();
            for rule in rules {
                let why = if rule.name.is_empty() || !names.insert(&rule.name) {
                    "give it a name of its own".to_owned()
                } else if !modes.contains(&rule.mode.as_deref().unwrap_or("WRITEREAD")) {
                    format!("its mode must be one of {}", modes.join(", "))
                } else if !matches!(rule.kind.as_deref(), None | Some("TRANSFORM" | "CONDITION")) {
                    "its kind must be TRANSFORM or CONDITION".to_owned()
                } else {
                    continue;
                };
                let message = format!("Invalid rule '{}': {why}", rule.name);
                return Err(Refusal::new(42210, message));
            }
        }
        Ok(())
    }

    pub(crate) fn has_type(&self, executor: &str) -> bool {
        self.rules()
            .any(|it| it.executor.as_deref() == Some(executor))
    }

    /// Hands over what the guid is made of.
    pub(crate) fn parts(&self, take: &mut dyn FnMut(&[u8])) {
        for it in self.rules() {
            let head = [&it.doc, &it.kind, &it.mode, &it.executor].into_iter();
            let tail = [&it.expr, &it.on_success, &it.on_failure].into_iter();
            let texts = [&it.name].into_iter().chain(head.flatten()).chain(&it.tags);
            let texts = texts.chain(pairs(&it.params)).chain(tail.flatten());
            texts.for_each(|it| take(it.as_bytes()));
            if it.disabled {
                take(&[1]);
            }
        }
        self.enable_at.iter().for_each(|it| take(it.as_bytes()));
    }

    fn rules(&self) -> impl Iterator<Item = &Rule> {
        let lists = [
            &self.migration_rules,
            &self.domain_rules,
            &self.encoding_rules,
        ];
        lists.into_iter().flatten()
    }
}

/// Clients write `null` for an empty list, or nothing.
pub(crate) fn or_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
    from: D,
) -> Result<T, D::Error> {
    Ok(Option::deserialize(from)?.unwrap_or_default())
}

pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

fn pairs(map: &BTreeMap<String, String>) -> impl Iterator<Item = &String> {
    map.iter().flat_map(|(name, value)| [name, value])
}
