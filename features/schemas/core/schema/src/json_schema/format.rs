//! The values of the keyword `format` that JSON Schema defines. Any other value, such as `int32`, is an annotation.

use core::net::{Ipv4Addr, Ipv6Addr};
use std::fmt::Display;
use std::sync::OnceLock;

use regex_automata::meta::Regex;

use crate::time;

const DATE: &str = "[0-9]{4}-[0-9]{2}-[0-9]{2}";
const TIME: &str = r"([01][0-9]|2[0-3]):[0-5][0-9]:([0-5][0-9]|60)(\.[0-9]+)?([Zz]|[+-]([01][0-9]|2[0-3]):[0-5][0-9])";
const DURATION: &str =
    r"P([0-9]+W|([0-9]+Y)?([0-9]+M)?([0-9]+D)?(T([0-9]+H)?([0-9]+M)?([0-9]+(\.[0-9]+)?S)?)?)";
const HOST: &str =
    r"[0-9A-Za-z]([0-9A-Za-z-]{0,61}[0-9A-Za-z])?(\.[0-9A-Za-z]([0-9A-Za-z-]{0,61}[0-9A-Za-z])?)*";
const MAX_HOST_BYTES: usize = 253;
const MAILBOX: &str = r##"[0-9A-Za-z!#$%&'*+/=?^_`{|}~-]+(\.[0-9A-Za-z!#$%&'*+/=?^_`{|}~-]+)*|"([ !#-\[\]-~]|\\[ -~])*""##;
const SCHEME: &str = "[A-Za-z][0-9A-Za-z+.-]*:";
/// A character of a URI that separates none of its parts.
const PLAIN: &str = "([0-9A-Za-z._~!$&'()*+,;=-]|%[0-9A-Fa-f]{2})";
const POINTER: &str = "(/([^/~]|~[01])*)*";
const UUID: &str = "[0-9A-Fa-f]{8}(-[0-9A-Fa-f]{4}){3}-[0-9A-Fa-f]{12}";

/// What a string has to look like.
#[derive(Debug, Clone, Copy)]
pub(super) struct Format {
    pub name: &'static str,
    /// `None` if validation can not check it.
    pub fits: Option<fn(&str) -> bool>,
}

/// Whether all of a text matches an expression, which is compiled at its first use.
macro_rules! is_match {
    ($text:expr, $source:expr) => {{
        static REGEX: OnceLock<Regex> = OnceLock::new();
        REGEX.get_or_init(|| whole($source)).is_match($text)
    }};
}

impl Format {
    /// `None` if no draft defines it.
    pub(super) fn named(name: &str) -> Option<Self> {
        FORMATS.into_iter().find(|it| it.name == name)
    }

    const fn checked(name: &'static str, fits: fn(&str) -> bool) -> Self {
        let fits = Some(fits);
        Self { name, fits }
    }

    const fn unchecked(name: &'static str) -> Self {
        Self { name, fits: None }
    }
}

fn whole(source: impl Display) -> Regex {
    Regex::new(&format!("^({source})$")).expect("the expression is a constant")
}

fn is_date(text: &str) -> bool {
    is_match!(text, DATE) && time::parse_date(text).is_some()
}

fn is_time(text: &str) -> bool {
    is_match!(text, TIME)
}

fn is_date_time(text: &str) -> bool {
    let parts = text.split_once(['T', 't']);
    parts.is_some_and(|(date, time)| is_date(date) && is_time(time))
}

fn is_duration(text: &str) -> bool {
    is_match!(text, DURATION) && !text.ends_with(['P', 'T'])
}

fn is_host(text: &str) -> bool {
    text.len() <= MAX_HOST_BYTES && is_match!(text, HOST)
}

fn is_ipv4(text: &str) -> bool {
    text.parse::<Ipv4Addr>().is_ok()
}

fn is_ipv6(text: &str) -> bool {
    text.parse::<Ipv6Addr>().is_ok()
}

fn is_email(text: &str) -> bool {
    let Some((mailbox, host)) = text.rsplit_once('@') else {
        return false;
    };
    let is_at_host = match host.strip_prefix('[').and_then(|it| it.strip_suffix(']')) {
        Some(address) => is_ipv4(address) || address.strip_prefix("IPv6:").is_some_and(is_ipv6),
        None => is_host(host),
    };
    is_at_host && is_match!(mailbox, MAILBOX)
}

/// What follows the scheme (RFC 3986). A path that begins with neither `/` nor an authority begins with `segment`.
fn after_scheme(segment: &str) -> String {
    let host = format!(r"(\[[0-9A-Fa-f:.]+\]|{PLAIN}*)");
    let (inner, rest) = (format!("({PLAIN}|[:@])"), format!("({PLAIN}|[:@/?])*"));
    let start = format!("(//(({PLAIN}|:)*@)?{host}(:[0-9]*)?|/{inner}+|{segment}+)");
    format!(r"({start}(/{inner}*)*|/)?(\?{rest})?(#{rest})?")
}

fn is_uri(text: &str) -> bool {
    is_match!(
        text,
        [SCHEME, &after_scheme(&format!("({PLAIN}|[:@])"))].concat()
    )
}

fn is_uri_reference(text: &str) -> bool {
    is_uri(text) || is_match!(text, after_scheme(&format!("({PLAIN}|@)")))
}

fn is_uuid(text: &str) -> bool {
    is_match!(text, UUID)
}

fn is_pointer(text: &str) -> bool {
    is_match!(text, POINTER)
}

fn is_relative_pointer(text: &str) -> bool {
    is_match!(text, format!("(0|[1-9][0-9]*)(#|{POINTER})"))
}

const FORMATS: [Format; 19] = [
    Format::checked("date", is_date),
    Format::checked("time", is_time),
    Format::checked("date-time", is_date_time),
    Format::checked("duration", is_duration),
    Format::checked("email", is_email),
    Format::checked("hostname", is_host),
    Format::checked("ipv4", is_ipv4),
    Format::checked("ipv6", is_ipv6),
    Format::checked("uri", is_uri),
    Format::checked("uri-reference", is_uri_reference),
    Format::checked("uuid", is_uuid),
    Format::checked("json-pointer", is_pointer),
    Format::checked("relative-json-pointer", is_relative_pointer),
    Format::unchecked("idn-email"),
    Format::unchecked("idn-hostname"),
    Format::unchecked("iri"),
    Format::unchecked("iri-reference"),
    Format::unchecked("uri-template"),
    Format::unchecked("regex"),
];
