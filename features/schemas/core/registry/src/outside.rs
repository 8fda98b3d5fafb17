//! An outside registry in place of the topic. What it has told of ids is kept in a partial image, and all else is passed on.

mod calls;
mod fetch;

use std::time::Duration;

use chronik_model::Mono;
use chronik_protocol::own::registry::{Call, CallAnswer};
use chronik_schema::SchemaId;
use imbl::OrdMap;

use crate::{Image, Refusal, Right, Version};

/// After so long an id is asked for again, so that a permanent deletion shows.
const FOUND_LASTS: Duration = Duration::from_secs(300);
/// The same for one that was missing, or was not what the caller needs.
const MISS_LASTS: Duration = Duration::from_secs(1);
/// What a question takes in memory, beside its subject.
const QUESTION_BYTES: usize = 128;

/// An id or a guid, and the subject that chooses its context.
type Question = (SchemaId, String);

/// The way to the outside registry.
pub trait Upstream {
    /// Sends one request.
    ///
    /// # Errors
    /// Why no answer has come, without a password.
    fn send(&mut self, call: &Call) -> Result<CallAnswer, String>;
}

/// What the outside registry has told. A clone is cheap.
#[derive(Debug, Clone, Default)]
pub struct Cache {
    /// A version is there only with all that it refers to.
    image: Image,
    /// When each question was last answered.
    asked: OrdMap<Question, Mono>,
    asked_bytes: usize,
}

/// One caller's work, on a clone of the cache. So nobody waits for the request of another.
#[expect(missing_debug_implementations, reason = "the way out is code")]
pub struct Relay<'a> {
    cache: Cache,
    upstream: &'a mut dyn Upstream,
    now: Mono,
    news: Vec<Fact>,
    /// The right that the caller was refused.
    lacking: Option<Right>,
}

#[derive(Debug, Clone)]
enum Fact {
    Version(Version),
    /// No version of this context has this id.
    Gone(String, i32),
    Asked(Question, Mono),
}

impl Cache {
    /// The versions that are known.
    #[must_use]
    pub const fn image(&self) -> &Image {
        &self.image
    }

    /// About what it takes in memory.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.image.bytes() + self.asked_bytes
    }

    /// Takes what a relay has learnt. Above `most_bytes` it forgets the questions, and if need be everything.
    pub fn absorb(&mut self, relay: Relay<'_>, most_bytes: usize) {
        relay.news.into_iter().for_each(|it| self.note(it));
        if self.image.bytes() > most_bytes {
            *self = Self::default();
        } else if self.bytes() > most_bytes {
            (self.asked, self.asked_bytes) = (OrdMap::new(), 0);
        }
    }

    fn note(&mut self, fact: Fact) {
        match fact {
            Fact::Version(version) => self.image.insert(version),
            Fact::Gone(context, id) => self.image.remove_id(&context, id),
            Fact::Asked(question, at) => {
                let bytes = QUESTION_BYTES + question.1.len();
                if self.asked.insert(question, at).is_none() {
                    self.asked_bytes += bytes;
                }
            }
        }
    }
}

impl<'a> Relay<'a> {
    /// Nothing is sent yet.
    pub const fn new(cache: Cache, upstream: &'a mut dyn Upstream, now: Mono) -> Self {
        Self {
            cache,
            upstream,
            now,
            news: Vec::new(),
            lacking: None,
        }
    }

    /// The versions that are known so far.
    #[must_use]
    pub const fn image(&self) -> &Image {
        &self.cache.image
    }

    /// Brings all versions with this id into the image, unless that was done lately. `subject` chooses the context.
    /// An image that `is_enough` lasts longer, and outlasts a failure of the registry.
    ///
    /// # Errors
    /// The registry does not answer, or refuses this node.
    pub fn know(
        &mut self,
        id: SchemaId,
        subject: &str,
        is_enough: &dyn Fn(&Image) -> bool,
    ) -> Result<(), Refusal> {
        let (question, is_found) = ((id, subject.to_owned()), is_enough(self.image()));
        let lasts = if is_found { FOUND_LASTS } else { MISS_LASTS };
        let asked = self.cache.asked.get(&question);
        if asked.is_some_and(|it| self.now.since(*it) < lasts) {
            return Ok(());
        }
        let fetched = match id {
            SchemaId::Id(id) => self.fetch_id(id, subject, None),
            SchemaId::Guid(guid) => self.fetch_guid(guid),
        };
        if !is_found {
            fetched?;
        }
        self.note(Fact::Asked(question, self.now));
        Ok(())
    }

    fn note(&mut self, fact: Fact) {
        self.cache.note(fact.clone());
        self.news.push(fact);
    }
}
