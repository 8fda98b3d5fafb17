//! The stores of a node: its own bucket, and those of other clusters, which it only reads. Each has threads of its own.

use std::sync::mpsc::Sender;

use chronik_model::tier::Source;
use chronik_node::{RemoteInput, RemoteOutput};
use chronik_objects::{Objects, Settings};

use super::Mail;

#[derive(Debug)]
pub(super) struct Stores {
    own: Option<Objects>,
    /// In the order of `chronik.remote.attach.urls`.
    attachable: Vec<Objects>,
    answers: Sender<Mail>,
}

impl Stores {
    pub(super) const fn new(answers: Sender<Mail>) -> Self {
        Self {
            own: None,
            attachable: Vec::new(),
            answers,
        }
    }

    pub(super) fn open_own(&mut self, settings: &Settings) -> Result<(), String> {
        self.own = Some(self.open(settings)?);
        Ok(())
    }

    pub(super) fn open_attachable(&mut self, settings: &Settings) -> Result<(), String> {
        let opened = self.open(settings);
        let objects = opened.map_err(|why| format!("{}: {why}", Source::URLS_KEY))?;
        self.attachable.push(objects);
        Ok(())
    }

    /// Whether the node's own bucket has shown that it keeps old versions.
    pub(super) fn keeps_versions(&self) -> bool {
        self.own.as_ref().is_some_and(Objects::keeps_versions)
    }

    /// Takes the requests out of `out`.
    pub(super) fn submit(&self, out: &mut RemoteOutput) {
        for request in out.objects.drain(..) {
            match &self.own {
                Some(objects) => objects.submit(request),
                None => {
                    let done = request.denied("it has no chronik.remote.url");
                    drop(self.answers.send(Mail::Input(RemoteInput::Object(done))));
                }
            }
        }
        for (place, request) in out.attached.drain(..) {
            assert!(
                request.op.only_reads(),
                "the bucket of another cluster is only read"
            );
            let objects = self.attachable.get(place);
            objects.expect("both have the same list").submit(request);
        }
    }

    fn open(&self, settings: &Settings) -> Result<Objects, String> {
        let answers = self.answers.clone();
        let answer = move |done| drop(answers.send(Mail::Input(RemoteInput::Object(done))));
        let news = self.answers.clone();
        let moving = move |token| drop(news.send(Mail::Input(RemoteInput::Moving(token))));
        Objects::start(settings, answer, moving)
    }
}
