//! Remote (API 10012): what the commands of tiered storage ask of a cluster.
//!
//! [`Field`] encodes and decodes requests and answers. A request is a kind (i8) and the fields of its variant.

pub use chronik_model::codec::field::Field;
use chronik_model::tier::{Catalogs, Heads, Recovery};
use chronik_model::{TopicId, fields};

pub use super::mirror::Refusal;

/// One step, through any broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RemoteRequest {
    /// Asks for the catalogs and the heads in that broker's metadata. It needs Describe on the cluster.
    Describe,
    /// Asks the controller. The answer leaves when the entry is committed and that broker has it. It needs Alter on the cluster.
    Recover(Recovery),
}

/// The answer to every step.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RemoteResponse {
    /// Why the request has failed. It has changed nothing then.
    pub error: Option<Refusal>,
    /// Which catalogs are the cluster's.
    pub catalogs: Catalogs,
    /// After `Describe`: the topics that are tiered or still have heads, by name.
    pub topics: Vec<TieredTopic>,
    /// After `Describe`: the deleted topics that may still have objects.
    pub deleted: Vec<TopicId>,
}

/// A topic with its heads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TieredTopic {
    /// Its name.
    pub name: String,
    /// Its id, which names its folder.
    pub id: TopicId,
    /// By index; `None` before the first head.
    pub partitions: Vec<Option<Heads>>,
}

fields!(enum RemoteRequest { 0 => Describe, 1 => Recover(step) });
fields!(struct RemoteResponse { error, catalogs, topics, deleted });
fields!(struct TieredTopic { name, id, partitions });
