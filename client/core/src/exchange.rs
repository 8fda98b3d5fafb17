//! A call without its types. Routing and transports take this, so they are compiled once and not for each call.

use std::cell::Cell;
use std::fmt;

use bytes::Bytes;
use chronik_protocol::api::{Api, Versions};
use chronik_protocol::messages::EncodeError;

use crate::Call;

/// What a transport has to know of a request beside its bytes.
#[derive(Debug, Clone, Copy)]
pub struct ApiFacts {
    pub key: i16,
    /// Kafka's name, for error messages.
    pub name: &'static str,
    /// Whether carrying it out twice differs from once.
    pub changes: bool,
    /// Those in which it may be sent.
    pub versions: Versions,
}

impl ApiFacts {
    #[must_use]
    pub const fn of<A: Api>(versions: Versions) -> Self {
        Self {
            key: A::KEY,
            name: A::NAME,
            changes: A::CHANGES,
            versions,
        }
    }
}

/// A request that writes its own body, and keeps the answer that it reads.
pub trait Exchange {
    fn api(&self) -> ApiFacts;
    /// Fails if the request has a field that `version` lacks.
    fn write_body(&self, version: i16) -> Result<Bytes, EncodeError>;
    /// Fails with the reason why `body` is no answer.
    fn read_body(&self, body: Bytes, version: i16) -> Result<(), String>;
}

/// Reads the body of the response to a call, in a version.
pub type ReadBody<C> = fn(&C, Bytes, i16) -> Result<<C as Call>::Answer, String>;

/// A [`Call`] as an [`Exchange`], with the place for its answer.
pub struct PendingCall<'a, C: Call> {
    call: &'a C,
    read: ReadBody<C>,
    answer: Cell<Option<C::Answer>>,
}

impl<'a, C: Call> PendingCall<'a, C> {
    pub const fn new(call: &'a C, read: ReadBody<C>) -> Self {
        Self {
            call,
            read,
            answer: Cell::new(None),
        }
    }

    /// # Panics
    /// The exchange has not succeeded.
    pub fn into_answer(self) -> C::Answer {
        let answer = self.answer.into_inner();
        answer.expect("a transport that succeeds has read the answer")
    }
}

impl<C: Call> Exchange for PendingCall<'_, C> {
    fn api(&self) -> ApiFacts {
        ApiFacts::of::<C::Request>(self.call.versions())
    }

    fn write_body(&self, version: i16) -> Result<Bytes, EncodeError> {
        self.call.write_body(version)
    }

    fn read_body(&self, body: Bytes, version: i16) -> Result<(), String> {
        let answer = (self.read)(self.call, body, version)?;
        self.answer.set(Some(answer));
        Ok(())
    }
}

impl<C: Call> fmt::Debug for PendingCall<'_, C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(C::Request::NAME)
    }
}
