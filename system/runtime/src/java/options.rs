//! The system properties that people hand to Java in environment variables, and the JAAS file that one of them names.

use std::collections::BTreeMap;
use std::path::Path;

use chronik_security::sasl::{LoginModule, jaas_sections};
use percent_encoding::percent_decode_str;

/// The variables with options, the weakest first, each with whether quotes group words. Java splits its own variables and
/// knows quotes. The shell splits those of Kafka's scripts and does not.
const VARIABLES: [(&str, bool); 10] = [
    ("JAVA_TOOL_OPTIONS", true),
    ("JDK_JAVA_OPTIONS", true),
    ("KAFKA_HEAP_OPTS", false),
    ("KAFKA_JVM_PERFORMANCE_OPTS", false),
    ("KAFKA_GC_LOG_OPTS", false),
    ("KAFKA_JMX_OPTS", false),
    ("KAFKA_LOG4J_OPTS", false),
    ("KAFKA_OPTS", false),
    ("EXTRA_ARGS", false),
    ("_JAVA_OPTIONS", true),
];
/// Properties that Java has by itself, and the variables that say the same.
const BUILT_IN: [(&str, &str); 3] = [
    ("user.dir", "PWD"),
    ("user.home", "HOME"),
    ("user.name", "USER"),
];
const JAAS_FILE: &str = "java.security.auth.login.config";

/// Java's system properties from the environment. `Debug` shows no value.
#[derive(Default)]
pub struct JavaOptions {
    /// Each with the variable that it is from.
    properties: BTreeMap<String, (String, &'static str)>,
}

impl std::fmt::Debug for JavaOptions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.properties.keys()).finish()
    }
}

impl JavaOptions {
    /// Finds each `-Dname=value`; `variable` gives the value of an environment variable.
    #[must_use]
    pub fn of(variable: &dyn Fn(&str) -> Option<String>) -> Self {
        let mut properties = BTreeMap::new();
        properties.insert("java.io.tmpdir".to_owned(), ("/tmp".to_owned(), "Java"));
        for (name, source) in BUILT_IN {
            properties.extend(variable(source).map(|value| (name.to_owned(), (value, source))));
        }
        for (source, has_quotes) in VARIABLES {
            let words = words(&variable(source).unwrap_or_default(), has_quotes);
            for definition in words.iter().filter_map(|word| word.strip_prefix("-D")) {
                let (name, value) = definition.split_once('=').unwrap_or((definition, ""));
                properties.insert(name.to_owned(), (value.to_owned(), source));
            }
        }
        Self { properties }
    }

    /// The value of a system property.
    #[must_use]
    pub fn property(&self, name: &str) -> Option<&str> {
        self.properties.get(name).map(|(value, _)| value.as_str())
    }

    /// The JAAS file as messages call it, if one is named.
    #[must_use]
    pub fn jaas_file(&self) -> Option<String> {
        let (file, source) = self.properties.get(JAAS_FILE)?;
        let file = file.strip_prefix('=').unwrap_or(file);
        Some(format!("the JAAS file {file} of {source}"))
    }

    /// The modules of the first of these sections that the JAAS file has, with values in the place of `${property}`.
    /// There are none without a file or without such a section.
    ///
    /// # Errors
    /// A sentence that names the file: it can not be read, or one of these modules needs a property that is not set.
    pub fn jaas_section(
        &self,
        names: &[&str],
        read_file: &dyn Fn(&Path) -> Result<Vec<u8>, String>,
    ) -> Result<Vec<LoginModule>, String> {
        let (Some(file), Some(place)) = (self.jaas_file(), self.property(JAAS_FILE)) else {
            return Ok(Vec::new());
        };
        let read = || {
            // A second `=` tells Java to read no other file, and no other is read here.
            let place = self.expand(place.strip_prefix('=').unwrap_or(place))?;
            let bytes = read_file(Path::new(&path_of(&place)?))?;
            let sections = jaas_sections(&String::from_utf8_lossy(&bytes));
            let mut sections = sections.map_err(|error| error.to_string())?;
            sections.retain(|_, modules| !modules.is_empty());
            let found = names.iter().find_map(|name| sections.remove(*name));
            let mut modules = found.unwrap_or_default();
            for value in modules.iter_mut().flat_map(|it| it.options.values_mut()) {
                *value = self.expand(value)?;
            }
            Ok(modules)
        };
        read().map_err(|reason: String| format!("{file}: {reason}"))
    }

    /// As in Java, `${{...}}` and a `${` without its end are text, and values are not searched for more.
    fn expand(&self, text: &str) -> Result<String, String> {
        let (mut expanded, mut rest) = (String::new(), text);
        while let Some((before, after)) = rest.split_once("${") {
            let end = if after.starts_with('{') { "}}" } else { "}" };
            let Some((name, behind)) = after.split_once(end) else {
                break;
            };
            expanded.push_str(before);
            match (name, self.property(name)) {
                _ if name.starts_with('{') => expanded.extend(["${", name, end]),
                ("/" | "file.separator", _) => expanded.push('/'),
                (_, Some("")) if text.len() == name.len() + "${}".len() => {
                    return Err(format!("${{{name}}} is empty: give -D{name} a value"));
                }
                (_, Some(value)) => expanded.push_str(value),
                (_, None) => {
                    return Err(format!(
                        "${{{name}}} has no value: add -D{name}=VALUE to KAFKA_OPTS"
                    ));
                }
            }
            rest = behind;
        }
        Ok(expanded + rest)
    }
}

/// The path that a path or a `file:` URL names.
fn path_of(place: &str) -> Result<String, String> {
    match place.split_once(':') {
        Some(("file", url)) => {
            let path = url.strip_prefix("//localhost/").map(|it| format!("/{it}"));
            let path = path.unwrap_or_else(|| url.strip_prefix("//").unwrap_or(url).to_owned());
            Ok(percent_decode_str(&path).decode_utf8_lossy().into_owned())
        }
        Some(("http" | "https" | "jar", _)) => {
            Err("only files are read: name a path, or a URL that begins with file:".to_owned())
        }
        _ => Ok(place.to_owned()),
    }
}

fn words(text: &str, has_quotes: bool) -> Vec<String> {
    let (mut words, mut word, mut quote) = (Vec::new(), String::new(), None);
    for letter in text.chars() {
        match quote {
            Some(open) if open == letter => quote = None,
            None if has_quotes && matches!(letter, '"' | '\'') => quote = Some(letter),
            None if letter.is_ascii_whitespace() => words.push(std::mem::take(&mut word)),
            _ => word.push(letter),
        }
    }
    words.push(word);
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The option `a` of the section `B`, or else of `A`, in the file `/j aas`.
    fn option(variables: &[(&str, &str)], value: &str) -> Result<Option<String>, String> {
        let options = JavaOptions::of(&|name| {
            let (_, text) = variables.iter().find(|it| it.0 == name)?;
            Some(text.replace("JAAS", &format!("-D{JAAS_FILE}")))
        });
        let text = format!("A {{ M required a=\"{value}\"; }}; C {{ M required a=\"${{c}}\"; }};");
        let modules = options.jaas_section(&["B", "A"], &|path| match path.to_str() {
            Some("/j aas") => Ok(text.clone().into_bytes()),
            _ => Err("not found".to_owned()),
        })?;
        Ok(modules.first().map(|it| it.options["a"].clone()))
    }

    #[test]
    fn the_file_is_named_as_for_java() {
        let check = |variables: &[(&str, &str)]| {
            let found = option(variables, "b");
            assert_eq!(found, Ok(Some("b".to_owned())), "{variables:?}");
        };
        check(&[("KAFKA_OPTS", "-Xmx1g JAAS=/x\n JAAS=file:/j%20aas")]);
        check(&[("EXTRA_ARGS", "-name kafkaServer JAAS==file:///j%20aas")]);
        check(&[("KAFKA_OPTS", "JAAS=file://localhost/j%20aas")]);
        check(&[("JAVA_TOOL_OPTIONS", "JAAS=='/j aas'")]);
        check(&[
            ("_JAVA_OPTIONS", "\"JAAS=/j aas\""),
            ("KAFKA_OPTS", "JAAS=/x"),
        ]);
        check(&[
            ("JAVA_TOOL_OPTIONS", "JAAS=/x"),
            ("KAFKA_OPTS", "JAAS=${user.home}"),
            ("HOME", "/j aas"),
        ]);
        assert_eq!(option(&[], "b"), Ok(None));
        let missing = "the JAAS file /x of EXTRA_ARGS: not found".to_owned();
        assert_eq!(option(&[("EXTRA_ARGS", "JAAS==/x")], "b"), Err(missing));
    }

    #[test]
    fn values_have_properties_in_them() {
        let variables = [("KAFKA_OPTS", "JAAS=file:/j%20aas -Dp=x=' -Dq=${p} -Dempty")];
        for (value, expected) in [
            ("${p}", "x='"),
            ("a${p}${/}${empty}b", "ax='/b"),
            ("${q}", "${p}"),
            ("${{p}}${p}", "${{p}}x='"),
            ("$p ${p", "$p ${p"),
            ("", ""),
        ] {
            assert_eq!(option(&variables, value), Ok(Some(expected.to_owned())));
        }
        for (value, advice) in [("a${r}", "add -Dr=VALUE"), ("${empty}", "is empty")] {
            let error = option(&variables, value).unwrap_err();
            assert!(error.contains(advice) && error.contains("j%20"), "{error}");
        }
    }
}
