//! `schema export` and `schema import`.
//!
//! An import sets IMPORT only on single subjects, so others can be written meanwhile. The cluster's own registry needs it only for
//! those that are read-only. An import skips what is there already, so it can be run again after any failure.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader, Read, Write};
use std::path::Path;
use std::time::Duration;

use chronik_client::{Client, ClientError, ClientResult, Login, plain};
use chronik_model::IntoBTree;
use chronik_registry_client::{Answer, Registry, Session, Setting, Version, context_of, escaped};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::args::ImportArgs;
use super::{Run, file};
use crate::args::GlobalArgs;
use crate::error::CommandError;
use crate::output::{Output, warn, write_json};
use crate::table::Table;
use crate::text;
use crate::transfer::work::Work;

/// A schema of the largest size, with an escape for every byte, fits in a line of an export.
const MAX_LINE_BYTES: u64 = 8 << 20;
/// The code of a refusal to delete a version that another refers to.
const REFERENCED: i64 = 42_206;
/// The code of a refusal that a mode may be the reason for.
const NOT_PERMITTED: i64 = 42_205;

/// One line of an export.
#[derive(Debug, Serialize, Deserialize)]
#[serde(untagged)]
enum Line {
    Version(Box<Version>),
    /// Of a subject, of a context such as `:.prod:`, or the default if `subject` is empty.
    Config {
        subject: String,
        config: Map<String, Value>,
    },
    /// Of the same.
    Mode {
        subject: String,
        mode: String,
    },
}

/// The writes of one import.
struct Import<'a, 'b> {
    session: &'a mut Session<'b>,
    /// The scopes whose mode it has set, each with the one to return to.
    before: Vec<(String, Option<String>)>,
    /// The subjects that get IMPORT only if they refuse a write.
    unopened: BTreeSet<String>,
}

pub(super) fn export(
    registry: &Registry,
    globals: &GlobalArgs,
    login: &Login,
    out: &mut dyn Write,
) -> ClientResult<Output> {
    let (brokers, timeout) = (&globals.brokers, globals.request_timeout());
    let new_client = || Client::for_brokers(brokers.clone(), timeout).with_login(login.clone());
    for line in read_registry(registry, &new_client)? {
        write_json(out, json!(line))?;
    }
    Ok(Output::streamed())
}

impl Run<'_> {
    pub(super) fn import(&mut self, args: &ImportArgs, timeout: Duration) -> ClientResult<Output> {
        let lines = if args.source.contains("://") {
            let source =
                Registry::open(Some(&args.source), args.source_config.as_deref(), timeout)?;
            read_registry(&source, &|| Client::for_brokers(Vec::new(), timeout))?
        } else {
            read_file(Path::new(&args.source))?
        };
        let (mut versions, mut configs, mut modes) = (Vec::new(), Vec::new(), BTreeMap::new());
        for line in lines.into_iter().filter(Line::is_taken) {
            match line.within(args.context.as_deref()) {
                Line::Version(version) => versions.push(*version),
                Line::Config { subject, config } => configs.push((subject, config)),
                Line::Mode { subject, mode } => drop(modes.insert(subject, mode)),
            }
        }
        let versions = in_order(versions)?;
        let subjects: BTreeSet<_> = versions.iter().map(|it| it.subject.as_str()).into_btree();
        let has_others = self
            .session
            .subjects(true)?
            .iter()
            .any(|it| !subjects.contains(it.as_str()));
        let mut import = Import {
            session: &mut self.session,
            before: Vec::new(),
            unopened: BTreeSet::new(),
        };
        let copied = (import.prepare(&subjects, &modes))
            .and_then(|()| import.put_versions(&versions))
            .and_then(|()| import.put_configs(configs, has_others));
        let closed = import.before.into_iter().try_for_each(|(scope, own)| {
            let mode = modes
                .get(&scope)
                .filter(|_| copied.is_ok())
                .or(own.as_ref());
            (self.session).set(Setting::Mode, &scope, mode.map(String::as_str), false)
        });
        copied.and(closed)?;
        let row =
            json!({ "subjects": subjects.len(), "versions": versions.len(), "result": "imported" });
        Ok(Table::new(&[row])
            .fields(&["subjects", "versions", "result"])
            .into())
    }
}

impl Import<'_, '_> {
    /// `modes` are those that the source has.
    fn prepare(
        &mut self,
        subjects: &BTreeSet<&str>,
        modes: &BTreeMap<String, String>,
    ) -> ClientResult<()> {
        // A context that an earlier run has made read-only would refuse this one.
        for context in modes.keys().filter(|it| !subjects.contains(it.as_str())) {
            let own = own_mode(self.session, context)?;
            self.open(context, "READWRITE", own)?;
        }
        for &subject in subjects {
            let own = own_mode(self.session, subject)?;
            // Another registry might give a schema a new id in any other mode.
            if own.is_some() || modes.contains_key(subject) || self.session.is_outside() {
                self.open(subject, "IMPORT", own)?;
            } else {
                self.unopened.insert(subject.to_owned());
            }
        }
        Ok(())
    }

    /// Sets a mode for the time of the import, in place of the scope's `own`.
    fn open(&mut self, scope: &str, mode: &str, own: Option<String>) -> ClientResult<()> {
        self.session.set(Setting::Mode, scope, Some(mode), true)?;
        // An import that was killed has left IMPORT.
        (self.before).push((scope.to_owned(), own.filter(|it| it != "IMPORT")));
        Ok(())
    }

    /// Calls once more in the mode IMPORT, if that may be what the scope lacks.
    fn write(
        &mut self,
        scope: &str,
        call: impl Fn(&mut Session<'_>) -> ClientResult<Answer>,
    ) -> ClientResult<Answer> {
        let answer = call(self.session)?;
        if answer.code() != Some(NOT_PERMITTED) || !self.unopened.remove(scope) {
            return Ok(answer);
        }
        self.open(scope, "IMPORT", None)?;
        call(self.session)
    }

    /// Deletions come last, as a registry may refuse a reference to a deleted version.
    fn put_versions(&mut self, versions: &[Version]) -> ClientResult<()> {
        let path = |it: &Version| format!("/subjects/{}/versions", escaped(&it.subject));
        let what = |it: &Version| format!("import version {} of {}", it.version, it.subject);
        for version in versions {
            let mut body = json!(version.definition);
            (body["id"], body["version"]) = (version.id.into(), version.version.into());
            let is_unopened = self.unopened.contains(&version.subject);
            let path = path(version) + if is_unopened { "?import=true" } else { "" };
            let post = |it: &mut Session<'_>| it.call("POST", &path, Some(&body), &what(version));
            let told: Value = self.write(&version.subject, post)?.json()?;
            // A cluster with `registry.url` only looks the schema up.
            if let Some(id) = told["id"]
                .as_i64()
                .filter(|it| *it != i64::from(version.id))
            {
                let why = format!(
                    "the registry has it with the id {id}, and not {}",
                    version.id
                );
                return Err(ClientError::cannot(plain(&what(version)), why));
            }
        }
        for version in versions.iter().rev().filter(|it| it.deleted) {
            let numbered = format!("{}/{}", path(version), version.version);
            let delete = |it: &mut Session<'_>| it.call("DELETE", &numbered, None, &what(version));
            let answer = self.write(&version.subject, delete)?;
            match answer.code() {
                Some(REFERENCED) => warn(&format!(
                    "version {} of {} is not deleted here: a schema refers to it",
                    version.version, version.subject
                )),
                _ => drop(answer.found::<Value>()?),
            }
        }
        Ok(())
    }

    /// The source's default is not forced on subjects that were here before.
    fn put_configs(
        &mut self,
        configs: Vec<(String, Map<String, Value>)>,
        has_others: bool,
    ) -> ClientResult<()> {
        for (scope, mut config) in configs {
            let path = Setting::Compatibility.path(&scope);
            let what = format!(
                "set the config of {}",
                if scope.is_empty() {
                    "all subjects"
                } else {
                    &scope
                }
            );
            if scope.is_empty() && has_others {
                if self
                    .session
                    .get(&path, "read the default config")?
                    .json::<Map<_, _>>()?
                    != config
                {
                    warn(&format!(
                        "the source's default config is not taken, as other subjects are here: {}",
                        json!(config)
                    ));
                }
                continue;
            }
            if let Some(level) = config.remove("compatibilityLevel") {
                config.insert("compatibility".to_owned(), level);
            }
            let body = Value::from(config);
            let put = |it: &mut Session<'_>| it.call("PUT", &path, Some(&body), &what);
            self.write(&scope, put)?.json::<Value>()?;
        }
        Ok(())
    }
}

impl Line {
    /// People make a registry read-only in order to move it, so the default mode stays behind. IMPORT is a passing state.
    fn is_taken(&self) -> bool {
        let Self::Mode { subject, mode } = self else {
            return true;
        };
        if subject.is_empty() && mode.starts_with("READONLY") {
            warn(&format!(
                "the source's default mode is not taken. To take it: chronik schema mode --set {mode}"
            ));
        }
        !subject.is_empty() && mode != "IMPORT"
    }

    /// The default context becomes `context`, and the context `other` becomes `context.other`.
    fn within(mut self, context: Option<&str>) -> Self {
        let Some(context) = context else {
            return self;
        };
        let moved = |subject: &str| match context_of(subject) {
            ("", name) => format!(":.{context}:{name}"),
            (other, name) => format!(":.{context}.{other}:{name}"),
        };
        match &mut self {
            Self::Config { subject, .. } | Self::Mode { subject, .. } => *subject = moved(subject),
            Self::Version(version) => {
                version.subject = moved(&version.subject);
                let references = version.definition.references.iter_mut().flatten();
                for reference in references.filter(|it| it.subject.starts_with(":.")) {
                    reference.subject = moved(&reference.subject);
                }
            }
        }
        self
    }
}

/// Each subject takes five requests, so several are read at once, each thread with a `new_client`.
fn read_registry(
    registry: &Registry,
    new_client: &(dyn Fn() -> Client + Sync),
) -> ClientResult<Vec<Line>> {
    type ReadOne = fn(&mut Session<'_>, &str) -> ClientResult<Vec<Line>>;
    let read_each = |what, names: &[String], read: ReadOne| {
        let lines = Work::new(("read", what), None).run(names, new_client, |client, name| {
            Ok(read(&mut registry.through(client), name)?)
        });
        lines.map_err(|error| {
            let CommandError::Cluster(error) = error else {
                return ClientError::cannot("read the registry", error);
            };
            error
        })
    };
    let subjects = registry.through(&mut new_client()).subjects(true)?;
    let contexts = subjects.iter().map(|it| context_of(it).0);
    let contexts = contexts.filter(|it| !it.is_empty());
    let mut scopes: BTreeSet<_> = contexts.map(|it| format!(":.{it}:")).into_btree();
    scopes.extend(subjects.iter().cloned().chain([String::new()]));
    let versions = read_each("subjects", &subjects, read_versions)?;
    let settings = read_each("configs", &Vec::from_iter(scopes), read_settings)?;
    let mut lines = Vec::from_iter(versions.into_iter().chain(settings).flatten());
    // Where nothing is read-only, READWRITE says nothing. Some registries report it of every subject.
    let is_plain = |it: &Line| matches!(it, Line::Mode { mode, .. } if mode == "READWRITE");
    if !(lines.iter()).any(|it| matches!(it, Line::Mode { .. }) && !is_plain(it)) {
        lines.retain(|it| !is_plain(it));
    }
    Ok(lines)
}

fn read_versions(session: &mut Session<'_>, subject: &str) -> ClientResult<Vec<Line>> {
    let versions = session.versions(subject, true)?.into_iter();
    Ok(versions.map(|it| Line::Version(it.into())).collect())
}

/// The config and the mode that this scope has of its own.
fn read_settings(session: &mut Session<'_>, scope: &str) -> ClientResult<Vec<Line>> {
    let config = session.get(&Setting::Compatibility.path(scope), "read a config")?;
    let config = config.found()?.map(|config| Line::Config {
        subject: scope.to_owned(),
        config,
    });
    let mode = own_mode(session, scope)?.map(|mode| Line::Mode {
        subject: scope.to_owned(),
        mode,
    });
    Ok(config.into_iter().chain(mode).collect())
}

/// `None` also from a registry that has no modes.
fn own_mode(session: &mut Session<'_>, scope: &str) -> ClientResult<Option<String>> {
    let answer = session.get(&Setting::Mode.path(scope), "read a mode")?;
    if matches!(session.last_status(), Some(404 | 405 | 501)) {
        return Ok(None);
    }
    Ok(answer.json::<Value>()?["mode"].as_str().map(str::to_owned))
}

fn read_file(path: &Path) -> ClientResult<Vec<Line>> {
    let wrong =
        |why: String| ClientError::Usage(format!("cannot import {}: {why}", path.display()));
    let input = file::open(path).map_err(|error| match path.to_string_lossy().contains(':') {
        true => wrong(format!(
            "{error}. The address of a registry begins with http:// or https://"
        )),
        false => wrong(error.to_string()),
    });
    let mut input = BufReader::new(input?);
    let mut lines = Vec::new();
    for number in 1_u64.. {
        let mut line = Vec::new();
        let read = (&mut input)
            .take(MAX_LINE_BYTES)
            .read_until(b'\n', &mut line);
        if read.map_err(|error| wrong(error.to_string()))? == 0 {
            break;
        }
        let line = text::checked(&line).map_err(|it| wrong(format!("line {number}: {}", it.1)))?;
        if !line.trim().is_empty() {
            let foreign = || {
                wrong(format!(
                    "line {number} is no line of schema export. Nothing was imported"
                ))
            };
            lines.push(serde_json::from_str(line).ok().ok_or_else(foreign)?);
        }
    }
    // The export of an empty registry has a line, so this one has failed.
    if lines.is_empty() {
        return Err(wrong("it is empty. Export again".to_owned()));
    }
    Ok(lines)
}

/// Each version behind those that it refers to. One that the source lacks may be in the target.
fn in_order(versions: Vec<Version>) -> ClientResult<Vec<Version>> {
    let mut waiting: BTreeMap<_, _> = versions
        .into_iter()
        .map(|it| ((it.subject.clone(), it.version), it))
        .into_btree();
    let mut ordered = Vec::new();
    while let Some(((subject, number), _)) = waiting.first_key_value() {
        let is_ready = |version: &Version| {
            let mut references = version.definition.references().iter();
            references
                .all(|it| !waiting.contains_key(&(it.subject_from(&version.subject), it.version)))
        };
        let ready: Vec<_> = waiting
            .iter()
            .filter(|it| is_ready(it.1))
            .map(|it| it.0.clone())
            .collect();
        if ready.is_empty() {
            return Err(ClientError::cannot(
                format!("import version {number} of {}", plain(subject)),
                "its references form a circle",
            ));
        }
        ordered.extend(ready.iter().filter_map(|it| waiting.remove(it)));
    }
    Ok(ordered)
}
