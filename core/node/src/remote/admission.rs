//! The proof that this node's settings lead to the cluster's bucket. Without it a leader with a wrong address would fill another
//! bucket, and its followers would evict.
//!
//! A node proves it again for each series of catalogs, and when something suggests that the bucket is lost.

use chronik_messages::{Severity, TierInput};
use chronik_model::Mono;
use chronik_status::{OtherOwner, RemoteStatus};
use chronik_tier::catalog::Catalog;
use chronik_tier::ownership::{OwnTopic, Standing, standing};
use chronik_tier::{Failure, Input, Job};

use super::context::{Context, Owner};

/// A view that lags behind the bucket fails too, so fewer failures in a row are not worth a word.
const QUIET_FAILURES: u32 = 2;
/// A node of a stopped cluster reads again whose the bucket is after so many task intervals.
const STOPPED_INTERVALS: u32 = 20;

#[derive(Debug, Default)]
pub(super) struct Admission {
    term: Term,
    job: Option<Job<Result<Standing, Failure>>>,
    /// No check begins before.
    retry_at: Option<Mono>,
    failures: u32,
    failure: Option<String>,
    is_claimable: bool,
    other_owner: Option<OtherOwner>,
}

/// What a check holds for. A node may miss the views between two terms.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Term {
    series: u64,
    has_only_claim: bool,
    is_stopped: bool,
}

impl Admission {
    pub(super) fn see_view(&mut self, cx: &mut Context<'_>) {
        let catalogs = cx.view.image.catalogs();
        let term = Term {
            series: catalogs.series(),
            has_only_claim: catalogs.has_only_claim(),
            is_stopped: catalogs.is_stopped,
        };
        if term != self.term {
            *self = Self::of(term);
            cx.disown(Owner::Admission);
            admit(false, cx);
            if term.is_stopped {
                let line = "tiered storage is stopped: nothing is uploaded, evicted or deleted. Unless a recovery or a claim runs now, `chronik remote status` says why, and what to do";
                cx.log(Severity::Warning, line.to_owned());
            }
        }
    }

    pub(super) fn tick(&mut self, cx: &mut Context<'_>) {
        self.step(Input::Time, cx);
        self.retry_at.take_if(|at| *at <= cx.now.mono);
    }

    /// Begins a check if there is a reason for one.
    pub(super) fn go_on(&mut self, cx: &mut Context<'_>) {
        let catalogs = cx.view.image.catalogs();
        let is_wanted = (!cx.shared.is_admitted || cx.shared.doubts_bucket)
            && (catalogs.published.is_some() || catalogs.is_stopped);
        if is_wanted && self.job.is_none() && self.retry_at.is_none() {
            cx.shared.doubts_bucket = false;
            self.job = Some(standing(catalogs.clone(), cx.shared.config.retry_policy));
            self.step(Input::Time, cx);
        }
    }

    pub(super) fn step(&mut self, input: Input, cx: &mut Context<'_>) {
        let Some(job) = &mut self.job else { return };
        let result = job.step(cx.now, input, &mut cx.shared.outbox);
        cx.post(Owner::Admission);
        let Some(result) = result else { return };
        self.job = None;
        cx.disown(Owner::Admission);
        self.retry_at = Some(cx.now.mono + cx.interval());
        match result {
            Ok(Standing::Outsider(_, newest)) if self.term.is_stopped => {
                self.retry_at = Some(cx.now.mono + cx.interval().saturating_mul(STOPPED_INTERVALS));
                self.failure = None;
                self.note_owner(newest.as_deref(), cx);
            }
            // Neither a view that lags nor an outage ends an admission.
            Ok(Standing::Outsider(why, newest))
                if why == Failure::NoCatalog || !cx.shared.is_admitted =>
            {
                admit(false, cx);
                self.fail(&why, cx);
                if self.failure.is_some() {
                    self.note_owner(newest.as_deref(), cx);
                }
            }
            Err(failure) if !cx.shared.is_admitted => self.fail(&failure, cx),
            Ok(Standing::Owner) if !cx.shared.is_admitted && !self.term.has_only_claim => {
                *self = Self::of(self.term);
                admit(true, cx);
                cx.look_again(cx.now.mono);
            }
            Ok(_) | Err(_) => {}
        }
    }

    pub(super) fn deadline(&self) -> Option<Mono> {
        self.job.as_ref().and_then(Job::deadline).or(self.retry_at)
    }

    pub(super) fn failure(&self) -> Option<String> {
        self.failure.clone()
    }

    pub(super) fn describe(&self, status: &mut RemoteStatus) {
        status.is_claimable = self.is_claimable;
        status.other_owner.clone_from(&self.other_owner);
    }

    fn of(term: Term) -> Self {
        Self {
            term,
            ..Self::default()
        }
    }

    fn fail(&mut self, failure: &Failure, cx: &mut Context<'_>) {
        (self.is_claimable, self.other_owner) = (false, None);
        self.failures = self.failures.saturating_add(1);
        self.retry_at = Some(cx.retry_at(self.failures));
        if self.failures > QUIET_FAILURES {
            let line = format!("this node uploads and evicts nothing: {failure}");
            cx.warn(&format!("{line}. `chronik remote status` says what to do"));
            self.failure = Some(line);
        }
    }

    fn note_owner(&mut self, newest: Option<&Catalog>, cx: &Context<'_>) {
        let image = &*cx.view.image;
        let id = image.cluster_id().unwrap_or(&cx.shared.config.cluster_id);
        let topics = image.topics().map(|it| OwnTopic {
            name: it.name.as_str(),
            id: it.id,
            is_tiered: image.is_tiered(it) || it.identities().any(|it| image.heads(it).is_some()),
        });
        let topics = topics.chain(
            image
                .deleted_tiered_topics()
                .map(|it| OwnTopic::deleted(it.0)),
        );
        let other = newest.filter(|it| it.prevents_claim(id, image.catalogs()));
        self.is_claimable = other.is_none();
        self.other_owner = other.map(|it| OtherOwner {
            cluster_id: it.contents.cluster_id.clone(),
            age_ms: u64::try_from(cx.now.wall_ms.saturating_sub(it.written_ms)).unwrap_or(0),
            is_foreign: it.is_foreign_to(id, &Vec::from_iter(topics)),
        });
    }
}

fn admit(is_admitted: bool, cx: &mut Context<'_>) {
    if std::mem::replace(&mut cx.shared.is_admitted, is_admitted) != is_admitted {
        cx.tell_shards(|| TierInput::Admitted(is_admitted));
    }
}
