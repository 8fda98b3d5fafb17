//! Transactional ids, as their coordinators know them.

use chronik_admin::transactions::{self, Transaction};
use chronik_admin::words::Word;
use chronik_client::shape::Described;
use chronik_client::shape::Shape::{Flag, List, Text};
use chronik_client::{OrRefused, Target, calls};
use chronik_http::{Need, Problem};
use serde_json::{Value, json};

use crate::call::{COMMAND, Call, Command, PAGE, PAGING, merged};
use crate::routes::Route;

/// The states in which a transaction holds `read_committed` consumers up.
const OPEN: &[Word] = &["Ongoing", "PrepareCommit", "PrepareAbort"];

pub(crate) const LIST: Route = Route {
    id: "list_transactions",
    method: "GET",
    path: "/v1/transactions",
    about: "The transactional ids that the caller may describe, by name.",
    need: Need::Look,
    query: &[
        PAGING,
        fields! {
            may "q": Text, "Only ids that contain this, in any case.";
            may "open": Flag, "Only those with a transaction that has not ended.";
        },
    ],
    body: &[],
    answer: &[
        PAGE,
        COMMAND,
        fields! {
            has "items": List(&Transaction::SHAPE), "Each with its newest transaction.";
        },
    ],
    handler: Some(list),
};

/// A cluster may have a million ids, so only those of the page are described. The node asks all coordinators.
fn list(call: &mut Call<'_>) -> Result<Value, Problem> {
    let states = if call.input.flag("open") { OPEN } else { &[] };
    let listed = (call.client).call(Target::Any, &calls::list_transactions(&[], states))?;
    let mut ids = listed.or_refused("list the transactions")?;
    let part = call.input.text("q").to_lowercase();
    ids.retain(|it| it.to_lowercase().contains(&part));
    ids.sort();
    let (ids, page) = call.input.page(ids);
    let mut items = transactions::describe_at(&mut call.client, Target::Any, &ids)?;
    items.sort_by(|a, b| a.transactional_id.cmp(&b.transactional_id));
    let command =
        Command::new("transaction list").option("state", states.iter().map(ToString::to_string));
    Ok(merged([json!({ "items": items }), page, command.fields()]))
}
