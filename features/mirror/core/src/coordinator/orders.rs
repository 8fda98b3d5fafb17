//! Carries out the order in the document, step by step, and undoes it after an abort or its deadline.

use std::sync::Arc;
use std::time::Duration;

use chronik_controller::TopicImage;
use chronik_executor::join_all;
use chronik_model::ErrorCode;
use chronik_protocol::own::mirror::{Phase, TopicChange};

use super::Obstacle::{Call, Fatal, Refused, Unmet};
use super::state::{Kind, Order, State, Step};
use super::{Attempt, MirrorCoordinator, failover, fence, promotion, reverse, write_back};
use crate::period::stretched_for;

pub(super) async fn run(mirror: MirrorCoordinator) {
    let current = || mirror.stored().document.state.order.clone();
    loop {
        let order = mirror.handle.until_view(|_| current()).await;
        mirror.info(&order.line());
        let (worker, known) = (mirror.clone(), order.clone());
        let _step = mirror
            .handle
            .spawn(async move { Box::pin(take(&worker, &known)).await });
        let is_over = |now: Option<Order>| now.is_none_or(|it| !is_at(&it, &order));
        mirror
            .handle
            .until_view(|_| is_over(current()).then_some(()))
            .await;
        if current().is_none_or(|it| it.id != order.id) {
            mirror.transactions.take();
        }
        if let Some(outcome) = mirror.stored().document.state.outcome(order.id) {
            let name = order.kind.name();
            match &outcome.failure {
                None => outcome
                    .lines
                    .iter()
                    .for_each(|it| mirror.info(&format!("{name}: {it}"))),
                Some(why) => mirror
                    .handle
                    .warn(format!("mirror {}: {name} has failed: {why}", mirror.name)),
            }
        }
    }
}

impl MirrorCoordinator {
    /// [`Self::change`], unless the order has gone to another step or was aborted meanwhile.
    pub(super) async fn advance(
        &self,
        known: &Order,
        mut edit: impl FnMut(&mut State, &mut Order) -> Attempt<Vec<TopicChange>>,
    ) -> Attempt {
        let change = self.change(|state| {
            let order = state.order.take().filter(|it| is_at(it, known));
            let mut order = order.ok_or("the order has changed")?;
            order.waits_for.clear();
            let changes = edit(state, &mut order)?;
            assert_eq!(order.id, known.id, "the command waits for this id");
            state.order = Some(order);
            Ok(changes)
        });
        change.await
    }

    /// The same for the last step. `edit` adds to the report.
    pub(super) async fn conclude(
        &self,
        known: &Order,
        failure: Option<&str>,
        mut edit: impl FnMut(&mut State, &mut Vec<String>) -> Vec<TopicChange>,
    ) -> Attempt {
        let change = self.change(|state| {
            let order = state.order.take().filter(|it| is_at(it, known));
            let mut order = order.ok_or("the order has changed")?;
            let changes = edit(state, &mut order.lines);
            state.order = Some(order);
            state.conclude(failure.map(str::to_owned));
            Ok(changes)
        });
        change.await
    }

    /// The topics of an order in these phases.
    pub(super) fn topics_of(&self, order: &Order, phases: &[Phase]) -> Vec<Arc<TopicImage>> {
        let mut topics = self.topics(phases);
        topics.retain(|it| order.topics.contains(it.name.as_str()));
        topics
    }

    /// Tries until `attempt` succeeds or the time is over, and returns its last result.
    pub(super) async fn with_retries<T>(
        &self,
        time: Duration,
        attempt: impl AsyncFn() -> Attempt<T>,
    ) -> Attempt<T> {
        let began = self.handle.now().mono;
        loop {
            let result = attempt().await;
            let waited = self.handle.now().mono.since(began);
            if result.is_ok() || waited >= time {
                return result;
            }
            // Producers may be waiting, so a pause adds a tenth at most.
            let pause = (waited / 10).clamp(FIRST_PAUSE, LONGEST_PAUSE);
            self.handle.sleep(pause).await;
        }
    }
}

/// Takes the order's step until the document has another. [`run`] drops it then.
async fn take(mirror: &MirrorCoordinator, order: &Order) {
    let obstacle = &mirror.waits_for;
    obstacle.replace(order.waits_for.clone());
    let is_undoing = order.step == Step::Undoing;
    let attempts = async {
        let tried = mirror.with_retries(Duration::from_secs(u32::MAX.into()), async || {
            match Box::pin(attempt(mirror, order)).await {
                // A new line would give the mirror another version again, and a long attempt would never succeed.
                Err(Call(it)) if it.code() == Some(ErrorCode::InvalidUpdateVersion) => {}
                result => drop(
                    obstacle.replace(result.err().map(|it| it.to_string()).unwrap_or_default()),
                ),
            }
            Err::<(), _>(Unmet(String::new()))
        });
        drop(tried.await);
    };
    let reports = async {
        loop {
            // Each line is a change of the metadata, after which all copiers look at their partitions.
            let period = stretched_for(REPORT_PERIOD, &mirror.handle.view(), &mirror.name);
            mirror.handle.sleep(period).await;
            let line = super::few(vec![obstacle.borrow().clone()]).concat();
            let report = |_: &mut State, order: &mut Order| {
                order.waits_for.clone_from(&line);
                Ok(Vec::new())
            };
            drop(mirror.advance(order, report).await);
        }
    };
    let both: [std::pin::Pin<Box<dyn Future<Output = ()>>>; 2] =
        [Box::pin(attempts), Box::pin(reports)];
    let left_ms = order
        .deadline_ms
        .saturating_sub(mirror.handle.now().wall_ms);
    let left = Duration::from_millis(u64::try_from(left_ms).unwrap_or(0).min(u32::MAX.into()));
    if is_undoing {
        join_all(both).await;
    } else if !order.is_aborted && !left.is_zero() {
        mirror.handle.within(left, join_all(both)).await;
    }
    let why = match (order.is_aborted, obstacle.take()) {
        (true, _) => "it was aborted".to_owned(),
        (false, obstacle) if obstacle.is_empty() => "its time is over".to_owned(),
        (false, obstacle) => format!("its time is over, and {obstacle}"),
    };
    while give_up(mirror, order, &why).await.is_err() {
        mirror.handle.sleep(LONGEST_PAUSE).await;
    }
}

async fn attempt(mirror: &MirrorCoordinator, order: &Order) -> Attempt {
    let result = match (&order.kind, order.step) {
        (_, Step::Undoing) => undo(mirror, order).await,
        (Kind::Promote(asked), _) => Box::pin(promotion::step(mirror, order, asked)).await,
        (Kind::Failover { skip }, _) => Box::pin(failover::step(mirror, order, *skip)).await,
        (Kind::Reverse(way), _) => Box::pin(reverse::step(mirror, order, way)).await,
        (Kind::HandBack, _) => Box::pin(write_back::hand_back(mirror, order)).await,
    };
    match result {
        Err(Refused(why)) => mirror.conclude(order, Some(&why), |_, _| Vec::new()).await,
        Err(Fatal(why)) => give_up(mirror, order, &why).await,
        Ok(()) | Err(Call(_) | Unmet(_)) => result,
    }
}

/// The topics here go on as before. The fences of the source come next.
async fn give_up(mirror: &MirrorCoordinator, order: &Order, why: &str) -> Attempt {
    assert_ne!(order.step, Step::Undoing, "the first failure must stay");
    let undo = |state: &mut State, order: &mut Order| {
        (order.step, order.failure) = (Step::Undoing, Some(why.to_owned()));
        if order.kind == Kind::HandBack {
            let fenced = mirror.topics_of(order, &[Phase::Open]).into_iter();
            return Ok(fenced.map(|it| TopicChange::Unfence(it.id)).collect());
        }
        let sealed = mirror.topics(&[Phase::Sealed]).into_iter();
        let sealed = sealed.filter(|it| !state.tails.contains_key(it.name.as_str()));
        Ok(sealed.map(|it| TopicChange::Unseal(it.id)).collect())
    };
    mirror.advance(order, undo).await
}

/// Lifts the fence of each topic that is not open. A failover may have taken over those of a promotion.
async fn undo(mirror: &MirrorCoordinator, order: &Order) -> Attempt {
    let stored = mirror.stored();
    let state = &stored.document.state;
    let fences = state.idle_fences();
    Box::pin(fence::lift(mirror, &stored, &fences)).await?;
    let is_turned = |topic| (state.opened.get(topic)).is_some_and(|it| it.until_s == 0);
    let is_half_turned =
        matches!(order.kind, Kind::Reverse(_)) && order.topics.iter().any(is_turned);
    let now_ms = mirror.handle.now().wall_ms;
    let forget = |state: &mut State, lines: &mut Vec<String>| {
        state.retire(&fences, now_ms);
        let again = "The source may follow in part. Run `mirror reverse` again to complete that.";
        lines.extend(is_half_turned.then(|| again.to_owned()));
        lines.extend((!fences.is_empty()).then(|| "The source takes records again.".to_owned()));
        Vec::new()
    };
    mirror
        .conclude(order, order.failure.as_deref(), forget)
        .await
}

pub(super) fn is_at(order: &Order, known: &Order) -> bool {
    (order.id, &order.kind, order.step, order.is_aborted)
        == (known.id, &known.kind, known.step, known.is_aborted)
}

const FIRST_PAUSE: Duration = Duration::from_millis(10);
const LONGEST_PAUSE: Duration = Duration::from_millis(250);
/// A step that takes longer says in the document what it waits for.
const REPORT_PERIOD: Duration = Duration::from_secs(2);
