//! One page of hits: where it ends, and how its answer says so.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::{Value, json};

use chronik_model::IntoBTree;

use super::{Answer, Host, render};
use crate::cursor::Cursor;
use crate::logs::Logs;
use crate::walk::{Coverage, Covered, Hit, Step, Walk};

/// Most hits of a page, with those that are skipped.
pub(super) const MAX_HITS: usize = 10_000;
/// Hits are counted up to this number unless the request names another, as in Elasticsearch.
pub(super) const USUAL_COUNT: u64 = 10_000;
/// A page ends when its hits have this many bytes.
pub(super) const PAGE_BYTES: usize = 4 << 20;

/// What a request wants beside the hits that its cursor names.
#[derive(Debug, Clone, Copy)]
pub(super) struct Paging {
    /// Hits to leave out first.
    pub(super) skip: usize,
    /// Hits are counted up to this number, also beyond the page.
    pub(super) counts_to: u64,
    /// No read begins after this time.
    pub(super) limit: Duration,
    /// An incomplete answer is an error.
    pub(super) is_exact: bool,
}

impl Paging {
    pub(super) const PLAIN: Self = Self {
        skip: 0,
        counts_to: 0,
        // opensearch-py gives a request up after 10 s.
        limit: Duration::from_secs(5),
        is_exact: false,
    };
    pub(super) const EXACT: Self = Self {
        skip: 0,
        counts_to: u64::MAX,
        limit: Duration::MAX,
        is_exact: true,
    };
}

/// A page that was filled.
#[derive(Debug)]
pub(super) struct Page {
    /// Each a JSON object.
    pub(super) hits: Vec<String>,
    /// Hits of this page, of earlier ones, and those that were only counted.
    pub(super) total: u64,
    is_total_exact: bool,
    pub(super) coverage: Coverage,
    /// The same for programs, with the token of the next page.
    pub(super) told: Value,
    pub(super) has_notes: bool,
    scroll_id: Option<String>,
    took: Duration,
    is_late: bool,
    /// It has fewer hits than were asked for, because they are large.
    is_heavy: bool,
}

/// A walk under a time limit.
struct Timed<'a> {
    walk: Walk,
    logs: &'a mut dyn Logs,
    host: &'a mut dyn Host,
    /// On the host's clock.
    deadline: Duration,
    is_late: bool,
}

impl Page {
    /// Walks until the page is full, the time is up, or nothing more can be read. Its hits are taken off `room_bytes`.
    pub(super) fn fill(
        cursor: Cursor,
        paging: Paging,
        logs: &mut dyn Logs,
        host: &mut dyn Host,
        room_bytes: &mut usize,
    ) -> Result<Self, Answer> {
        let (size, has_source, began) =
            (cursor.size.min(MAX_HITS), cursor.has_source, host.elapsed());
        let is_scroll = cursor.is_scroll;
        // The wait for a partition without a leader does not use up the time of the others.
        let mut timed = Timed {
            walk: Walk::open(cursor, logs)?,
            deadline: host.elapsed().saturating_add(paging.limit),
            logs,
            host,
            is_late: false,
        };
        let (mut hits, mut skip, mut is_heavy) = (Vec::new(), paging.skip, false);
        // A later page would give the hits that are still to be skipped.
        while hits.len() < size
            && !is_heavy
            && let Some(hit) = timed.next(skip > 0 || (is_scroll && hits.is_empty()))?
        {
            if skip > 0 {
                skip -= 1;
                continue;
            }
            let decoded = timed
                .walk
                .decoded(&hit, timed.logs, render::MAX_RECORD_BYTES);
            let hit = render::hit(&hit, &decoded, has_source);
            *room_bytes = room_bytes.saturating_sub(hit.len());
            hits.push(hit);
            is_heavy = *room_bytes == 0 && hits.len() < size;
        }
        // The next page begins behind the last hit, not behind the count. Without hits it is the count that goes on.
        let mark = |walk: &Walk| (walk.coverage(), walk.cursor());
        let marked = (size > 0).then(|| mark(&timed.walk));
        let is_late = timed.count(paging)?;
        let (coverage, mut cursor) = marked.unwrap_or_else(|| mark(&timed.walk));
        check(&coverage, paging.is_exact || (is_scroll && hits.is_empty()))?;
        let found = timed.walk.found();
        let (total, is_total_exact) = match timed.walk.coverage().is_complete() {
            true => (found, true),
            false => (cursor.counted.filter(|it| it.0 >= found)).unwrap_or((found, false)),
        };
        cursor.counted = Some((total, is_total_exact));
        Ok(Self {
            hits,
            total,
            is_total_exact,
            is_heavy: is_heavy && !coverage.is_complete(),
            told: timed.walk.told(&coverage, &cursor),
            has_notes: !timed.walk.notes().is_empty(),
            coverage,
            scroll_id: is_scroll.then(|| cursor.token()),
            took: timed.host.elapsed().saturating_sub(began),
            is_late,
        })
    }

    /// The body of the answer.
    pub(super) fn render(mut self) -> String {
        let reason = match self.coverage.failures().next() {
            _ if self.coverage.is_complete() => None,
            Some(_) => Some("partitions failed"),
            None if self.is_late => Some("time limit"),
            None => Some("page is full"),
        };
        if let Some(told) = self.told.as_object_mut() {
            told.insert("reason".to_owned(), json!(reason));
        }
        let relation = if self.is_total_exact { "eq" } else { "gte" };
        let hits =
            json!({ "total": { "value": self.total, "relation": relation }, "max_score": null });
        let hits = render::with_raw(
            &hits.to_string(),
            "hits",
            &format!("[{}]", self.hits.join(",")),
        );
        let mut body = json!({
            "took": self.took.as_millis(),
            "timed_out": self.is_late && !self.coverage.is_complete(),
            "_shards": render::shards(&self.coverage),
            "chronik": self.told,
        });
        if let Some(body) = body.as_object_mut() {
            body.extend(
                self.scroll_id
                    .map(|it| ("_scroll_id".to_owned(), json!(it))),
            );
            body.extend(
                self.is_heavy
                    .then(|| ("terminated_early".to_owned(), json!(true))),
            );
        }
        render::with_raw(&body.to_string(), "hits", &hits)
    }
}

/// Refuses a page whose failed partitions would mislead: it must be complete, or no topic of it may be read.
fn check(coverage: &Coverage, must_be_complete: bool) -> Result<(), Answer> {
    let is_denied = |it: &Covered| it.failure.as_ref().is_some_and(|it| it.is_denied);
    let all = coverage.partitions.iter();
    let denied: BTreeSet<_> =
        (all.clone().filter(|it| is_denied(it)).map(|it| &it.topic)).into_btree();
    let is_refused = must_be_complete || all.clone().all(|it| denied.contains(&it.topic));
    let worst = coverage.failures().min_by_key(|(it, _)| !is_denied(it));
    let Some((covered, why)) = worst.filter(|_| is_refused) else {
        return Ok(());
    };
    let reason = format!("{} can not be searched: {why}", covered.name());
    Err(match is_denied(covered) {
        true => Answer::error(403, "security_exception", &reason),
        false => Answer::unavailable(&reason),
    })
}

impl Timed<'_> {
    /// Counts the hits behind the page. Returns whether the time limit has cut short what was asked for.
    fn count(&mut self, paging: Paging) -> Result<bool, Answer> {
        let (was_late, is_usual) = (self.is_late, paging.counts_to == USUAL_COUNT);
        // The searches of one request share the time for counts that nobody has asked for.
        if is_usual {
            self.deadline = self.deadline.min(paging.limit);
        }
        while self.walk.found() < paging.counts_to && self.next(false)?.is_some() {}
        Ok(was_late || (self.is_late && !is_usual && !self.walk.coverage().is_complete()))
    }

    /// The next hit. With `is_needed` the time limit does not count.
    fn next(&mut self, is_needed: bool) -> Result<Option<Hit>, Answer> {
        loop {
            match self.walk.step(self.logs) {
                Step::Hit(hit) => return Ok(Some(hit)),
                Step::Ended => return Ok(None),
                Step::Read if !self.host.pace() => {
                    return Err(Answer::unavailable("the client has gone"));
                }
                Step::Read => {}
            }
            if !is_needed && self.walk.has_moved() && self.host.elapsed() >= self.deadline {
                self.walk.stop_reading();
                self.is_late = true;
            }
        }
    }
}
