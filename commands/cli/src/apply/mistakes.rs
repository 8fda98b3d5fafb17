//! The mistakes in the files. One run names them all, because each run may take a round through a pipeline.

use std::collections::BTreeSet;

use chronik_client::{ClientError, ClientResult};

/// A wrong template repeats its mistake for each topic.
const MOST_SHOWN: usize = 50;

/// Each with its file and line, by which they are sorted.
#[derive(Debug, Default)]
pub(super) struct Mistakes(BTreeSet<(String, usize, String)>);

impl Mistakes {
    pub(super) fn add(&mut self, mistake: &ClientError) {
        let text = mistake.to_string();
        let place = text.split_once(": ").and_then(|it| it.0.rsplit_once(':'));
        let (file, line) = place.unwrap_or_default();
        self.0
            .insert((file.to_owned(), line.parse().unwrap_or(0), text));
    }

    /// The value, unless there is a mistake in its place.
    pub(super) fn note<T>(&mut self, read: ClientResult<T>) -> Option<T> {
        read.map_err(|it| self.add(&it)).ok()
    }

    /// # Errors
    /// [`ClientError::Usage`] with a line for each.
    pub(super) fn check(&self) -> ClientResult<()> {
        let mut lines = Vec::from_iter(self.0.iter().take(MOST_SHOWN).map(|it| it.2.clone()));
        let more = self.0.len() - lines.len();
        lines.extend((more > 0).then(|| format!("and {more} more")));
        match lines.is_empty() {
            true => Ok(()),
            false => Err(ClientError::Usage(lines.join("\n"))),
        }
    }
}
