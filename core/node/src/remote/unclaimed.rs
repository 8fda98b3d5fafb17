//! What the bucket has beside the cluster's folders. A new controller looks for it, and then as often as leaders sweep.

use chronik_controller::MetadataImage;
use chronik_messages::ClusterView;
use chronik_model::{Mono, TopicId};
use chronik_status::MOST_NAMED;
use chronik_tier::{Failure, Input, Job, inspect, name};

use super::context::{Context, Owner};

/// A look that has failed is repeated after so many task intervals.
const RETRY_INTERVALS: u32 = 20;

#[derive(Debug, Default)]
pub(super) struct Unclaimed {
    job: Option<Job<Result<Vec<String>, Failure>>>,
    due: Option<Mono>,
    found: Vec<String>,
}

impl Unclaimed {
    pub(super) fn go_on(&mut self, cx: &mut Context<'_>) {
        if !(cx.shared.is_admitted && is_wanted(cx.view)) {
            if std::mem::take(self).job.is_some() {
                cx.disown(Owner::Unclaimed);
            }
        } else if self.job.is_none() && self.due.is_none_or(|at| at <= cx.now.mono) {
            // An idle cluster would not notice that its catalogs are gone.
            cx.shared.doubts_bucket |= self.due.is_some();
            let (topics, retry_policy) = (claimed(&cx.view.image), cx.shared.config.retry_policy);
            self.job = Some(inspect::unclaimed(&topics, MOST_NAMED, retry_policy));
            self.step(Input::Time, cx);
        }
    }

    pub(super) fn step(&mut self, input: Input, cx: &mut Context<'_>) {
        let Some(job) = &mut self.job else { return };
        let result = job.step(cx.now, input, &mut cx.shared.outbox);
        cx.post(Owner::Unclaimed);
        let Some(result) = result else { return };
        self.job = None;
        cx.disown(Owner::Unclaimed);
        let mut pause = cx.interval().saturating_mul(RETRY_INTERVALS);
        if let Ok(mut found) = result {
            // Topics may have come meanwhile.
            for folder in claimed(&cx.view.image).into_iter().map(name::of_topic) {
                found.retain(|it| *it != folder);
            }
            (self.found, pause) = (found, cx.shared.config.sweep_interval);
        }
        self.due = Some(cx.now.mono + pause);
    }

    pub(super) fn deadline(&self) -> Option<Mono> {
        self.job.as_ref().map_or(self.due, Job::deadline)
    }

    pub(super) fn found(&self) -> &[String] {
        &self.found
    }
}

fn is_wanted(view: &ClusterView) -> bool {
    view.controller == Some(view.node_id) && view.image.all_heads().next().is_some()
}

fn claimed(image: &MetadataImage) -> Vec<TopicId> {
    let deleted = image.deleted_tiered_topics().map(|it| it.0);
    image.topics().map(|it| it.id).chain(deleted).collect()
}
