//! `server.properties`, in the syntax of Java.

use chronik_runtime::java::{NoProperty, read_properties};

use super::failure::ConfigFailure;
use super::settings::{Origin, Setting};

/// Reads the text of the file that people call `file`. As in Java the text is Latin-1 with `\u`
/// escapes; a key that is written twice keeps its last value. Values in UTF-8 are added to `warnings`.
///
/// # Errors
/// A line is not a property.
pub(super) fn read(
    file: &str,
    bytes: &[u8],
    warnings: &mut Vec<String>,
) -> Result<Vec<Setting>, ConfigFailure> {
    let properties = read_properties(bytes)
        .map_err(|error| ConfigFailure::invalid(format!("{file}:{}: {error}", error.0)))?;
    let mut settings = Vec::new();
    for property in properties {
        let origin = Origin::File {
            file: file.to_owned(),
            line: Some(property.line),
        };
        warnings.extend(property.warning().map(|text| format!("{origin}: {text}")));
        let value = match property.key.as_str() {
            "log.dirs" | "log.dir" | "metadata.log.dir" => directory(&property.value),
            _ => property.value,
        };
        settings.push(Setting::new(&property.key, &value, origin));
    }
    Ok(settings)
}

/// Data directories exist whose names have the letters of Windows-1252 in the place of Latin-1's control characters.
fn directory(value: &str) -> String {
    let letter = |it: char| match u8::try_from(it) {
        Ok(byte @ 0x80..0xa0) => encoding_rs::WINDOWS_1252.decode(&[byte]).0.into_owned(),
        _ => it.to_string(),
    };
    value.chars().map(letter).collect()
}

/// Keys and values of a file that a config provider reads, which is UTF-8.
pub(super) fn entries(bytes: &[u8]) -> Result<Vec<(String, String)>, NoProperty> {
    let marked = ["\u{feff}".as_bytes(), bytes].concat();
    let has_mark = encoding_rs::Encoding::for_bom(bytes).is_some();
    let properties = read_properties(if has_mark { bytes } else { &marked })?;
    Ok(properties
        .into_iter()
        .map(|it| (it.key, it.value))
        .collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn javas_syntax_is_understood() {
        let check = |text: &str, expected: &[(&str, &str, usize)]| {
            let settings = read("f", text.as_bytes(), &mut Vec::new()).unwrap();
            let found: Vec<_> = settings
                .iter()
                .map(|setting| {
                    let Origin::File {
                        line: Some(line), ..
                    } = setting.origin
                    else {
                        panic!("{setting:?} has no line");
                    };
                    (setting.name.as_str(), setting.value.as_str(), line)
                })
                .collect();
            assert_eq!(found, expected, "{text:?}");
        };
        check("", &[]);
        check("# only\n! comments\n\n", &[]);
        check(
            "a=1\n\n b : 2 \nc 3\n",
            &[("a", "1", 1), ("b", "2", 3), ("c", "3", 4)],
        );
        check("a=1,\\\n   2\nb=\n", &[("a", "1,2", 1), ("b", "", 3)]);
        check("a=\\u0041\r\n", &[("a", "A", 1)]);
        check("a=1\na=2\n", &[("a", "1", 1), ("a", "2", 2)]);
    }

    #[test]
    fn broken_escapes_are_refused_with_their_line() {
        let failure = read("f", b"a=1\nb=\\u00g0\n", &mut Vec::new()).expect_err("a broken escape");
        assert!(failure.to_string().starts_with("f:2: "), "{failure}");
    }
}
