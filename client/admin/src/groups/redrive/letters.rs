//! The dead letters of a share group that no redrive has taken, for people to choose from.

use chronik_client::{Client, ClientError, ClientResult, Isolation, described, now_ms};
use chronik_model::batch::{OwnedRecord, RecordView};
use chronik_model::{Offset, PartitionIndex};
use serde::Serialize;

use super::{
    Originals, TakenOffsets, has_copy, header, letters_topic, origin, parts, read_letters,
};
use crate::groups::reads::Reads;
use crate::groups::shared;
use crate::groups::waiting::key_text;

const MOST_LETTERS: usize = 100;
/// Of a reason.
const MOST_CHARACTERS: usize = 200;

described! {
    /// A record that a share group has rejected or given up.
    #[derive(Debug, Serialize)]
    pub struct DeadLetter {
        /// Where the dead letter itself is, as PARTITION:OFFSET.
        pub dead_letter: String,
        /// When it was written, in ms since 1970.
        pub at_ms: i64,
        /// The topic of the record.
        pub topic: String,
        /// Its partition.
        pub partition: i32,
        /// Its offset.
        pub offset: i64,
        /// The beginning of its key, as UTF-8.
        pub key: Option<String>,
        /// Its deliveries.
        pub attempts: Option<i64>,
        /// Why the group has given it up.
        pub reason: Option<String>,
        /// Whether the record is gone, and the dead letter has no copy.
        pub missing: bool,
    }
}

described! {
    /// The first dead letters that no redrive has taken.
    #[derive(Debug, Default, Serialize)]
    pub struct DeadLetters {
        /// The topic that has them. Null if the group has none.
        pub topic: Option<String>,
        /// Up to 100, oldest first.
        pub items: Vec<DeadLetter>,
        /// Whether these are all.
        pub complete: bool,
    }
}

/// Reads them for a third of the client's timeout: the topic may have many dead letters of other groups. Their records get as long.
///
/// # Errors
/// Those of a fetch, from the topic of the dead letters and from those of their records.
pub fn dead_letters(client: &mut Client, group: &str) -> ClientResult<DeadLetters> {
    let mut found = DeadLetters {
        complete: true,
        ..DeadLetters::default()
    };
    let topic = match letters_topic(client, group) {
        Err(ClientError::Usage(_)) => return Ok(found),
        topic => topic?,
    };
    found.topic = Some(topic.to_string());
    // Brokers may create it for the first dead letter.
    if client.lacks_topic(&topic)? {
        return Ok(found);
    }
    let stored = TakenOffsets::of(client, group, &topic)?.stored(client)?;
    let (starts, began_ms) = (shared::starts(client, group)?, now_ms());
    let patience_ms = client.timeout().as_millis() / 3;
    let is_over = |began_ms: i64| u128::from(now_ms().abs_diff(began_ms)) > patience_ms;
    // The dead letters without a copy, each with its place in the list.
    let mut bare = Vec::new();
    let parts = parts(client, &topic, &stored)?;
    let planned = (parts.iter()).map(|it| ((topic.clone(), it.0), it.2.first_left()..it.1.end));
    let mut reads = Reads::new(Isolation::ReadUncommitted, planned);
    'all: for (index, log, taken) in parts {
        let mut next = taken.first_left();
        while next < log.end {
            let (letters, behind) =
                read_letters(client, &mut reads, (&topic, index), next..log.end)?;
            for letter in letters.iter().map(OwnedRecord::view) {
                if found.items.len() >= MOST_LETTERS || is_over(began_ms) {
                    found.complete = false;
                    break 'all;
                }
                let is_left = !taken.contains(letter.offset);
                let Some((source, offset)) = origin(&letter, group).filter(|_| is_left) else {
                    continue;
                };
                let place = (source.0.to_string(), source.1, offset);
                if !has_copy(&letter) {
                    let owned = OwnedRecord::from(&letter);
                    bare.push((found.items.len(), owned, (source, offset)));
                }
                found.items.push(DeadLetter::new((index, &letter), place));
            }
            next = behind;
        }
    }
    let (mut originals, began_ms) = (Originals::at(&starts), now_ms());
    originals.expect(bare.iter().map(|it| it.2.clone()));
    for (at, letter, (source, offset)) in bare {
        if is_over(began_ms) {
            found.items.truncate(at);
            found.complete = false;
            break;
        }
        let original = originals.find(client, &letter.view(), (&source, offset))?;
        let item = &mut found.items[at];
        item.missing = original.is_none();
        item.key = original.and_then(|it| it.view().key.map(key_text));
    }
    found.items.sort_by_key(|it| it.at_ms);
    Ok(found)
}

impl DeadLetter {
    fn new(
        (index, letter): (PartitionIndex, &RecordView<'_>),
        (topic, partition, offset): (String, i32, Offset),
    ) -> Self {
        Self {
            dead_letter: format!("{}:{}", index.0, letter.offset.0),
            at_ms: letter.timestamp,
            topic,
            partition,
            offset: offset.0,
            key: letter.key.map(key_text),
            attempts: header(letter, "delivery.count").and_then(|it| it.parse().ok()),
            reason: header(letter, "message").map(|it| it.chars().take(MOST_CHARACTERS).collect()),
            missing: false,
        }
    }
}
