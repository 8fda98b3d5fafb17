//! Who may do what. The rights are Kafka's ACLs: a subject has those of its topic.

use std::collections::BTreeSet;

use chronik_model::rights::Operation::{self, Describe};

use crate::{Image, Refusal, Version, subject};

/// An operation on a topic, or else on the cluster.
pub type Right = (Operation, Option<String>);

/// What one caller may do.
pub trait Rights {
    /// Whether it may do this to a topic, or else to the cluster.
    fn has(&self, operation: Operation, topic: Option<&str>) -> bool;
}

impl dyn Rights + '_ {
    pub(crate) fn sees(&self, subject: &str) -> bool {
        self.has(Describe, Some(subject::topic_of(subject)))
    }

    /// A schema is of no use without those that it refers to. So whoever sees a version also reads what that reaches.
    pub(crate) fn reads(&self, image: &Image, version: &Version) -> bool {
        let (mut open, mut known) = (vec![version], BTreeSet::new());
        while let Some(next) = open.pop() {
            if self.sees(&next.subject) {
                return true;
            }
            let referrers = image.referrers(next);
            open.extend(referrers.filter(|it| known.insert((&it.subject, it.number))));
        }
        false
    }
}

/// It names no topic, as a caller who asks for an id must not learn the subject.
pub(crate) fn refusal((operation, topic): &Right) -> Refusal {
    let resource = match topic {
        Some(_) => "the topic of the subject",
        None => "the cluster",
    };
    let message =
        format!("User is denied operation {operation:?} on {resource}: an ACL must allow it");
    Refusal::new(40301, message)
}
