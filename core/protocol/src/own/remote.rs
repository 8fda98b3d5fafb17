//! Remote (API 10012): what the commands of tiered storage ask of a cluster.
//!
//! [`Field`] encodes and decodes requests and answers. A request is a kind (i8) and the fields of its variant.

pub use chronik_model::codec::field::Field;
use chronik_model::codec::own;
use chronik_model::tier::{
    Attach, AttachedTopic, Catalogs, Heads, Holdings, Keep, Recovery, ReturnStep,
};
use chronik_model::{TopicId, fields};

pub use super::mirror::Refusal;

/// One step, through any broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RemoteRequest {
    /// Asks for the catalogs and the heads in that broker's metadata. It needs Describe on the cluster.
    Describe,
    /// Asks the controller. The answer leaves when the entry is committed and that broker has it. It needs Alter on the cluster.
    Recover(Recovery),
    /// Makes an attached topic, in the same way. That broker must list the bucket in `chronik.remote.attach.urls`.
    Attach(Attach),
    /// A step of `remote return`. It is answered as `Recover` is, and needs the same right.
    Return {
        /// The topic.
        topic_id: TopicId,
        /// The step.
        step: ReturnStep,
    },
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
    /// After `Describe`: the topics that read the bucket of another cluster.
    pub attached: Vec<AttachedTopic>,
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
    /// False once it has left the bucket, while its objects are being deleted.
    pub is_tiered: bool,
    /// While it leaves the bucket: what stays, and by index what the replicas have reported.
    pub leaving: Option<(Keep, Vec<Holdings>)>,
}

fields! { own:
    enum RemoteRequest { 0 => Describe, 1 => Recover(step), 2 => Return { topic_id, step }, 10 => Attach(attach) }
    struct RemoteResponse { error, catalogs, topics, deleted, attached }
    struct TieredTopic { name, id, partitions, is_tiered, leaving }
}
