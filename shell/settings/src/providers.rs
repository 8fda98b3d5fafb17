//! Values that a setting names instead of holding them: `${provider:path:key}`, by the three config providers that come
//! with Kafka.
//!
//! A variable that a provider has no value for would be text in Kafka, and so a password that everybody can guess: here it is
//! refused. One of a name that `config.providers` does not list is left to [`super::templates`].

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use regex::Regex;

use super::failure::ConfigFailure;
use super::listeners::items;
use super::properties;
use super::settings::{Setting, Settings};

/// Where providers look.
pub(super) struct World<'a> {
    pub(super) variables: &'a [(String, String)],
    pub(super) read_file: &'a dyn Fn(&Path) -> io::Result<Vec<u8>>,
}

/// Whether a key says what a provider is.
pub(super) fn is_key(name: &str) -> bool {
    name.strip_prefix(PROVIDERS)
        .is_some_and(|rest| rest.starts_with('.'))
}

/// Whether a text such as `${env:NAME}` names a provider that the settings describe.
pub(super) fn is_variable(text: &str, settings: &Settings) -> bool {
    let name = text.strip_prefix("${");
    let name = name.and_then(|rest| rest.split([':', '}']).next());
    items(settings.text(PROVIDERS).unwrap_or_default())
        .any(|it| Some(it) == name && settings.get(&format!("{PROVIDERS}.{it}.class")).is_some())
}

/// Puts values in the place of variables.
///
/// # Errors
/// A provider is not one of Kafka's own, or has no value for a variable.
pub(super) fn resolve(settings: &mut Settings, world: &World<'_>) -> Result<(), ConfigFailure> {
    let mut failure = ConfigFailure::default();
    let mut providers = BTreeMap::new();
    for name in items(settings.text(PROVIDERS).unwrap_or_default()) {
        match Provider::of(name, settings) {
            Ok(Some(provider)) => {
                providers.insert(name.to_owned(), provider);
            }
            Ok(None) => {}
            Err(problem) => failure.add(problem),
        }
    }
    for setting in settings.iter_mut() {
        match fill(&setting.value, &providers, world) {
            Ok(Some(value)) => setting.provide(&value),
            Ok(None) => {}
            Err(reason) => failure.add(setting.problem(&reason)),
        }
    }
    failure.unless_any(())
}

/// A text with values in the place of its variables; `None` where it has none. Values are not searched for more.
fn fill(
    text: &str,
    providers: &BTreeMap<String, Provider>,
    world: &World<'_>,
) -> Result<Option<String>, String> {
    let (mut filled, mut is_changed, mut rest) = (String::new(), false, text);
    while let Some((before, after)) = rest.split_once("${")
        && let Some((variable, behind)) = after.split_once('}')
    {
        filled.push_str(before);
        let (name, place) = variable.split_once(':').unwrap_or((variable, ""));
        if let Some(provider) = providers.get(name) {
            let (path, key) = place.split_once(':').unwrap_or(("", place));
            let value = provider.value(path, key, world);
            filled.push_str(&value.map_err(|reason| format!("${{{variable}}}: {reason}"))?);
            is_changed = true;
        } else {
            filled.extend(["${", variable, "}"]);
        }
        rest = behind;
    }
    filled.push_str(rest);
    Ok(is_changed.then_some(filled))
}

enum Provider {
    /// Environment variables whose whole name matches.
    Environment(Option<Regex>),
    /// Keys of properties files.
    File(AllowedPaths),
    /// Files of a directory, each of them a value.
    Directory(AllowedPaths),
}

impl Provider {
    /// What the settings say of a provider; `None` if they give it no class, which leaves its variables as they are.
    fn of(name: &str, settings: &Settings) -> Result<Option<Self>, String> {
        let Some(class) = settings.get(&format!("{PROVIDERS}.{name}.class")) else {
            return Ok(None);
        };
        let parameter = |key: &str| settings.get(&format!("{PROVIDERS}.{name}.param.{key}"));
        let paths = || AllowedPaths::of(parameter("allowed.paths"));
        let class_name = class.value.strip_prefix(PACKAGE).unwrap_or_default();
        Ok(Some(match class_name {
            ENVIRONMENT => {
                Self::Environment(parameter("allowlist.pattern").map(whole).transpose()?)
            }
            FILE => Self::File(paths()?),
            DIRECTORY => Self::Directory(paths()?),
            _ => {
                return Err(class.problem(&format!(
                    "there are no plug-ins here: use {PACKAGE}{ENVIRONMENT}, {FILE} or {DIRECTORY}"
                )));
            }
        }))
    }

    fn value(&self, path: &str, key: &str, world: &World<'_>) -> Result<String, String> {
        match self {
            Self::Environment(_) if !path.is_empty() => {
                Err("environment variables have no path: leave it out".to_owned())
            }
            Self::Environment(Some(allowed)) if !allowed.is_match(key) => Err(format!(
                "allowlist.pattern of this provider does not allow {key}: extend it"
            )),
            Self::Environment(_) => {
                let found = world.variables.iter().find(|(name, _value)| name == key);
                let value = found.map(|(_name, value)| value.clone());
                value.ok_or_else(|| format!("set the environment variable {key}"))
            }
            Self::File(_) | Self::Directory(_) if path.is_empty() => {
                Err("a path is missing: write ${provider:/path:key}".to_owned())
            }
            Self::File(allowed) => {
                let path = allowed.check(Path::new(path))?;
                let entries = properties::entries(&read(&path, world)?)
                    .map_err(|_secret| format!("{} is no properties file", path.display()))?;
                // As in a settings file, the last one counts.
                let found = entries.into_iter().rev().find(|(name, _value)| name == key);
                let value = found.map(|(_name, value)| value);
                value.ok_or_else(|| format!("add the key {key} to {}", path.display()))
            }
            Self::Directory(allowed) => {
                if key.contains('/') || matches!(key, "" | "." | "..") {
                    return Err(format!("{key:?} is not the name of a file"));
                }
                let file = allowed.check(Path::new(path))?.join(key);
                String::from_utf8(read(&file, world)?)
                    .map_err(|_secret| format!("{} is not UTF-8", file.display()))
            }
        }
    }
}

/// Where a provider may read: everywhere, or in these files and below these directories, links followed.
struct AllowedPaths(Option<Vec<PathBuf>>);

impl AllowedPaths {
    fn of(setting: Option<&Setting>) -> Result<Self, String> {
        let Some(setting) = setting.filter(|setting| !setting.value.is_empty()) else {
            return Ok(Self(None));
        };
        let real = |path: &str| {
            if !path.starts_with('/') {
                return Err(setting.problem(&format!("{path} has to begin with /")));
            }
            let real = Path::new(path).canonicalize();
            real.map_err(|error| setting.problem(&format!("{path}: {error}")))
        };
        let paths: Result<Vec<_>, String> = items(&setting.value).map(real).collect();
        Ok(Self(Some(paths?)))
    }

    /// The path to read.
    fn check(&self, path: &Path) -> Result<PathBuf, String> {
        let Some(allowed) = &self.0 else {
            return Ok(path.to_owned());
        };
        let real = path
            .canonicalize()
            .map_err(|error| format!("can not read {}: {error}", path.display()))?;
        if allowed.iter().any(|allowed| real.starts_with(allowed)) {
            return Ok(real);
        }
        Err(format!(
            "allowed.paths of this provider do not allow {}: extend them",
            path.display()
        ))
    }
}

fn read(path: &Path, world: &World<'_>) -> Result<Vec<u8>, String> {
    (world.read_file)(path).map_err(|error| format!("can not read {}: {error}", path.display()))
}

/// The pattern of whole names.
fn whole(setting: &Setting) -> Result<Regex, String> {
    let pattern = format!("^(?:{})$", setting.value);
    Regex::new(&pattern).map_err(|_long| setting.problem("it is not a regular expression"))
}

const PROVIDERS: &str = "config.providers";
const PACKAGE: &str = "org.apache.kafka.common.config.provider.";
const ENVIRONMENT: &str = "EnvVarConfigProvider";
const FILE: &str = "FileConfigProvider";
const DIRECTORY: &str = "DirectoryConfigProvider";

#[cfg(test)]
mod tests {
    use super::super::settings::Origin;
    use super::*;

    const VARIABLES: [(&str, &str); 3] = [
        ("THREE", "3"),
        ("NESTED", "${env:THREE}"),
        ("OTHER", "hunter2"),
    ];

    /// What becomes of `value` beside `file.properties`, which holds `text`, and the directory `d` with a file `key`.
    fn resolved(providers: &str, value: &str) -> Result<String, String> {
        let root = tempfile::tempdir().unwrap();
        let here = root.path().to_str().unwrap();
        std::fs::create_dir(root.path().join("d")).unwrap();
        std::fs::write(root.path().join("d/key"), "secret\n").unwrap();
        let text = "one=1\none=2\nke\\:y = a b\nempty=\nname=J\u{f6}rg\n";
        std::fs::write(root.path().join("file.properties"), text).unwrap();
        let variables = VARIABLES.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let mut settings = Settings::default();
        let value = format!("broker.rack={value}");
        for line in providers.lines().chain([&*value]) {
            let (name, value) = line.split_once('=').unwrap();
            let value = value.replace('@', here).replace("class:", PACKAGE);
            settings.set(Setting::new(name, &value, Origin::Flag("f")));
        }
        let world = World {
            variables: &variables,
            read_file: &|path| std::fs::read(path),
        };
        resolve(&mut settings, &world).map_err(|failure| failure.to_string().replace(here, "@"))?;
        Ok(settings.get("broker.rack").unwrap().value.clone())
    }

    const ALL: &str = "config.providers=env,file, dir,bare\n\
        config.providers.env.class=class:EnvVarConfigProvider\n\
        config.providers.file.class=class:FileConfigProvider\n\
        config.providers.dir.class=class:DirectoryConfigProvider";

    #[test]
    fn variables_become_values_as_in_kafka() {
        let check = |value: &str, expected: &str| {
            assert_eq!(resolved(ALL, value).as_deref(), Ok(expected), "{value}");
        };
        check("plain", "plain");
        check("${env:THREE}", "3");
        check("a${env:THREE}b${env::THREE}", "a3b3");
        check("$${env:THREE}", "$3");
        check("${env:NESTED}", "${env:THREE}");
        check(
            "${other:THREE} ${bare:THREE} ${env:THREE}",
            "${other:THREE} ${bare:THREE} 3",
        );
        check("${x ${env:THREE}", "${x ${env:THREE}");
        check("${env:THREE", "${env:THREE");
        check("${file:@/file.properties:one}", "2");
        check("${file:@/file.properties:ke:y}", "a b");
        check("${file:@/file.properties:empty}", "");
        check("${file:@/file.properties:name}", "J\u{f6}rg");
        check("${dir:@/d:key}", "secret");
        assert_eq!(
            resolved("a=b", "${env:THREE}").as_deref(),
            Ok("${env:THREE}")
        );
    }

    #[test]
    fn what_has_no_value_is_refused_with_what_to_do() {
        let check = |value: &str, expected: &str| {
            let expected = format!("f: broker.rack: {value}: {expected}");
            assert_eq!(resolved(ALL, value), Err(expected));
        };
        check("${env:NONE}", "set the environment variable NONE");
        check(
            "${env:p:THREE}",
            "environment variables have no path: leave it out",
        );
        check(
            "${file:one}",
            "a path is missing: write ${provider:/path:key}",
        );
        check(
            "${file:@/file.properties:two}",
            "add the key two to @/file.properties",
        );
        check(
            "${dir:@/d:../file.properties}",
            "\"../file.properties\" is not the name of a file",
        );
        for missing in ["${file:@/none:one}", "${dir:@/d:none}", "${dir:@/none:key}"] {
            let message = resolved(ALL, missing).expect_err(missing);
            assert!(message.contains("can not read @/"), "{message}");
        }
    }

    #[test]
    fn providers_read_only_what_they_are_allowed_to() {
        let check = |class: &str, parameter: &str, value: &str, expected: Result<&str, &str>| {
            let text = format!(
                "config.providers=p\nconfig.providers.p.class={class}\nconfig.providers.p.param.{parameter}"
            );
            match (resolved(&text, value), expected) {
                (Ok(found), Ok(expected)) => assert_eq!(found, expected),
                (Err(found), Err(expected)) => assert!(found.contains(expected), "{found}"),
                (found, _) => panic!("{text} {value}: {found:?}"),
            }
        };
        let (environment, file) = ("class:EnvVarConfigProvider", "class:FileConfigProvider");
        let three = "${p:THREE}";
        check(environment, "allowlist.pattern=THR.*|FOUR", three, Ok("3"));
        check(
            environment,
            "allowlist.pattern=THR",
            three,
            Err("extend it"),
        );
        check(
            environment,
            "allowlist.pattern=(",
            three,
            Err("not a regular expression"),
        );
        let one = "${p:@/file.properties:one}";
        check(file, "allowed.paths=@/d,@/file.properties", one, Ok("2"));
        check(file, "allowed.paths=@", one, Ok("2"));
        check(file, "allowed.paths=@/d", one, Err("extend them"));
        check(
            file,
            "allowed.paths=@/d",
            "${p:@/d/../file.properties:one}",
            Err("extend them"),
        );
        check(file, "allowed.paths=d", one, Err("has to begin with /"));
        check(file, "allowed.paths=@/none", one, Err("@/none: "));
        check(
            "com.example.X",
            "a=b",
            "text",
            Err("there are no plug-ins here: use org.apache"),
        );
    }
}
