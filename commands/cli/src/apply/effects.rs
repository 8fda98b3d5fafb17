//! What a plan would do to stored records, as the dry runs of `config set` and `topic delete` say it.

use chronik_admin::topics;
use chronik_client::{Client, ClientResult, described, plain};
use serde::Serialize;

use super::change::{Change, alteration};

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
    /// `None` for a change that does nothing to records. A plan is worth showing also if this can not be learned.
    pub(super) fn of(change: &Change, client: &mut Client) -> Option<Self> {
        let (topic, lines): (_, ClientResult<_>) = if let Change::Configure(name, edits) = change {
            (
                name,
                alteration(name, edits).dry_run(client).map(|it| it.lines()),
            )
        } else if let Change::DeleteTopic(name) = change {
            let deletion = topics::plan_deletion(client, std::slice::from_ref(name));
            let line = |it: &String| it.trim_start_matches('\n').to_owned();
            (
                name,
                deletion.map(|it| it.1.summary().iter().map(line).collect()),
            )
        } else {
            return None;
        };
        Some(Self {
            topic: topic.to_string(),
            lines: lines.unwrap_or_else(|why| vec![plain(&format!("not counted: {why}")).into()]),
        })
    }

    pub(super) fn paragraph(&self) -> Vec<String> {
        let title = format!("topic {}:", self.topic);
        let lines = self.lines.iter().map(|it| format!("  {it}"));
        std::iter::once(title).chain(lines).collect()
    }
}
