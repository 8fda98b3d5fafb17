//! The thread that answers Search requests. It sleeps unless somebody asks.

use std::path::Path;
use std::sync::Arc;

use chronik_model::TopicId;
use chronik_model::config::SchemaDecode;
use chronik_node::{PartitionAnswer, Ticket};
use chronik_search::index::{Answer, Damaged, Files, Question, SettingQuestion, Slice};

use super::Indexes;
use super::files::{SliceFile, is_passing};
use super::logs::{is_indexed, with_log};

/// The files of one log during one question.
struct Folder<'a> {
    path: &'a Path,
    damaged: Vec<Slice>,
    /// The last file could not be opened, though it may be sound.
    is_excused: bool,
}

/// Runs until the process ends.
pub(crate) fn answer_lookups(indexes: &Indexes) -> ! {
    loop {
        let (ticket, body) = indexes.next_question();
        let answer = match Question::decode(&body) {
            Some(question) => answer(indexes, &question).unwrap_or(Answer::Later),
            None => Answer::NoIndex,
        };
        reply(indexes, ticket, &answer);
    }
}

/// Has the body of a Search request answered.
pub(crate) fn ask(indexes: &Indexes, ticket: Ticket, body: &[u8]) {
    if let Some(topic_id) = SettingQuestion::decode(body) {
        reply(indexes, ticket, &setting(indexes, topic_id));
    } else if !indexes.queue_question(ticket, body) {
        reply(indexes, ticket, &Answer::Later);
    }
}

fn setting(indexes: &Indexes, topic_id: TopicId) -> Answer {
    let view = indexes.node.view();
    let value = match view.map(|it| it.topic_config(topic_id).schema_decode) {
        Some(SchemaDecode::Always) => "true",
        Some(SchemaDecode::Never) => "false",
        Some(SchemaDecode::Auto) | None => "auto",
    };
    Answer::Setting(value.to_owned())
}

/// `None` if this node has no index of the partition now.
fn answer(indexes: &Indexes, question: &Question) -> Option<Answer> {
    let (view, partition) = (indexes.node.view()?, question.partition());
    let state = view.image.partition(partition)?;
    if !is_indexed(&view, partition.topic_id) {
        return Some(Answer::NoIndex);
    }
    // Any other replica may have records that an unclean election has taken back.
    if !state.isr.contains(&view.node_id) {
        return None;
    }
    let index = indexes.index_of(partition)?;
    let shelf = with_log(&*indexes.node, partition, |log| log.valid_part(&index))??;
    if question.disputes(&shelf) {
        indexes.report_dispute(partition);
    }
    let mut folder = Folder {
        path: &index.folder,
        damaged: Vec::new(),
        is_excused: false,
    };
    let candidates = question.answer(&shelf, &mut folder);
    if !folder.damaged.is_empty() {
        // A merge may have replaced the file meanwhile. The next question finds its successor.
        if !Arc::ptr_eq(&index, &indexes.index_of(partition)?) {
            return None;
        }
        indexes.report_damage(partition, folder.damaged);
    }
    Some(Answer::Candidates(candidates))
}

fn reply(indexes: &Indexes, ticket: Ticket, answer: &Answer) {
    let answer = PartitionAnswer::Search(Box::new(answer.encode().into()));
    indexes.node.reply(ticket, answer);
}

impl Files for Folder<'_> {
    type File = SliceFile;

    fn open(&mut self, slice: &Slice) -> Result<SliceFile, Damaged> {
        let file = SliceFile::open(self.path, slice);
        self.is_excused = file.as_ref().is_err_and(is_passing);
        file.or(Err(Damaged))
    }

    fn damaged(&mut self, slice: &Slice) {
        self.damaged
            .extend((!self.is_excused).then(|| slice.clone()));
    }
}
