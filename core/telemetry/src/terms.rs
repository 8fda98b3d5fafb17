//! Which metrics a client has to push, and how often.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use chronik_model::config::{Selector, Subscription};
use chronik_model::ids::base64_url;

/// What a client says about itself is kept up to this length.
pub const MAX_WORD_BYTES: usize = 255;
/// Stands for all metrics.
const ALL: &str = "*";

/// Names one producer, consumer or admin client on all nodes, for as long as it lives.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct InstanceId(pub [u8; 16]);

/// A client, as subscriptions and operators tell it from others.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Who {
    /// Its instance.
    pub instance: InstanceId,
    /// Its `client.id`.
    pub client_id: String,
    /// The name and the version of its library.
    pub software: (String, String),
    /// As `User:name`.
    pub principal: String,
    /// Its IP address.
    pub host: String,
    /// Its TCP port.
    pub port: u16,
}

/// What all subscriptions together ask of one client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Terms {
    /// A hash of the rest and of the instance. So every node takes a push on the terms that another one has named.
    /// It is 0 without a subscription.
    pub id: i32,
    /// Prefixes of metric names, in order, or only `*`.
    pub metrics: Vec<String>,
    /// Time between two pushes, in ms.
    pub interval_ms: i32,
}

/// The subscriptions of a cluster, with their patterns compiled.
#[derive(Debug, Default)]
pub struct Subscriptions {
    /// What `parsed` was made of.
    settings: Vec<BTreeMap<String, String>>,
    parsed: Vec<Subscription>,
}

impl InstanceId {
    /// The id of a client that has none yet.
    pub const NONE: Self = Self([0; 16]);

    /// A random UUID. As in Kafka, its text does not begin with a dash, which tools would take for a flag.
    #[must_use]
    pub const fn new(mut random: [u8; 16]) -> Self {
        random[0] &= 0x7f;
        random[6] = random[6] & 0x0f | 0x40;
        random[8] = random[8] & 0x3f | 0x80;
        Self(random)
    }

    /// Whether it is one of the two that Kafka gives to nobody.
    #[must_use]
    pub const fn is_reserved(self) -> bool {
        u128::from_be_bytes(self.0) <= 1
    }
}

impl fmt::Display for InstanceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&base64_url(&self.0))
    }
}

impl Who {
    /// The same, with no text longer than [`MAX_WORD_BYTES`].
    pub(crate) fn shortened(&self) -> Self {
        let cut = |text: &str| text[..text.floor_char_boundary(MAX_WORD_BYTES)].to_owned();
        Self {
            client_id: cut(&self.client_id),
            software: (cut(&self.software.0), cut(&self.software.1)),
            principal: cut(&self.principal),
            host: cut(&self.host),
            ..*self
        }
    }

    fn matches(&self, subscription: &Subscription) -> bool {
        let mut selectors = subscription.selectors.iter();
        selectors.all(|(selector, pattern)| match selector {
            Selector::InstanceId => pattern.matches(&self.instance.to_string()),
            Selector::ClientId => pattern.matches(&self.client_id),
            Selector::SoftwareName => pattern.matches(&self.software.0),
            Selector::SoftwareVersion => pattern.matches(&self.software.1),
            Selector::SourceAddress => pattern.matches(&self.host),
            Selector::SourcePort => pattern.matches(&self.port.to_string()),
        })
    }
}

impl Terms {
    /// Whether a metric of this name was asked for.
    pub(crate) fn wants(&self, name: &str) -> bool {
        let mut prefixes = self.metrics.iter();
        prefixes.any(|prefix| prefix == ALL || name.starts_with(prefix))
    }
}

impl Subscriptions {
    /// Takes the settings of all subscriptions. They are compiled only if they have changed.
    pub fn follow(&mut self, settings: &[&BTreeMap<String, String>]) {
        if self.settings.iter().eq(settings.iter().copied()) {
            return;
        }
        self.settings = settings.iter().copied().cloned().collect();
        // The controller has checked them. One that a later version has stored may ask for more than is known here.
        let parsed = settings
            .iter()
            .filter_map(|it| Subscription::parse(it).ok());
        self.parsed = parsed.collect();
    }

    /// The metrics of all subscriptions that match a client, at the shortest of their intervals.
    #[must_use]
    pub fn terms(&self, who: &Who) -> Terms {
        let mut interval_ms = Subscription::DEFAULT_INTERVAL_MS;
        let mut metrics = BTreeSet::new();
        for subscription in self.parsed.iter().filter(|it| who.matches(it)) {
            interval_ms = interval_ms.min(subscription.interval_ms);
            metrics.extend(subscription.metrics.iter().map(String::as_str));
        }
        if metrics.contains(ALL) {
            metrics = BTreeSet::from([ALL]);
        }
        let metrics: Vec<String> = metrics.into_iter().map(str::to_owned).collect();
        let is_default = metrics.is_empty() && interval_ms == Subscription::DEFAULT_INTERVAL_MS;
        let text = format!("{} {interval_ms} {}", who.instance, metrics.join(","));
        Terms {
            // librdkafka logs its new instance id with any other id.
            id: if is_default {
                0
            } else {
                crc32c::crc32c(text.as_bytes()).cast_signed()
            },
            metrics,
            interval_ms,
        }
    }
}
