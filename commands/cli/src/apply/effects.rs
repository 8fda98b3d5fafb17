//! What a plan would do to stored records, as the dry runs of `config set` and `topic delete` say it.

use chronik_admin::topics;
use chronik_client::{Client, ClientResult, described, plain};
use chronik_model::TopicName;
use serde::Serialize;

described! {
    /// What would become of the records of one topic.
    #[derive(Debug, Serialize)]
    pub struct Effect {
        /// Its name.
        pub topic: String,
        /// For people: the records that go, and the groups that have not read them.
        pub lines: Vec<String>,
    }
}

impl Effect {
    /// With the lines of each topic, or why there are none.
    pub(super) fn of_each(names: &[TopicName], lines: ClientResult<Vec<Vec<String>>>) -> Vec<Self> {
        let not_counted = |why| vec![plain(&format!("not counted: {why}")).into_owned()];
        let lines = lines.unwrap_or_else(|why| vec![not_counted(why); names.len()]);
        let effects = names.iter().zip(lines).map(|(name, lines)| Self {
            topic: name.to_string(),
            lines,
        });
        effects.collect()
    }

    /// One topic that can not be counted, as without a leader, does not hide the others.
    pub(super) fn of_deletions(client: &mut Client, names: &[TopicName]) -> Vec<Self> {
        let lines = topics::plan_deletion(client, names).map(|(_, deletion)| {
            let mut all = deletion.summaries();
            let gone = || vec!["0 records to delete".to_owned()];
            Vec::from_iter(
                names
                    .iter()
                    .map(|it| all.remove(it.as_str()).unwrap_or_else(gone)),
            )
        });
        if lines.is_ok() || names.len() <= 1 {
            return Self::of_each(names, lines);
        }
        let alone = names.chunks(1).map(|it| Self::of_deletions(client, it));
        alone.flatten().collect()
    }

    pub(super) fn paragraph(&self) -> Vec<String> {
        let title = format!("topic {}:", self.topic);
        let lines = self.lines.iter().map(|it| format!("  {it}"));
        std::iter::once(title).chain(lines).collect()
    }
}
