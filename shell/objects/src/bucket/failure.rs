//! Which answers of a bucket are failures, what they say, and whether time may help.

use std::fmt::Display;

use chronik_client::plain;
use chronik_tls::first_cause;
use http::StatusCode;

use super::xml::element;

/// The codes for an object that is not there. The status alone may be that of a gateway, or of a bucket that is not there.
const NO_OBJECT: [&str; 2] = ["NoSuchKey", "BlobNotFound"];
/// The codes for keys that are wrong or have expired, beside the status 401.
const BAD_KEYS: [&str; 6] = [
    "AuthenticationFailed",
    "ExpiredToken",
    "InvalidAccessKeyId",
    "InvalidToken",
    "SignatureDoesNotMatch",
    "TokenRefreshRequired",
];

/// What an operator can check, by the names under which it was given.
#[derive(Debug)]
pub(super) struct Names {
    /// What says where the bucket is.
    pub(super) place: String,
    pub(super) keys: String,
}

/// Why one attempt has failed.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{said}")]
pub(super) struct Failure {
    said: String,
    /// Of a refusal, like `code`.
    pub(super) status: Option<StatusCode>,
    code: String,
    /// Whether another attempt may succeed.
    pub(super) may_pass: bool,
}

/// What a successful answer has in its body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Content {
    /// Any bytes.
    Object,
    Listing,
    Nothing,
}

impl Failure {
    /// There is no answer that could be used.
    pub(super) const fn new(said: String, may_pass: bool) -> Self {
        Self {
            said,
            status: None,
            code: String::new(),
            may_pass,
        }
    }

    /// Something else has answered, such as a proxy with a page of its own.
    pub(super) fn unlike_a_bucket(why: impl Display) -> Self {
        let why = format!("{:.300}", why.to_string());
        let said = format!(
            "the server does not answer as a bucket does: {}",
            plain(&why)
        );
        Self::new(said, true)
    }

    /// `None` if the answer is a success. S3 may send the status 200 before it knows, and an error behind it.
    pub(super) fn of_answer(status: StatusCode, content: Content, body: &[u8]) -> Option<Self> {
        if status.is_success() && content == Content::Object {
            return None;
        }
        let text = String::from_utf8_lossy(body);
        if status == StatusCode::NOT_FOUND && element(&text, "Code").is_none() {
            return Some(Self::unlike_a_bucket("its status 404 has no error code"));
        }
        if !status.is_success() || text.contains("<Error>") || text.contains("<Error ") {
            return Some(Self::refusal(status, &text));
        }
        if content == Content::Nothing && !text.trim().is_empty() {
            return Some(Self::unlike_a_bucket("it sends a page of its own"));
        }
        // The library takes any XML for a listing, and one without a token for the last.
        let is_whole = || match element(&text, "IsTruncated").as_deref() {
            Some("true") => {
                element(&text, "NextContinuationToken").is_some_and(|it| !it.is_empty())
            }
            Some(_) => true,
            // Azure has a marker, which is empty on the last page.
            None => text.contains("<NextMarker") && text.contains("</EnumerationResults>"),
        };
        (content == Content::Listing && !is_whole())
            .then(|| Self::unlike_a_bucket("a listing does not say how it goes on"))
    }

    /// Whether only other keys can help. Some servers deny access to temporary keys that have expired, and say no more.
    pub(super) fn is_about_keys(&self, are_temporary: bool) -> bool {
        BAD_KEYS.contains(&self.code.as_str())
            || self.status == Some(StatusCode::UNAUTHORIZED)
            || (are_temporary && self.code == "AccessDenied")
    }

    /// Whether the store itself says that the object is not there.
    pub(super) fn is_absent(&self) -> bool {
        self.status == Some(StatusCode::NOT_FOUND) && NO_OBJECT.contains(&self.code.as_str())
    }

    /// Whether the object has to be restored before it can be read.
    pub(super) fn is_archived(&self) -> bool {
        matches!(self.code.as_str(), "InvalidObjectState" | "BlobArchived")
    }

    /// Whether a write that must not replace an object has found one.
    pub(super) fn is_taken(&self) -> bool {
        self.status == Some(StatusCode::PRECONDITION_FAILED) || self.code == "BlobAlreadyExists"
    }

    /// What it says, and what to do about it.
    pub(super) fn with_advice(&self, names: &Names) -> String {
        let Names { place, keys } = names;
        match self.code.as_str() {
            "NoSuchBucket" => format!("{self}. Create the bucket first"),
            "ContainerNotFound" => format!("{self}. Create the container first"),
            "PermanentRedirect" | "ResourceNotFound" | "AuthorizationHeaderMalformed" => {
                format!("{self}. Check {place}")
            }
            code if code == "AuthorizationFailure" || self.is_about_keys(false) => {
                format!("{self}. Check {keys}")
            }
            _ => self.to_string(),
        }
    }

    fn refusal(status: StatusCode, text: &str) -> Self {
        let code = element(text, "Code").unwrap_or_else(|| status.to_string());
        let message = element(text, "Message").unwrap_or_else(|| "the server refuses".to_owned());
        // Azure adds lines with the request's id and time.
        let message = message.lines().next().unwrap_or_default();
        let said = format!("{:.300} ({code:.60})", message.trim_end_matches('.'));
        Self {
            said: plain(&said).into_owned(),
            status: Some(status),
            may_pass: matches!(status.as_u16(), 200..300 | 408 | 409 | 429 | 500..)
                || matches!(code.as_str(), "RequestTimeout" | "IncompleteBody"),
            code,
        }
    }
}

impl From<object_store::Error> for Failure {
    fn from(error: object_store::Error) -> Self {
        let cause = first_cause(&error);
        let failure = cause.downcast_ref().cloned();
        failure.unwrap_or_else(|| Self::unlike_a_bucket(cause))
    }
}

#[cfg(test)]
mod tests {
    use super::Content::{Listing, Nothing, Object};
    use super::*;

    #[test]
    fn a_failure_is_repeated_if_time_may_help() {
        let error = |code| format!("<Error><Code>{code}</Code></Error>");
        let page = |more| format!("<IsTruncated>{more}</IsTruncated>");
        for (status, content, body, may_pass) in [
            (200, Nothing, String::new(), None),
            (200, Object, error("InternalError"), None),
            (200, Nothing, error("InternalError"), Some(true)),
            (200, Nothing, "<html></html>".to_owned(), Some(true)),
            (200, Listing, error("SlowDown"), Some(true)),
            (200, Listing, page(false), None),
            (200, Listing, page(true), Some(true)),
            (200, Listing, "<html></html>".to_owned(), Some(true)),
            (400, Nothing, error("RequestTimeout"), Some(true)),
            (400, Nothing, error("ExpiredToken"), Some(false)),
            (403, Object, error("AccessDenied"), Some(false)),
            (404, Object, "<html></html>".to_owned(), Some(true)),
            (404, Object, error("NoSuchKey"), Some(false)),
            (409, Nothing, String::new(), Some(true)),
            (503, Object, String::new(), Some(true)),
        ] {
            let status = StatusCode::from_u16(status).unwrap();
            let failure = Failure::of_answer(status, content, body.as_bytes());
            assert_eq!(failure.map(|it| it.may_pass), may_pass, "{status} {body}");
        }
    }
}
