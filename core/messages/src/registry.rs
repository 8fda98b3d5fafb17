//! What a frontend and the host's schema registry say to each other.

use chronik_model::config::RegistrySettings;
use chronik_model::rights::Operation;
use chronik_protocol::own::registry::{Call, CallAnswer};

use crate::{ClusterView, Permissions};

/// A call, with the rights of its client.
#[derive(Debug, Clone)]
pub struct RegistryQuestion {
    /// What the client has sent.
    pub call: Call,
    /// What it may do.
    pub permissions: Permissions,
}

/// What the registry says to a [`RegistryQuestion`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RegistryAnswer {
    /// For the client.
    pub answer: CallAnswer,
    /// For the audit log: the right that decided, on a topic or else on the cluster.
    pub right: Option<(Operation, Option<String>)>,
}

impl ClusterView {
    /// The name of the topic in which the schema registry is kept.
    #[must_use]
    pub fn registry_topic(&self) -> &str {
        RegistrySettings::topic(&self.static_broker)
    }
}
