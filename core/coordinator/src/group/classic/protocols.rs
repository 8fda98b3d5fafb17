//! Which protocols a group may use, and which of them it does.

use std::sync::Arc;

use bytes::Bytes;

use super::{ClassicGroup, ClassicState};
use crate::group::{Group, most_voted};

impl ClassicGroup {
    /// Whether a member with these protocols can be in the group: there has to be one that all
    /// members support.
    pub(crate) fn supports(&self, protocol_type: &str, protocols: &[(String, Bytes)]) -> bool {
        if self.state == ClassicState::Empty {
            return !protocol_type.is_empty() && !protocols.is_empty();
        }
        let by_all = |(name, _): &(String, Bytes)| {
            self.support.get(name.as_str()).copied().unwrap_or_default() == self.members.len()
        };
        self.protocol_type() == Some(protocol_type) && protocols.iter().any(by_all)
    }

    /// The protocol with the most votes: each member votes for the best of its protocols that all
    /// members support. Of equals, the first by name.
    pub(crate) fn select_protocol(&self) -> Option<Arc<str>> {
        let by_all = |name: &str| self.support.get(name) == Some(&self.members.len());
        let votes = self.members.values().filter_map(|member| {
            let mut names = member.protocols.iter().map(|(name, _)| name);
            names.find(|name| by_all(name))
        });
        most_voted(votes).cloned()
    }
}
