//! Attached topics, which read what another cluster has in its bucket, and write nothing.
//!
//! The metadata has the bucket's address. A node reads only those that it was started with, and has the keys from there too.

use std::collections::BTreeMap;

use super::Head;
use crate::codec::own;
use crate::ids::base_url_decode_16;
use crate::{TopicId, fields};

/// A tiered topic of another cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Source {
    /// The bucket, without a last slash.
    pub url: String,
    /// The id there, which names its folder. The attached topic has another.
    pub topic_id: TopicId,
    /// The name there.
    pub name: String,
}

/// What the metadata keeps of an attached topic, beside its heads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Attachment {
    /// What it reads.
    pub source: Source,
    /// The newest catalog has no such tiered topic. The attached one is empty then.
    pub is_gone: bool,
}

/// Asks for an attached topic. The controller's node finds its heads, and its further partitions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Attach {
    /// Its name here.
    pub name: String,
    /// What it reads.
    pub source: Source,
    /// Its first partitions; at most as many as the source has.
    pub partitions: i32,
    /// Nodes that can serve each partition; -1 for the cluster's default.
    pub replication_factor: i16,
    /// Its own settings.
    pub configs: Vec<(String, String)>,
}

/// An attached topic, as a broker describes it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AttachedTopic {
    /// Its name here.
    pub name: String,
    /// What it reads.
    pub attachment: Attachment,
    /// By index; `None` until a catalog has been read.
    pub heads: Vec<Option<Head>>,
}

impl Source {
    /// The key of the process that lists the buckets which topics may be attached to.
    pub const URLS_KEY: &str = "chronik.remote.attach.urls";
    /// Stands among the settings of an attached topic in its own cluster's catalog. No topic has this key.
    pub const CATALOG_KEY: &str = "chronik.remote.attached";

    /// The addresses in a value of [`Self::URLS_KEY`].
    pub fn urls_in(list: &str) -> impl Iterator<Item = &str> {
        let urls = list.split(',').map(|it| it.trim().trim_end_matches('/'));
        urls.filter(|it| !it.is_empty())
    }

    /// Where this bucket stands in the list of a node that was started with these settings. If nowhere, the node must not read it.
    #[must_use]
    pub fn place_in(&self, static_broker: &BTreeMap<String, String>) -> Option<usize> {
        Self::urls_in(static_broker.get(Self::URLS_KEY)?).position(|it| it == self.url)
    }

    /// What a node is told that has no place for this bucket.
    #[must_use]
    pub fn unlisted(&self) -> String {
        format!(
            "{} is not in {}: add it on every node, and restart them",
            self.url,
            Self::URLS_KEY
        )
    }

    /// The value of [`Self::CATALOG_KEY`].
    #[must_use]
    pub fn to_text(&self) -> String {
        format!("{} {} {}", self.topic_id, self.name, self.url)
    }

    /// Reads what [`Self::to_text`] wrote.
    #[must_use]
    pub fn from_text(text: &str) -> Option<Self> {
        let mut parts = text.splitn(3, ' ');
        Some(Self {
            topic_id: TopicId(base_url_decode_16(parts.next()?)?),
            name: parts.next()?.to_owned(),
            url: parts.next()?.to_owned(),
        })
    }
}

fields! { own:
    struct Source { url, topic_id, name }
    struct Attachment { source, is_gone }
    struct Attach { name, source, partitions, replication_factor, configs }
    struct AttachedTopic { name, attachment, heads }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_address_of_the_list_has_a_place() {
        let started = [(
            Source::URLS_KEY.to_owned(),
            "s3://a/b/, /my dir,".to_owned(),
        )]
        .into();
        for (url, place) in [
            ("s3://a/b", Some(0)),
            ("/my dir", Some(1)),
            ("s3://a/b/c", None),
            ("/my dir/..", None),
            ("", None),
        ] {
            let source = Source {
                url: url.to_owned(),
                topic_id: TopicId([251; 16]),
                name: "t".to_owned(),
            };
            assert_eq!(source.place_in(&started), place, "{url}");
            assert_eq!(source.place_in(&BTreeMap::new()), None);
            assert_eq!(Source::from_text(&source.to_text()), Some(source));
        }
    }
}
