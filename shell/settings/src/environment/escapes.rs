//! Backslashes in `KAFKA_*` variables.
//!
//! Kafka's images copy each value into a properties file, where `\\s` is `\s` and `\s` is `s`. Nobody means the latter. So a
//! value is read either exactly as there, or, where that would only lose its backslashes, exactly as it is written.

use chronik_security::sasl::LoginModule;

/// What only somebody writes who knows of that file. `\$1` is a group of a mapping rule, guarded against a shell.
const MARKS: [&str; 7] = [r"\\", "\\\n", "\\\r", r"\u", r"\://", r"\$1", "-----BEGIN"];

/// The value of this key with its escapes resolved; `None` if it is meant as it is written.
pub(super) fn resolved(key: &str, written: &str) -> Option<String> {
    let value = unescaped(written)?;
    let is_marked = MARKS.iter().any(|mark| written.contains(mark));
    let is_module = |text: &str| LoginModule::parse(text).is_ok();
    let counts = if key.ends_with("sasl.jaas.config") {
        // A login module has escapes of its own, for a backslash and for quotes. Any other that is left has lost its twin.
        let rest = [r"\\", "\\\"", r"\'"]
            .iter()
            .fold(value.clone(), |text, own| text.replace(own, ""));
        !is_module(written) || (is_marked && is_module(&value) && !rest.contains('\\'))
    } else {
        is_marked
    };
    counts.then_some(value)
}

/// As Java reads a value, except that a line break does not end it. `None` if a `\u` is malformed.
fn unescaped(written: &str) -> Option<String> {
    let (mut units, mut rest) = (Vec::new(), written);
    while let Some((before, escape)) = rest.split_once('\\') {
        units.extend(before.encode_utf16());
        let mut letters = escape.chars();
        let letter = letters.next();
        rest = letters.as_str();
        let meant = match letter {
            None | Some('\n' | '\r') => {
                rest = rest.trim_ascii_start();
                continue;
            }
            Some('u') => {
                let (digits, behind) = rest.split_at_checked(4)?;
                units.push(u16::from_str_radix(digits, 16).ok()?);
                rest = behind;
                continue;
            }
            Some('f') => '\x0c',
            Some('n') => '\n',
            Some('r') => '\r',
            Some('t') => '\t',
            Some(other) => other,
        };
        units.extend_from_slice(meant.encode_utf16(&mut [0; 2]));
    }
    units.extend(rest.encode_utf16());
    String::from_utf16(&units).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_read_as_by_kafkas_image_or_as_it_is_written() {
        for (written, expected) in [
            (r"RULE:CN=[\\s]?(.*)\./$1/", Some(r"RULE:CN=[\s]?(.*)./$1/")),
            (r"RULE:CN=(.*)\$/\$1/", Some("RULE:CN=(.*)$/$1/")),
            ("a,\\\r\n   b\nc", Some("a,b\nc")),
            (r"A\://b\:1", Some("A://b:1")),
            (r"gr\u00fcn\ud83d\ude00", Some("gr\u{fc}n\u{1f600}")),
            (r"-----BEGIN A-----\nb\n", Some("-----BEGIN A-----\nb\n")),
            (r"RULE:CN=[\s]?(.*)\./$1/", None),
            (r"User:CN=a\,b", None),
            (r"pass\test\", None),
            (r"C:\users", None),
        ] {
            assert_eq!(resolved("k", written).as_deref(), expected, "{written}");
        }
    }

    #[test]
    fn a_login_module_has_the_password_that_was_meant() {
        for (options, password) in [
            ("\\\n  a=\"b\" \\\n", "b"),
            (r#"\ a="b""#, "b"),
            (r#"a=\"b\""#, "b"),
            ("\n a=\"b\"\n", "b"),
            (r#"a="b\\\\c""#, r"b\c"),
            (r#"a="b\\c""#, r"b\c"),
            (r#"a="b\\""#, r"b\"),
            (r#"a="b\\"c""#, "b\"c"),
            (r#"a="b\"c""#, "b\"c"),
            (r#"a="\u00fc""#, "\u{fc}"),
        ] {
            let written = format!("M required {options};");
            let value = resolved("sasl.jaas.config", &written).unwrap_or(written);
            let module = LoginModule::parse(&value).expect(options);
            assert_eq!(module.option("a"), Some(password), "{options}");
        }
    }
}
