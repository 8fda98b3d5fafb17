//! The proof that this node's settings lead to the cluster's bucket. Without it a leader with a wrong address would fill another
//! bucket, and its followers would evict.

use chronik_messages::{Severity, TierInput};
use chronik_model::Mono;
use chronik_tier::{Failure, Input, Job, inspect};

use super::context::{Context, Owner};

/// A view that lags behind the bucket fails too, so fewer failures in a row are not worth a word.
const QUIET_FAILURES: u32 = 2;

#[derive(Debug, Default)]
pub(super) struct Admission {
    job: Option<Job<Result<(), Failure>>>,
    retry_at: Option<Mono>,
    failures: u32,
    failure: Option<String>,
    is_stopped: bool,
}

impl Admission {
    pub(super) fn see_view(&mut self, cx: &mut Context<'_>) {
        let is_stopped = cx.view.image.catalogs().is_stopped;
        if is_stopped && !self.is_stopped {
            *self = Self::default();
            cx.disown(Owner::Admission);
            admit(false, cx);
            let line = "tiered storage is stopped: nothing is uploaded, evicted or deleted until `chronik remote recover` has finished. Unless that command runs now, another cluster or a copy of this one writes to the bucket";
            cx.log(Severity::Warning, line.to_owned());
        }
        self.is_stopped = is_stopped;
        self.begin(cx);
    }

    pub(super) fn tick(&mut self, cx: &mut Context<'_>) {
        self.step(Input::Time, cx);
        self.retry_at.take_if(|at| *at <= cx.now.mono);
        self.begin(cx);
    }

    pub(super) fn step(&mut self, input: Input, cx: &mut Context<'_>) {
        let Some(job) = &mut self.job else { return };
        let result = job.step(cx.now, input, &mut cx.shared.outbox);
        cx.post(Owner::Admission);
        let Some(result) = result else { return };
        self.job = None;
        cx.disown(Owner::Admission);
        match result {
            Ok(()) => {
                *self = Self::default();
                admit(true, cx);
                cx.look_again(cx.now.mono);
            }
            Err(failure) => {
                self.failures = self.failures.saturating_add(1);
                self.retry_at = Some(cx.retry_at(self.failures));
                if self.failures > QUIET_FAILURES {
                    let line = format!("this node uploads and evicts nothing: {failure}");
                    cx.warn(&line);
                    self.failure = Some(line);
                }
            }
        }
    }

    pub(super) fn deadline(&self) -> Option<Mono> {
        self.job.as_ref().and_then(Job::deadline).or(self.retry_at)
    }

    pub(super) fn failure(&self) -> Option<String> {
        self.failure.clone()
    }

    fn begin(&mut self, cx: &mut Context<'_>) {
        let catalogs = cx.view.image.catalogs();
        let is_wanted = !cx.shared.is_admitted && !self.is_stopped && catalogs.published.is_some();
        if is_wanted && self.job.is_none() && self.retry_at.is_none() {
            let patience = cx.shared.config.patience;
            self.job = Some(inspect::admission(catalogs.clone(), patience));
            self.step(Input::Time, cx);
        }
    }
}

fn admit(is_admitted: bool, cx: &mut Context<'_>) {
    if std::mem::replace(&mut cx.shared.is_admitted, is_admitted) != is_admitted {
        cx.tell_shards(|| TierInput::Admitted(is_admitted));
    }
}
