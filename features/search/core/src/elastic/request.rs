//! The options of `_search`, from its body and its parameters alike.

use std::time::Duration;

use chronik_model::calendar::unit_ms;
use serde_json::{Value, json};

use super::clauses;
use super::object::{Object, scalar};
use super::page::{MAX_HITS, Paging, USUAL_COUNT};
use crate::cursor::{Cursor, Order};
use crate::hint::Hints;
use crate::query::{Query, QueryError};

/// What `_search` is asked.
#[derive(Debug)]
pub(super) struct Search {
    pub(super) query: Query,
    pub(super) hints: Hints,
    pub(super) order: Order,
    pub(super) size: usize,
    pub(super) has_source: bool,
    pub(super) is_scroll: bool,
    pub(super) paging: Paging,
}

impl Search {
    /// Takes the keys that it knows. `now_ms` is what `now` stands for.
    pub(super) fn parse(options: &mut Object, now_ms: i64) -> Result<Self, QueryError> {
        let size = options.number("size")?.unwrap_or(Cursor::DEFAULT_SIZE);
        let skip = options.number("from")?.unwrap_or(0);
        if size.saturating_add(skip) > MAX_HITS {
            let reason = format!("from + size is above {MAX_HITS}: use scroll for more hits");
            return Err(QueryError(reason));
        }
        let is_scroll = options.take("scroll").is_some();
        if is_scroll && size == 0 {
            return Err(QueryError::about("size", "of a scroll is 1 or more"));
        }
        let counts_to = match options.text("track_total_hits")?.as_deref() {
            None if size > 0 => USUAL_COUNT,
            Some("false") if size > 0 => 0,
            None | Some("false" | "true" | "") => u64::MAX,
            Some(other) => other.parse().map_err(|_no_number| {
                QueryError::about("track_total_hits", "takes true, false or a number")
            })?,
        };
        let limit = options.text("timeout")?.map(|it| duration(&it));
        let (query, hints) = query(options, now_ms)?;
        Ok(Self {
            query,
            hints,
            order: order(options.list("sort"))?,
            size,
            has_source: options.flag("_source")?.unwrap_or(true),
            is_scroll,
            paging: Paging {
                skip,
                counts_to,
                limit: limit.transpose()?.unwrap_or(Paging::PLAIN.limit),
                is_exact: false,
            },
        })
    }
}

/// The query of the parameter `q`, or else that of the body. Without both, every record matches.
pub(super) fn query(options: &mut Object, now_ms: i64) -> Result<(Query, Hints), QueryError> {
    let of_body = options.take("query");
    let of_url = options.take("q").map(|text| {
        let (field, operator) = (options.take("df"), options.take("default_operator"));
        json!({ "query_string": { "query": text, "default_field": field, "default_operator": operator } })
    });
    let everything = || json!({ "match_all": {} });
    clauses::parse(of_url.or(of_body).unwrap_or_else(everything), now_ms)
}

/// The first key decides. Later ones may only break ties, which the offsets do already.
fn order(keys: Vec<Value>) -> Result<Order, QueryError> {
    let mut orders = Vec::new();
    for key in keys {
        if let Value::String(list) = key {
            let each = list
                .split(',')
                .map(|it| it.split_once(':').unwrap_or((it, "")));
            orders.extend(each.map(|(field, direction)| order_by(field, direction)));
            continue;
        }
        let (field, how) = Object::new("sort", key)?.only()?;
        let direction = scalar(&how).or_else(|_object| {
            let mut how = Object::new("sort", how)?;
            how.skip(&["unmapped_type"]);
            let direction = how.text("order")?;
            how.end().map(|()| direction.unwrap_or_default())
        })?;
        orders.push(order_by(&field, &direction));
    }
    let orders = orders.into_iter().collect::<Result<Vec<_>, _>>()?;
    Ok(orders.first().copied().unwrap_or(Order::NewestFirst))
}

fn order_by(field: &str, direction: &str) -> Result<Order, QueryError> {
    match (field, direction) {
        ("@timestamp", "desc") => Ok(Order::NewestFirst),
        ("@timestamp", "asc" | "") => Ok(Order::OldestFirst),
        ("_doc", "asc" | "") => Ok(Order::AsStored),
        _ => Err(QueryError::about(
            format!("{field} {direction}").trim_end(),
            "is no order of a log: sort by @timestamp, asc or desc, or by _doc",
        )),
    }
}

fn duration(text: &str) -> Result<Duration, QueryError> {
    let parsed = || {
        let (count, unit) = text.split_at(text.find(|it: char| !it.is_ascii_digit())?);
        let ms = count.parse::<u64>().ok()?;
        Some(ms.saturating_mul(unit_ms(unit)?.unsigned_abs()))
    };
    let wrong = || QueryError::about(text, "is no timeout: write 500ms, 10s or 1m");
    parsed().map(Duration::from_millis).ok_or_else(wrong)
}
