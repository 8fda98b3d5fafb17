//! Requests that wait for the writers of tables. A topic is closed only while its deletion waits here.

use chronik_model::{Mono, TopicId};

use super::Controller;
use crate::controller_io::ControllerOutput;
use crate::record::MetadataRecord;
use crate::request::ControllerRequest;
use crate::tables::{FLUSH_WAIT_MS, Flush, reopen};

/// A request that is decided again when its flushes are over.
#[derive(Debug)]
pub(super) struct Flushing {
    pub(super) ticket: u64,
    pub(super) until: Mono,
    request: ControllerRequest,
    flushes: Vec<Flush>,
}

impl Controller {
    pub(super) fn await_flushes(
        &mut self,
        ticket: u64,
        request: &ControllerRequest,
        (flushes, records): (Vec<Flush>, Vec<MetadataRecord>),
        out: &mut Vec<ControllerOutput>,
    ) {
        self.propose_all(&records, out);
        let Some(active) = &mut self.active else {
            return self.reply_not_controller(ticket, out);
        };
        active.flushing.push(Flushing {
            ticket,
            until: self.now.plus_ms(FLUSH_WAIT_MS),
            request: request.clone(),
            flushes,
        });
    }

    /// Decides the requests whose flushes are answered, or whose time is over. One decision may end the wait of another.
    pub(super) fn end_flushes(&mut self, out: &mut Vec<ControllerOutput>) {
        while let Some(active) = &mut self.active {
            let (image, now) = (&active.pending, self.now);
            let is_over =
                |it: &Flushing| it.until <= now || it.flushes.iter().all(|it| it.is_over(image));
            let Some(place) = active.flushing.iter().position(is_over) else {
                return;
            };
            let ended = active.flushing.remove(place);
            self.decide_after(ended.ticket, &ended.request, Some(&ended.flushes), out);
            let closed = ended.flushes.iter().filter(|it| it.closes);
            self.open_topics(&Vec::from_iter(closed.map(|it| it.topic_id)), out);
        }
    }

    /// The requests that waited at an earlier controller have failed.
    pub(super) fn open_all_topics(&mut self, out: &mut Vec<ControllerOutput>) {
        let closed = self.image.topics().filter(|it| it.table.is_closed);
        self.open_topics(&Vec::from_iter(closed.map(|it| it.id)), out);
    }

    /// Those of them that no deletion waits for.
    fn open_topics(&mut self, topics: &[TopicId], out: &mut Vec<ControllerOutput>) {
        let Some(active) = &self.active else {
            return;
        };
        let is_free = |topic_id: &&TopicId| {
            let mut flushes = active.flushing.iter().flat_map(|it| &it.flushes);
            !flushes.any(|it| it.closes && it.topic_id == **topic_id)
        };
        let free = topics.iter().filter(is_free);
        let records = Vec::from_iter(free.filter_map(|it| reopen(active.pending.topic(*it)?)));
        self.propose_all(&records, out);
    }
}
