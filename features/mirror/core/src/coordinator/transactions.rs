//! The transactional ids in the steps of a promotion.

use std::collections::BTreeSet;
use std::time::Duration;

use chronik_model::Mono;
use chronik_protocol::own::handover::Warrant;

use super::Obstacle::{Call, Refused, Unmet};
use super::state::{Order, State};
use super::{Attempt, MAX_LINES, MirrorCoordinator, Obstacle, listed, orders, promotion};
use crate::transactions::ongoing::Ongoing;
use crate::transactions::{Import, Rest};

/// What this node has learned during the present order. A node that takes over without it imports all ids behind the fence.
#[derive(Debug, Default)]
pub(super) struct Transactions {
    /// Whether [`prepare`] has succeeded.
    is_prepared: bool,
    rest: Option<Rest>,
    /// Why there is no `rest` although the ids are many.
    note: Option<String>,
    ongoing: Ongoing,
    looked_at: Mono,
}

/// Imports the idle ids, once for each order. Returns whether it has imported any, which takes a while.
pub(super) async fn prepare(
    mirror: &MirrorCoordinator,
    order: &Order,
    is_dry_run: bool,
) -> Attempt<bool> {
    if mirror.transactions.borrow().is_prepared || order.fenced_ms.is_some() {
        return Ok(false);
    }
    let import = import(mirror);
    let list = async || Ok(Box::pin(import.prepare(is_dry_run)).await?);
    let listing = mirror.with_retries(promotion::MAX_LAG, list).await;
    let listing = listing.map_err(|why| Refused(why.to_string()))?;
    mirror.transactions.borrow_mut().note = listing.note();
    if is_dry_run {
        return Ok(false);
    }
    // The next step gives the mirror a new version, so none of these copies can come behind the last one.
    let is_current =
        || (mirror.stored().document.state.order()).is_some_and(|it| orders::is_at(it, order));
    let progress = |line| drop(mirror.waits_for.replace(line));
    let rest = import.ahead(listing, || is_current().then(|| warrant(mirror)), progress);
    let rest = Box::pin(rest)
        .await
        .map_err(|failure| match failure.is_final() {
            true => Refused(failure.to_string()),
            false => Call(failure),
        })?;
    mirror.waits_for.take();
    let mut known = mirror.transactions.borrow_mut();
    (known.is_prepared, known.rest) = (true, rest);
    Ok(known.rest.is_some())
}

/// Lines for the report, before the fence.
pub(super) fn notes(mirror: &MirrorCoordinator, is_dry_run: bool) -> Vec<String> {
    let known = mirror.transactions.borrow();
    let open = Some(known.ongoing.ids()).filter(|it| is_dry_run && !it.is_empty());
    let open = open.map(|ids| {
        format!(
            "it would wait until the transactions of {} end or time out",
            listed(&ids)
        )
    });
    open.into_iter().chain(known.note.clone()).collect()
}

/// Looks at the transactions that are open in these topics at the source, and adds those that were aborted to the report.
pub(super) async fn watch(
    mirror: &MirrorCoordinator,
    order: &Order,
    topics: &BTreeSet<String>,
) -> Attempt {
    mirror.transactions.borrow_mut().looked_at = mirror.handle.now().mono;
    let mut ongoing = mirror.transactions.borrow().ongoing.clone();
    let aborted = Box::pin(ongoing.look(&mirror.source, topics)).await?;
    // The log has all of them, and the report the first ones.
    aborted
        .iter()
        .for_each(|it| mirror.handle.warn(format!("mirror {}: {it}", mirror.name)));
    let report = |_: &mut State, order: &mut Order| {
        let new = aborted.iter().filter(|it| !order.lines.contains(it));
        let new: Vec<_> = new.take(MAX_LINES).cloned().collect();
        order.lines.splice(..0, super::few(new));
        order.lines.truncate(2 * MAX_LINES);
        Ok(Vec::new())
    };
    if !aborted.is_empty() {
        mirror.advance(order, report).await?;
    }
    mirror.transactions.borrow_mut().ongoing = ongoing;
    Ok(())
}

/// Watches while a step behind the fence is held up, and adds the open transactions to the reason.
pub(super) async fn explain(
    mirror: &MirrorCoordinator,
    order: &Order,
    obstacle: Obstacle,
) -> Obstacle {
    if mirror.transactions.borrow().looked_at + WATCH_PERIOD <= mirror.handle.now().mono {
        drop(watch(mirror, order, &order.topics).await);
    }
    match (obstacle, mirror.transactions.borrow().ongoing.ids()) {
        (Unmet(why), ids) if !ids.is_empty() => {
            Unmet(format!("{why}. Open transactions: {}", listed(&ids)))
        }
        (obstacle, _) => obstacle,
    }
}

/// Imports the ids that are not here yet. The topics must be sealed.
pub(super) async fn finish(
    mirror: &MirrorCoordinator,
    order: &Order,
    topics: &BTreeSet<String>,
) -> Attempt {
    let rest = mirror.transactions.borrow().rest.clone();
    Box::pin(import(mirror).finish(rest, warrant(mirror), topics)).await?;
    if !mirror.transactions.borrow().ongoing.ids().is_empty() {
        watch(mirror, order, topics).await?;
    }
    Ok(())
}

fn import(mirror: &MirrorCoordinator) -> Import<'_> {
    Import {
        source: &mirror.source,
        here: &mirror.here,
        mirror: &mirror.name,
    }
}

fn warrant(mirror: &MirrorCoordinator) -> Warrant {
    let stored = mirror.stored();
    Warrant {
        version: stored.version,
        replaces: stored.document.replaces_groups,
    }
}

/// Each look makes the source go through all its ids.
const WATCH_PERIOD: Duration = Duration::from_secs(1);
