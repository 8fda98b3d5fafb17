//! The operator who raises `chronik.version`.

use chronik_model::{Level, Mono};

use super::{Event, Note, World};

/// Between two requests.
const AGAIN_MS: i64 = 300;

impl World {
    /// From this time on, the operator asks until every broker has the newest level.
    pub(crate) fn raise_at(&mut self, at: Mono) {
        self.stage
            .schedule
            .push(at.max(self.stage.now), Event::Raise);
    }

    /// Whether all brokers serve at the newest level.
    pub(crate) fn is_raised(&self) -> bool {
        let mut views = self.hosts.iter().map(|host| host.view());
        views.all(|view| view.is_some_and(|it| it.image.level() == Level::NEWEST))
    }

    pub(super) fn raise(&mut self) {
        if self.is_raised() {
            return;
        }
        self.stage.note(Note::Event(Event::Raise));
        self.stage.is_raise_asked = true;
        let turn = usize::try_from(self.steps).unwrap_or(0) % self.hosts.len();
        self.hosts[turn].ask_for_raise(&mut self.stage);
        self.raise_at(self.stage.now.plus_ms(AGAIN_MS));
    }
}
