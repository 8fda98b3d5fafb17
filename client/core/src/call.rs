//! A request together with the way to read its response.

use std::fmt;

use bytes::Bytes;
use chronik_protocol::ApiKey;
use chronik_protocol::api::{Api, Versions};
use chronik_protocol::messages::{Decodable, DecodeError, EncodeError, decode_answer, encode_body};

/// What a connection can send: a [`TypedCall`], or a bare request, whose answer is the bare response.
pub trait Call {
    /// What is sent.
    type Request: Api;
    /// What the caller gets.
    type Answer;

    /// The request. A repetition sends the same.
    fn request(&self) -> &Self::Request;
    /// The versions in which it may be sent.
    fn versions(&self) -> Versions;
    /// Reads the response.
    fn answer(&self, response: <Self::Request as Api>::Response) -> Self::Answer;

    /// The body of the request.
    fn write_body(&self, version: i16) -> Result<Bytes, EncodeError> {
        encode_body(version, self.request())
    }

    /// Reads the body of the response, within limits that let a server call a broker that it does not trust.
    fn read_body(&self, mut body: Bytes, version: i16) -> Result<Self::Answer, String> {
        // Chronik's own answers stay bytes, for a reader with limits of its own.
        let response = match ApiKey::from_i16(Self::Request::KEY).is_some_and(ApiKey::is_own) {
            true => Decodable::decode(&mut body, version).map_err(DecodeError::from),
            false => decode_answer(&body, version),
        };
        Ok(self.answer(response.map_err(|error| error.to_string())?))
    }
}

/// A request `A` whose response is read as a `T`. The functions of [`crate::calls`] make them.
pub struct TypedCall<A: Api, T> {
    pub(crate) request: A,
    pub(crate) versions: Versions,
    read: Box<dyn Fn(A::Response) -> T>,
}

impl<A: Api, T> TypedCall<A, T> {
    pub(crate) fn new(request: A, read: impl Fn(A::Response) -> T + 'static) -> Self {
        Self {
            request,
            versions: A::VERSIONS,
            read: Box::new(read),
        }
    }

    /// The same call with another answer. That is made as soon as the response arrives, so many calls need not hold theirs.
    #[must_use]
    pub fn map<U>(self, change: impl Fn(T) -> U + 'static) -> TypedCall<A, U>
    where
        A: 'static,
        T: 'static,
    {
        let read = self.read;
        TypedCall {
            request: self.request,
            versions: self.versions,
            read: Box::new(move |response| change(read(response))),
        }
    }

    /// The request, for a tagged field of Chronik's own.
    pub const fn request_mut(&mut self) -> &mut A {
        &mut self.request
    }
}

impl<A: Api, T> Call for TypedCall<A, T> {
    type Request = A;
    type Answer = T;

    fn request(&self) -> &A {
        &self.request
    }

    fn versions(&self) -> Versions {
        self.versions
    }

    fn answer(&self, response: A::Response) -> T {
        (self.read)(response)
    }
}

impl<A: Api> Call for A {
    type Request = A;
    type Answer = A::Response;

    fn request(&self) -> &A {
        self
    }

    fn versions(&self) -> Versions {
        A::VERSIONS
    }

    fn answer(&self, response: A::Response) -> A::Response {
        response
    }
}

impl<A: Api, T> fmt::Debug for TypedCall<A, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(A::NAME)
    }
}
