//! The query of a request, in Elasticsearch's JSON. A clause or an option that is not served is refused by its name.

use std::ops::Bound;

use serde_json::Value;

use super::object::{Object, scalar};
use crate::clause::{Scope, Target, id};
use crate::hint::Hints;
use crate::query::{MAX_CLAUSES, MAX_DEPTH, Query, QueryError};
use crate::syntax::{Operator, Syntax};

const SERVED: &str = "bool, exists, ids, match, match_all, match_phrase, prefix, query_string, range, term and terms";
/// Formats of times that are understood without being named.
const TIME_FORMATS: [&str; 3] = [
    "epoch_millis",
    "date_optional_time",
    "strict_date_optional_time",
];

/// Reads a query. `now_ms` is what `now` stands for.
pub(super) fn parse(query: Value, now_ms: i64) -> Result<(Query, Hints), QueryError> {
    let scope = &Scope::new(now_ms);
    let query = Clauses { scope, depth: 0 }.clause(query)?;
    Ok((query, scope.hints().take()))
}

#[derive(Clone, Copy)]
struct Clauses<'a> {
    scope: &'a Scope,
    depth: usize,
}

impl<'a> Clauses<'a> {
    fn clause(self, query: Value) -> Result<Query, QueryError> {
        let (name, body) = Object::new("query", query)?.only()?;
        let mut body = Object::new(&name, body)?;
        body.skip(&SCORING);
        let query = match name.as_str() {
            "bool" => self.boolean(&mut body),
            "exists" => self.target(&body.needed_text("field")?)?.exists(),
            "ids" => any_of(body.list("values"), id),
            "match_all" => Ok(Query::All(Vec::new())),
            "query_string" => self.query_string(&mut body),
            "terms" => {
                let (field, values) = body.only()?;
                let (target, values) = (self.target(&field)?, values.as_array().cloned());
                let values = values.ok_or_else(|| QueryError::about(&name, "takes a list"))?;
                any_of(values, |text| target.term(text))
            }
            "match" | "match_phrase" | "prefix" | "range" | "term" => {
                let (field, wanted) = body.only()?;
                self.of_field(&name, &self.target(&field)?, wanted)
            }
            _ => Err(QueryError::about(
                &name,
                &format!("is not served. The clauses are {SERVED}"),
            )),
        }?;
        body.end()?;
        Ok(query)
    }

    fn of_field(self, name: &str, target: &Target<'_>, wanted: Value) -> Result<Query, QueryError> {
        let key = match name {
            "match" | "match_phrase" => "query",
            _ => "value",
        };
        let mut options = match wanted {
            Value::Object(_) => Object::new(name, wanted)?,
            Value::Null
            | Value::Bool(_)
            | Value::Number(_)
            | Value::String(_)
            | Value::Array(_) => Object::new(name, serde_json::json!({ key: wanted }))?,
        };
        options.skip(&SCORING);
        let query = match name {
            "match" => target.words(
                &options.needed_text(key)?,
                operator(&mut options, "operator")?,
            ),
            "match_phrase" => target.phrase(&options.needed_text(key)?),
            "prefix" => target.prefix(&options.needed_text(key)?),
            "term" => target.term(&options.needed_text(key)?),
            _ => range(target, &mut options),
        }?;
        options.end()?;
        Ok(query)
    }

    fn boolean(self, body: &mut Object) -> Result<Query, QueryError> {
        let depth = self.depth + 1;
        if depth > MAX_DEPTH {
            return Err(QueryError::too_deep());
        }
        let mut parts = |name| {
            let each = body.list(name).into_iter();
            each.map(|it| Self { depth, ..self }.clause(it))
                .collect::<Result<Vec<_>, _>>()
        };
        let mut all = parts("filter")?;
        all.append(&mut parts("must")?);
        let (should, must_not) = (parts("should")?, parts("must_not")?);
        let least = usize::from(all.is_empty() && !should.is_empty());
        let least = least.max(body.number("minimum_should_match")?.unwrap_or(0));
        if least > 0 {
            all.push(Query::AtLeast(least, should));
        }
        all.extend(must_not.into_iter().map(Query::negated));
        Ok(Query::all(all))
    }

    fn query_string(self, body: &mut Object) -> Result<Query, QueryError> {
        body.skip(&["analyze_wildcard"]);
        let named = [body.list("fields"), body.list("default_field")].concat();
        let named = named.iter().map(scalar).collect::<Result<Vec<_>, _>>()?;
        // `title^2` weighs a field, and there is no score.
        let mut fields: Vec<_> = named.iter().filter_map(|it| it.split('^').next()).collect();
        if fields.is_empty() {
            fields.push("*");
        }
        let syntax = Syntax {
            operator: operator(body, "default_operator")?,
            fields: &fields,
            now_ms: self.scope.now_ms(),
        };
        syntax.parse_in(&body.needed_text("query")?, self.scope)
    }

    fn target(self, field: &str) -> Result<Target<'a>, QueryError> {
        Target::new(field, self.scope)
    }
}

fn range(target: &Target<'_>, options: &mut Object) -> Result<Query, QueryError> {
    let format = options.text("format")?;
    let mut formats = format.iter().flat_map(|it| it.split("||"));
    if let Some(other) = formats.find(|it| !TIME_FORMATS.contains(it)) {
        let what = "is not served: write times as ISO 8601 or as milliseconds since 1970";
        return Err(QueryError::about(other, what));
    }
    let mut limit = |with: &str, without: &str| match (options.text(with)?, options.text(without)?)
    {
        (Some(_), Some(_)) => Err(QueryError(format!("[range] has both {with} and {without}"))),
        (Some(text), None) => Ok(Bound::Included(text)),
        (None, Some(text)) => Ok(Bound::Excluded(text)),
        (None, None) => Ok(Bound::Unbounded),
    };
    let (lower, upper) = (limit("gte", "gt")?, limit("lte", "lt")?);
    target.range(
        lower.as_ref().map(String::as_str),
        upper.as_ref().map(String::as_str),
    )
}

fn any_of(
    values: Vec<Value>,
    make: impl Fn(&str) -> Result<Query, QueryError>,
) -> Result<Query, QueryError> {
    if values.len() > MAX_CLAUSES {
        return Err(QueryError::too_many_clauses());
    }
    let parts = values.iter().map(|it| make(&scalar(it)?));
    Ok(Query::any(parts.collect::<Result<_, _>>()?))
}

fn operator(options: &mut Object, name: &str) -> Result<Operator, QueryError> {
    match options.text(name)?.map(|it| it.to_lowercase()).as_deref() {
        None | Some("or") => Ok(Operator::Or),
        Some("and") => Ok(Operator::And),
        Some(other) => Err(QueryError::about(other, "is no operator: write and, or or")),
    }
}

/// Options that change only the score or the report of a hit.
const SCORING: [&str; 2] = ["boost", "_name"];
