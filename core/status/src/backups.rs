//! Whether a backup still runs. A backup is a client that writes nothing to the cluster, so only its snapshots tell.

use crate::doctor::Finding;
use crate::status::span;

const CHECK: &str = "backup";

/// The newest snapshot of a backup.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NewestSnapshot {
    /// Counts from 1.
    pub number: u64,
    /// When it began, in ms since 1970.
    pub time_ms: i64,
    /// Whose it is.
    pub cluster_id: String,
    /// What it could not read, one line each.
    pub missing: Vec<String>,
    /// The keys of its data files that are missing, have another size, or are archived.
    pub unreadable_files: Vec<String>,
    /// Offsets that came after the snapshot before, and were deleted before this one.
    pub missed_offsets: u64,
}

/// What is asked of one backup.
#[derive(Debug, Clone, Copy)]
pub struct BackupCheck<'a> {
    /// Its directory or bucket.
    pub place: &'a str,
    /// `None` if no node answers.
    pub cluster_id: Option<&'a str>,
    /// In ms since 1970.
    pub now_ms: i64,
    /// A snapshot that is older means that the backup has stopped.
    pub max_age_ms: u64,
}

impl BackupCheck<'_> {
    /// The note that stands for backups when none is named.
    #[must_use]
    pub fn unchecked() -> Finding {
        let message = "not checked: a cluster does not know its backups. Name one with --backup";
        Finding::ok(CHECK, message)
    }

    /// `newest` is `None` in a place without snapshots, and has the reason if it can not be read.
    #[must_use]
    pub fn findings(&self, newest: Result<Option<NewestSnapshot>, String>) -> Vec<Finding> {
        let place = self.place;
        let problem = |message, advice: String| vec![Finding::problem(CHECK, message, advice)];
        match newest {
            Err(why) => problem(
                why,
                format!(
                    "Check the place and your keys for it, then run `chronik backup verify {place}`."
                ),
            ),
            Ok(None) => problem(
                format!("{place} has no snapshot"),
                format!("Check the place, or run `chronik backup create {place}`."),
            ),
            Ok(Some(it)) if self.cluster_id.is_some_and(|id| id != it.cluster_id) => problem(
                format!(
                    "{place} is a backup of cluster {}, and not of this one",
                    it.cluster_id
                ),
                "Back up this cluster to a place of its own.".to_owned(),
            ),
            Ok(Some(it)) => self.of_snapshot(&it),
        }
    }

    fn of_snapshot(&self, snapshot: &NewestSnapshot) -> Vec<Finding> {
        let (place, number) = (self.place, snapshot.number);
        let age_ms = u64::try_from(self.now_ms.saturating_sub(snapshot.time_ms)).unwrap_or(0);
        let age = format!("the newest snapshot of {place} is {} old", span(age_ms));
        let mut findings = vec![match age_ms > self.max_age_ms {
            true => Finding::problem(
                CHECK,
                format!(
                    "{age}, more than {} (--backup-max-age)",
                    span(self.max_age_ms)
                ),
                format!(
                    "Its job has stopped or fails. Run `chronik backup create {place}` to see why, and start the job again."
                ),
            ),
            false => Finding::ok(CHECK, age),
        }];
        findings.extend(snapshot.unreadable_files.first().map(|first| {
            let count = snapshot.unreadable_files.len();
            Finding::problem(
                CHECK,
                format!("snapshot {number} of {place} can not be restored: it has files that are missing, cut or archived, {count} in all, such as {first}"),
                format!("Exempt the backup from lifecycle rules, and run `chronik backup create {place}`, which copies those partitions anew."),
            )
        }));
        findings.extend(snapshot.missing.first().map(|first| {
            Finding::warning(
                CHECK,
                format!("snapshot {number} of {place} is incomplete: {first}"),
                format!("Remove the cause, and run `chronik backup create {place}`. `backup list` names all that is left out."),
            )
        }));
        if let count @ 1.. = snapshot.missed_offsets {
            findings.push(Finding::warning(
                CHECK,
                format!("{count} offsets were deleted before snapshot {number} of {place} could copy them"),
                "Back up more often, or raise the retention of the topics.",
            ));
        }
        findings
    }
}
