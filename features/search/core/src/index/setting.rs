//! The question for a topic's `chronik.schema.decode`. Whoever may read a topic may ask it, which DescribeConfigs does not allow.

use chronik_model::TopicId;
use chronik_model::config::SchemaDecode;
use serde::{Deserialize, Serialize};

/// A longer body of a Search request is another question.
const MAX_BYTES: usize = 256;

/// How are the records of this topic decoded? The answer is [`super::Answer::Setting`].
#[derive(Debug, Serialize, Deserialize)]
pub struct SettingQuestion {
    topic_id: [u8; 16],
    setting: String,
}

impl SettingQuestion {
    /// The bytes of the request.
    #[must_use]
    pub fn encode(topic_id: TopicId) -> Vec<u8> {
        let question = Self {
            topic_id: topic_id.0,
            setting: SchemaDecode::KEY.to_owned(),
        };
        serde_json::to_vec(&question).expect("a question is JSON")
    }

    /// The topic that it is about. `None` for other bytes.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<TopicId> {
        let bytes = Some(bytes).filter(|it| it.len() <= MAX_BYTES)?;
        let question: Self = serde_json::from_slice(bytes).ok()?;
        (question.setting == SchemaDecode::KEY).then_some(TopicId(question.topic_id))
    }
}
