//! Cancels jobs of a share group, or has them run now. Confluent's REST Proxy has no such routes.

use chronik_admin::groups::{JobAction, JobChange, Jobs};
use chronik_client::ClientError;
use chronik_http::Response;
use chronik_model::{ErrorCode, PartitionIndex};
use chronik_registry_client::Part;
use serde_json::json;

use crate::Call;
use crate::format::{Format, JSON};
use crate::json_key::respelled;
use crate::raw::{Field, Fields, word};
use crate::refusal::{Done, KAFKA, NOT_FOUND, REFUSED, Refusal, WRONG_STATE};
use crate::route::topic_name;

pub(crate) fn change(
    call: &mut Call<'_>,
    (group, action): (&str, JobAction),
    body: Fields<'_>,
) -> Done<Response> {
    let [topic, key, partition, offsets, dry_run] =
        body.exactly(["topic", "key", "partition", "offsets", "dry_run"])?;
    let span = offsets
        .value
        .map(|it| Jobs::parse_offsets(&word(it)))
        .transpose();
    let span = span.map_err(|_wrong| offsets.must_be("an offset, or a text such as \"3-5\""))?;
    let change = JobChange {
        group: group.to_owned(),
        topic: topic_name(&topic.required_text()?)?,
        jobs: Jobs::of(key_bytes(key)?, partition.int()?.map(PartitionIndex), span)?,
        action,
        execute: !dry_run.flag()?,
    };
    let rows = change.run(call.client).map_err(refused)?;
    let text = json!({ "records": rows }).to_string();
    call.unsent.grow(text.len())?;
    Ok(Response::new(200, JSON, text.into_bytes()))
}

/// A key is a text, or has a type and data as in a write of v3.
fn key_bytes(key: Field<'_>) -> Done<Option<Vec<u8>>> {
    let Some(value) = key.value else {
        return Ok(None);
    };
    if let Some(text) = value.string() {
        return Ok(Some(text.into_bytes()));
    }
    let fields =
        Fields::of(value).map_err(|_other| key.must_be("a string, or have type and data"))?;
    let [kind, data] = fields.exactly(["type", "data"])?;
    let format = Format::from_name(&kind.required_text()?);
    let format = format.filter(|it| !matches!(it, Format::Schema(_)));
    let format = format.ok_or_else(|| kind.must_be("STRING, JSON or BINARY"))?;
    let value = data.value.ok_or_else(|| data.must_be("given"))?;
    respelled(Part::Key, format, value, |it| format.bytes(it)).map(Some)
}

/// Clients would repeat a request after a status of 500.
fn refused(error: ClientError) -> Refusal {
    let (cause, refusal) = (error.code(), Refusal::from(error));
    let code = match refusal.code {
        _ if cause == Some(ErrorCode::InvalidRecordState) => WRONG_STATE,
        _ if cause == Some(ErrorCode::GroupIdNotFound) => NOT_FOUND,
        KAFKA => REFUSED,
        code => code,
    };
    Refusal { code, ..refusal }
}
