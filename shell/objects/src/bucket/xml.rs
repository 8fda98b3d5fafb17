//! The few elements of an answer that are read beside the library. They have no attributes and no children.

use quick_xml::escape::unescape;

/// The text of the first element with this name. An escape that XML forbids makes it the character 0.
pub(super) fn element(xml: &str, name: &str) -> Option<String> {
    let (text, _) = xml.split_once(&format!("<{name}>"))?.1.split_once('<')?;
    Some(unescape(text).map_or_else(|_| "\0".to_owned(), String::from))
}
