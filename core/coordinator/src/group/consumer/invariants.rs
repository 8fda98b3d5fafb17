//! What holds for a consumer group between two steps.
//!
//! Records may give one partition or instance id to two members, and may put the epochs in any order. So those rules are
//! checked where the group decides, and not here.

use std::collections::BTreeMap;

use chronik_model::TopicId;

use super::ConsumerGroup;

impl ConsumerGroup {
    /// What follows from the members agrees with them.
    pub(super) fn check_indexes(&self) {
        for (instance_id, member_id) in &self.static_members {
            let member = self.members.get(member_id);
            let held = member.and_then(|it| it.metadata.instance_id.as_ref());
            assert_eq!(held, Some(instance_id), "an instance id names its member");
        }
        let by_name = (self.members.values()).flat_map(|it| &it.metadata.topic_names);
        let mut subscriptions = BTreeMap::new();
        for name in by_name.chain(self.regexes.values().flat_map(|it| &it.topics)) {
            *subscriptions.entry(name.clone()).or_default() += 1;
        }
        assert_eq!(self.subscriptions, subscriptions, "topics are miscounted");
        let mut held = 0;
        for (member_id, member) in &self.members {
            let mut partitions: Vec<_> = member.current.held().collect();
            partitions.sort_unstable();
            partitions.dedup();
            let is_owner = |it: &&(TopicId, i32)| self.owners.get(*it) == Some(member_id);
            held += partitions.iter().filter(is_owner).count();
        }
        assert_eq!(self.owners.len(), held, "a partition is never released");
    }
}
