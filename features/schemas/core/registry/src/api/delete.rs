//! Deletion is soft first: the id still decodes. With `permanent=true` it is for good.

use bytes::Bytes;
use chronik_model::rights::Operation::{Alter, Delete};

use super::{Answer, Step, answer, version_named};
use crate::record::{DeleteSubjectValue, Key, SchemaValue};
use crate::{Refusal, Version, subject};

pub(super) fn version(step: &mut Step<'_>) -> Answer {
    let (subject, is_permanent) = (step.own_subject(Delete)?, step.request.is_set("permanent"));
    let is_latest = version_named(step.request.value(1))?.is_none();
    let has_live = step.image.live(&subject).next().is_some();
    let version = step.version(&subject, is_permanent || !is_latest || !has_live)?;
    let named = format!("Subject '{subject}' Version {}", version.number);
    if version.is_deleted != is_permanent {
        return Err(out_of_order(&named, is_permanent, 40406));
    }
    step.require_writable(&subject)?;
    refuse_referenced(step, version, |it| is_permanent || !it.is_deleted)?;
    if is_permanent {
        step.erase(&[version]);
        if step.image.versions(&subject).count() == 1 {
            erase_settings(step, &subject);
        }
    } else {
        let value = SchemaValue {
            deleted: true,
            ..SchemaValue::of(version)
        };
        step.records.push(version.key().record(&value));
    }
    answer(&version.number)
}

pub(super) fn subject(step: &mut Step<'_>) -> Answer {
    let (subject, is_permanent) = (step.own_subject(Delete)?, step.request.is_set("permanent"));
    let mut versions: Vec<_> = step.image.versions(&subject).collect();
    let last = versions
        .last()
        .ok_or_else(|| Refusal::no_subject(&subject))?
        .number;
    if versions.iter().all(|it| it.is_deleted) != is_permanent {
        return Err(out_of_order(
            &format!("Subject '{subject}'"),
            is_permanent,
            40404,
        ));
    }
    step.require_writable(&subject)?;
    versions.retain(|it| is_permanent || !it.is_deleted);
    for version in &versions {
        refuse_referenced(step, version, |it| {
            *it.subject != subject && (is_permanent || !it.is_deleted)
        })?;
    }
    if is_permanent {
        step.erase(&versions);
        erase_settings(step, &subject);
    } else {
        // It names the last of all versions: compaction drops earlier records of this key, and with them what they deleted.
        let (key, version) = (Key::DeleteSubject(subject.clone()), last);
        step.records
            .push(key.record(&DeleteSubjectValue { subject, version }));
    }
    answer(&versions.iter().map(|it| it.number).collect::<Vec<_>>())
}

pub(super) fn context(step: &mut Step<'_>) -> Answer {
    step.require(Alter, None)?;
    let context = subject::context_named(step.request.value(0));
    if step.image.all().any(|it| it.context() == context) {
        let why = format!("Context {context} is not empty: delete its subjects permanently first");
        return Err(Refusal::new(42211, why));
    }
    if step.image.has_context_record(&context) {
        step.records = step.image.tombstones(&Key::Context(context));
    }
    Ok(Bytes::new())
}

/// `code` is that for a second soft deletion. The next one is for a permanent deletion that comes first.
fn out_of_order(named: &str, is_permanent: bool, code: i32) -> Refusal {
    match is_permanent {
        true => Refusal::new(
            code + 1,
            format!("{named} was not deleted first before being permanently deleted"),
        ),
        false => Refusal::new(
            code,
            format!("{named} was soft deleted. Set permanent=true to delete permanently"),
        ),
    }
}

fn refuse_referenced(
    step: &Step<'_>,
    version: &Version,
    counts: impl Fn(&Version) -> bool,
) -> Result<(), Refusal> {
    let Some(referrer) = step.image.referrers(version).find(|it| counts(it)) else {
        return Ok(());
    };
    // The caller may not see that subject, but has to know whom to ask.
    let other = format!("version {} of {}", referrer.number, referrer.subject);
    let (number, subject) = (version.number, &version.subject);
    let why = format!(
        "One or more references exist to version {number} of {subject}: delete {other} first"
    );
    Err(Refusal::new(42206, why))
}

/// The last version takes the settings of its subject along.
fn erase_settings(step: &mut Step<'_>, subject: &str) {
    let config = step
        .image
        .own_config(subject)
        .map(|_| Key::Config(subject.to_owned()));
    let mode = step
        .image
        .own_mode(subject)
        .map(|_| Key::Mode(subject.to_owned()));
    for key in config.iter().chain(&mode) {
        step.records.extend(step.image.tombstones(key));
    }
}
