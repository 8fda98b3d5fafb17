//! A registry on a log in memory.

mod api;
mod foreign;
mod histories;
mod limits;
mod outside;
mod requests;
mod rights;
mod spellings;
mod tags;

use std::ops::RangeFrom;

use bytes::Bytes;
use chronik_model::batch::{BatchBuilder, BatchSpec, batches, records};
use chronik_model::compression::{DecompressLimits, Decompressor};
use chronik_model::rights::Operation::{self, Describe};
use chronik_model::{LeaderEpoch, Offset, TopicId};
use chronik_protocol::own::registry::{Call, CallAnswer, End};
use serde_json::{Value, json};

use crate::{
    Appended, Decision, Image, Log, Occasion, Read, Record, Replica, Request, Rights, Write, decide,
};

const NOW_MS: i64 = 1_700;

/// A topic whose records are all committed.
#[derive(Debug, Clone, Default)]
struct Memory {
    exists: bool,
    epoch: i32,
    /// The offset of the next record.
    end: i64,
    batches: Vec<Vec<(i64, Record)>>,
    obstacle: Option<String>,
    /// The next append gets no answer. With `true` it is committed all the same.
    failure: Option<bool>,
    /// The next question for the end is answered with this earlier one.
    told_before: Option<i64>,
}

impl Memory {
    fn push(&mut self, records: Vec<Record>) {
        let offsets: RangeFrom<i64> = self.end..;
        self.end += i64::try_from(records.len()).unwrap();
        self.batches.push(offsets.zip(records).collect());
        self.exists = true;
    }

    /// Cleans the records before `offset`. Tombstones before `horizon` go, too.
    fn compact(&mut self, offset: i64, horizon: i64) {
        let cleaned: Vec<_> = self
            .batches
            .concat()
            .into_iter()
            .filter(|it| it.0 < offset)
            .collect();
        let is_replaced =
            |at: i64, key: &Bytes| cleaned.iter().any(|it| it.0 > at && it.1.key == key);
        for batch in &mut self.batches {
            batch.retain(|(at, it)| {
                !is_replaced(*at, &it.key) && (it.value.is_some() || *at >= horizon.min(offset))
            });
        }
        self.batches.retain(|it| !it.is_empty());
    }

    fn load(&mut self) -> Image {
        let loaded = Replica::default().caught_up(self, true, &mut |_, _| {});
        loaded.unwrap().image
    }
}

impl Log for Memory {
    fn end(&mut self) -> Result<Option<End>, String> {
        Ok(self.exists.then_some(End {
            topic_id: TopicId([1; 16]),
            leader_epoch: LeaderEpoch(self.epoch),
            offset: Offset(self.told_before.take().unwrap_or(self.end)),
        }))
    }

    /// One batch. The log keeps its last, if need be without records.
    fn read(&mut self, from: Offset) -> Result<Read, String> {
        let found = self
            .batches
            .iter()
            .find(|it| it.iter().any(|it| it.0 >= from.0));
        let mut builder = BatchBuilder::new(BatchSpec {
            base_offset: found.map_or(from, |it| Offset(it[0].0)),
            ..BatchSpec::default()
        });
        for (offset, Record { key, value }) in found.into_iter().flatten() {
            builder
                .append_at(Offset(*offset), NOW_MS, Some(key), value.as_deref(), [])
                .unwrap();
        }
        if found.is_none() {
            builder.extend_to(Offset(self.end - 1)).unwrap();
        }
        Ok(Read::Batches(builder.finish().unwrap().into()))
    }

    fn obstacle(&mut self) -> Result<Option<String>, String> {
        Ok(self.obstacle.clone())
    }

    fn create(&mut self) -> Result<(), String> {
        self.exists = true;
        Ok(())
    }

    fn append(&mut self, at: End, batch: Bytes) -> Result<Appended, String> {
        let (failure, is_in_time) = (self.failure.take(), self.end()? == Some(at));
        if is_in_time && failure != Some(false) {
            let (batch, mut scratch) = (
                batches(&batch).next().unwrap().unwrap(),
                Decompressor::new(),
            );
            let all = records(&batch, &mut scratch, DecompressLimits::of_topic(0)).unwrap();
            let owned = all.map(Result::unwrap).map(|it| Record {
                key: Bytes::copy_from_slice(it.key.unwrap()),
                value: it.value.map(Bytes::copy_from_slice),
            });
            self.push(owned.collect());
        }
        match (failure, is_in_time) {
            (Some(_), _) => Err("the leader is gone".to_owned()),
            (None, true) => Ok(Appended::Yes),
            (None, false) => Ok(Appended::TooLate),
        }
    }
}

/// What a caller is allowed; `None` for everything. Each right on a topic implies Describe.
#[derive(Debug, Default)]
struct Acls(Option<Vec<(Operation, Option<&'static str>)>>);

impl Rights for Acls {
    fn has(&self, operation: Operation, topic: Option<&str>) -> bool {
        let allows =
            |it: &(Operation, Option<&str>)| it.1 == topic && [it.0, Describe].contains(&operation);
        self.0.as_ref().is_none_or(|all| all.iter().any(allows))
    }
}

#[derive(Debug, Default)]
struct Registry {
    log: Memory,
    replica: Replica,
    acls: Acls,
}

impl Registry {
    /// `line` is the method and the path.
    fn decision(&mut self, line: &str, body: &Value) -> Decision {
        let request = match request(line, body) {
            Ok(request) => request,
            Err(refusal) => return refusal.into(),
        };
        let mut write = Write::default();
        for _ in 0..5 {
            self.catch_up();
            let decide = |image: &Image| decided(image, &self.acls, &request);
            if let Ok(Some(decision)) = write.attempt(&mut self.log, &self.replica, NOW_MS, decide)
            {
                self.catch_up();
                return decision;
            }
        }
        panic!("{line} finds no end");
    }

    fn catch_up(&mut self) {
        self.replica = self
            .replica
            .caught_up(&mut self.log, true, &mut |_, _| {})
            .unwrap();
    }

    /// The body of a success, or the code of an error.
    fn send(&mut self, line: &str, body: &Value) -> Result<Value, i64> {
        told(&self.decision(line, body).answer)
    }

    fn ask(&mut self, line: &str) -> Result<Value, i64> {
        self.send(line, &Value::Null)
    }

    /// Id and version.
    fn register(&mut self, subject: &str, body: &Value) -> Result<(i64, i64), i64> {
        let answer = self.send(&format!("POST /subjects/{subject}/versions"), body)?;
        Ok((
            answer["id"].as_i64().unwrap(),
            answer["version"].as_i64().unwrap(),
        ))
    }

    /// Each line is a request, with a body behind a space, and behind `=>` the answer or the code of its error.
    #[track_caller]
    fn check(&mut self, transcript: &str) {
        for line in transcript
            .lines()
            .map(str::trim)
            .filter(|it| !it.is_empty())
        {
            let (request, expected) = line.split_once(" => ").unwrap();
            let (request, body) = request
                .find(" {")
                .map_or((request, "null"), |at| request.split_at(at));
            let expected = match expected.strip_prefix("error ") {
                Some(code) => Err(code.parse().unwrap()),
                None => Ok(serde_json::from_str(expected).unwrap()),
            };
            assert_eq!(
                self.send(request, &serde_json::from_str(body).unwrap()),
                expected,
                "{line}"
            );
        }
    }
}

fn told(answer: &CallAnswer) -> Result<Value, i64> {
    let text = || String::from_utf8_lossy(&answer.body).into();
    let body: Value = serde_json::from_slice(&answer.body).unwrap_or_else(|_| text());
    match answer.status {
        200 => Ok(body),
        _ => Err(body["error_code"].as_i64().unwrap()),
    }
}

fn request(line: &str, body: &Value) -> Result<Request, crate::Refusal> {
    let (method, path) = line.split_once(' ').unwrap();
    Request::parse(&Call {
        method: method.to_owned(),
        path: path.to_owned(),
        body: body.to_string().into(),
    })
}

fn decided(image: &Image, rights: &Acls, request: &Request) -> Decision {
    let occasion = Occasion {
        rights,
        cluster_id: "cluster",
        now_ms: NOW_MS,
        id_floor: 0,
    };
    decide(image, occasion, request)
}

/// A body with an Avro record that has so many optional fields. All of them are compatible.
fn order(fields: usize) -> Value {
    let fields =
        (0..fields).map(|it| json!({"name": format!("f{it}"), "type": "int", "default": 0}));
    avro(&json!({"type": "record", "name": "Order", "fields": fields.collect::<Vec<_>>()}))
}

fn avro(schema: &Value) -> Value {
    json!({"schema": schema.to_string()})
}

/// A body with a record that has an [`order`] from this version.
fn parcel(subject: &str, version: i32) -> Value {
    let fields = json!([{"name": "order", "type": "Order"}]);
    let schema = avro(&json!({"type": "record", "name": "Parcel", "fields": fields}));
    with(
        schema,
        &json!({"references": [{"name": "Order", "subject": subject, "version": version}]}),
    )
}

fn with(mut body: Value, more: &Value) -> Value {
    body.as_object_mut()
        .unwrap()
        .extend(more.as_object().unwrap().clone());
    body
}
