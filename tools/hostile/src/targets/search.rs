//! Searches in a topic of a few records. One part of each is hostile, and the answer must be JSON all the same.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use chronik_model::batch::{BatchBuilder, BatchSpec, BatchView};
use chronik_model::rng::Rng;
use chronik_model::{LeaderEpoch, Offset, PartitionIndex, TopicId, TopicName, TopicPartition};
use chronik_schema::json::{Json, RawJson};
use chronik_search::elastic::{Answer, Host, Request, answer};
use chronik_search::index::{
    Builder, Candidates, Damaged, Files, Limits, PAGE_BYTES, Page, Pages, Question, Shelf, Slice,
    merge,
};
use chronik_search::{
    Decoding, Extent, Failure as Unreadable, Health, Known, Logs, Naming, Part, Read, SchemaId,
    Schemas, Topic,
};

use crate::chance::{one_in, pick};
use crate::mutate::mutate;
use crate::target::{Failure, Handled, Target, handled};

const PARTITION: TopicPartition = TopicPartition {
    topic_id: TopicId([7; 16]),
    partition: PartitionIndex(0),
};
/// The offset behind the last record.
const END: Offset = Offset(3);
const VALUES: [&str; 3] = [
    r#"{"id":4711,"status":"Timed out","at":"2026-12-24T10:00:00Z"}"#,
    r#"{"lines": [{"total": -1.50e2}, null], "status": "failed Zo\u00eb"}"#,
    "failed twice",
];
const QUERIES: [&str; 4] = [
    r#"failed OR (id:4711 AND "timed out") -status:retry*"#,
    r#"lines.total:[-200 TO 1e3} OR at:>=2026-12-24T10:00+01:00 OR status.keyword:"a\"b""#,
    "@timestamp:<now-2h _offset:<500 _partition:0 NOT _headers.trace:ab*",
    "_key:key _value:(twice OR fail*) id:*",
];
/// A URL, and the body in the lines after it.
const REQUESTS: [&str; 5] = [
    r#"t/_search?filter_path=hits.**._id,-took&timeout=1s
    {"from":1,"sort":[{"@timestamp":{"order":"asc"}}],"query":{"bool":{"minimum_should_match":1,
    "should":[{"match":{"status":{"query":"timed out","operator":"and"}}},{"terms":{"id":[1,4711]}}],"must_not":{"ids":{"values":["0:2"]}}}}}"#,
    r#"t*,-u/_count
    {"query":{"range":{"at":{"gte":"2026-12","lt":"now-1d/d"}}}}"#,
    "_msearch\n{\"index\":\"t\"}\n{\"query\":{\"prefix\":{\"status\":\"f\"}}}",
    "t/_search?q=failed&df=status&scroll=1m&size=1&sort=_doc",
    "t/_doc/0:1",
];
/// What a node reserves for a search.
const SEARCH_BYTES: u64 = 8 << 20;
/// A request is held as a tree, in which an object of five bytes takes a node of a map.
const TREE_FACTOR: u64 = 160;

/// What an input is.
#[derive(Debug, Clone, Copy)]
pub(super) enum Search {
    /// A query string.
    Query,
    /// As one of [`REQUESTS`].
    Request,
    /// The JSON in the token of a scroll.
    Token,
    /// The value of a record.
    Value,
    /// The file of the index.
    Index,
}

/// The topic `t`, with a batch for each record.
struct Log<'a> {
    batches: Vec<Vec<u8>>,
    index: Option<(Shelf, File<'a>)>,
}

#[derive(Clone, Copy)]
struct File<'a>(&'a [u8]);

struct StoppedClock;

impl Search {
    pub(super) const ALL: [Self; 5] = [
        Self::Query,
        Self::Request,
        Self::Token,
        Self::Value,
        Self::Index,
    ];
}

impl Target for Search {
    fn name(&self) -> &'static str {
        match self {
            Self::Query => "search-queries",
            Self::Request => "search-requests",
            Self::Token => "search-tokens",
            Self::Value => "search-values",
            Self::Index => "search-index",
        }
    }

    fn generate(&mut self, rng: &mut Rng) -> Vec<u8> {
        let log = || Log::of(VALUES.map(str::as_bytes));
        let valid = match self {
            Self::Query => pick(rng, &QUERIES).as_bytes().to_vec(),
            Self::Request => pick(rng, &REQUESTS).as_bytes().to_vec(),
            Self::Token => log()
                .token(pick::<&str>(rng, &QUERIES))
                .expect("a scroll has a token"),
            Self::Value => pick(rng, &VALUES).as_bytes().to_vec(),
            Self::Index => log().index_file(),
        };
        let mut input = valid.clone();
        if !one_in(rng, 4) {
            mutate(rng, &mut input, &valid);
        }
        self.seal(&mut input);
        input
    }

    fn seal(&self, input: &mut [u8]) {
        let Self::Index = self else { return };
        for (number, page) in (0_u64..).zip(input.as_chunks_mut::<PAGE_BYTES>().0) {
            let (payload, checksum) = page.split_at_mut(PAGE_BYTES - 4);
            // The partition and the first offset are 0.
            let covered: [&[u8]; 5] = [
                &PARTITION.topic_id.0,
                &[0; 12],
                &END.0.to_le_bytes(),
                &number.to_le_bytes(),
                payload,
            ];
            checksum.copy_from_slice(&crc32c::crc32c(&covered.concat()).to_le_bytes());
        }
    }

    fn run(&mut self, input: &[u8]) -> Result<Handled, Failure> {
        let (text, mut log) = (
            String::from_utf8_lossy(input),
            Log::of(VALUES.map(str::as_bytes)),
        );
        handled(|| match self {
            Self::Query => is_success(&log.search(&text)),
            Self::Request => {
                let (url, body) = text.split_once('\n').unwrap_or((&text, ""));
                let (path, query) = url.split_once('?').unwrap_or((url, ""));
                is_success(&log.get(
                    path,
                    query.split('&').filter_map(|it| it.split_once('=')),
                    body,
                ))
            }
            Self::Token => is_success(&log.get(
                "_search/scroll",
                [("scroll_id", &*URL_SAFE_NO_PAD.encode(input))],
                "",
            )),
            Self::Value => {
                is_success(
                    &Log::of([b"", b"", input]).search(&format!("{} OR _key:key", QUERIES[1])),
                )?;
                Ok(RawJson::parse(input).is_ok())
            }
            Self::Index => {
                let (name, file) = (format!("{:020}-{:020}.csx", 0, END.0), File(input));
                let Ok(slice) = Slice::load(PARTITION, &name, input.len() as u64, file) else {
                    return Ok(false);
                };
                let merged = merge(std::slice::from_ref(&slice), |_| Ok(file), &mut |_| Ok(()));
                log.index = Some((Shelf::of(vec![slice]), file));
                Ok(is_success(&log.search("twice OR (failed AND _key:key)"))? && merged.is_ok())
            }
        })
    }

    fn allowance(&self, length: usize) -> u64 {
        SEARCH_BYTES + TREE_FACTOR * length as u64
    }
}

impl Log<'_> {
    fn of(values: [&[u8]; 3]) -> Self {
        let batch = |(offset, value)| {
            let mut batch = BatchBuilder::new(BatchSpec {
                base_offset: Offset(offset),
                ..BatchSpec::default()
            });
            batch
                .append(offset, Some(b"key"), Some(value), &[])
                .expect("a record fits");
            batch.finish().expect("it has a record")
        };
        Self {
            batches: (0..).zip(values).map(batch).collect(),
            index: None,
        }
    }

    fn get<'p>(
        &mut self,
        path: &str,
        parameters: impl IntoIterator<Item = (&'p str, &'p str)>,
        body: &str,
    ) -> Answer {
        let request = Request {
            method: "GET".to_owned(),
            path: path.split('/').map(str::to_owned).collect(),
            parameters: parameters
                .into_iter()
                .map(|it| (it.0.to_owned(), it.1.to_owned()))
                .collect(),
            body: body.to_owned().into(),
        };
        answer(&request, self, &mut StoppedClock)
    }

    fn search(&mut self, query: &str) -> Answer {
        self.get(
            "t/_search",
            [("q", query), ("scroll", "1m"), ("size", "1")],
            "",
        )
    }

    fn token(&mut self, query: &str) -> Option<Vec<u8>> {
        let page = Json::parse(&self.search(query).body).ok()?;
        URL_SAFE_NO_PAD
            .decode(page.get("_scroll_id")?.as_str()?)
            .ok()
    }

    fn index_file(mut self) -> Vec<u8> {
        let mut builder = Builder::new(Limits {
            block_bytes: 1,
            slice_bytes: 1 << 20,
            entries: 1 << 10,
            unpacked_bytes: 1 << 10,
        });
        let (mut decoding, mut file) = (Decoding::new(topic_name()), Vec::new());
        builder.begin(Offset::ZERO..END);
        for batch in std::mem::take(&mut self.batches) {
            let batch = BatchView::parse(&batch).expect("it is a batch");
            assert_eq!(builder.add(&batch, &mut decoding, &mut self), Ok(true));
        }
        let written = builder.finish(PARTITION, LeaderEpoch(0), &mut |page| {
            file.extend_from_slice(page);
            Ok(())
        });
        written.expect("all pages are taken");
        file
    }
}

impl Logs for Log<'_> {
    fn topics(&mut self) -> Result<Vec<Topic>, String> {
        Ok(vec![Topic {
            name: topic_name(),
            id: PARTITION.topic_id,
            partitions: 1,
            is_internal: false,
        }])
    }

    fn health(&mut self, _: &[Topic]) -> Result<Health, String> {
        Ok(Health::default())
    }

    fn extents(
        &mut self,
        partitions: &[(TopicName, PartitionIndex)],
        _: Option<i64>,
    ) -> Vec<Result<Extent, Unreadable>> {
        vec![
            Ok(Extent {
                log: Offset::ZERO..END,
                since: Offset::ZERO,
                written: END
            });
            partitions.len()
        ]
    }

    fn read(
        &mut self,
        _: &TopicName,
        _: PartitionIndex,
        from: Offset,
        _: usize,
    ) -> Result<Read, Unreadable> {
        let rest = usize::try_from(from.0)
            .ok()
            .and_then(|it| self.batches.get(it..));
        Ok(rest.map_or(Read::StartsAt(Offset::ZERO), |it| {
            Read::Batches(it.concat().into(), Vec::new())
        }))
    }

    fn candidates(&mut self, _: &TopicName, question: &Question) -> Option<Candidates> {
        self.index
            .as_mut()
            .map(|(shelf, file)| question.answer(shelf, file))
    }
}

impl Schemas for Log<'_> {
    fn decodes(&mut self, _: &TopicName, _: Part, _: Naming) -> Result<bool, String> {
        Ok(true)
    }

    fn schema(
        &mut self,
        _: &TopicName,
        _: Part,
        _: SchemaId,
    ) -> Result<Result<Known, String>, String> {
        Ok(Err("the registry is empty".to_owned()))
    }
}

impl Files for File<'_> {
    type File = Self;

    fn open(&mut self, _: &Slice) -> Result<Self, Damaged> {
        Ok(*self)
    }

    fn damaged(&mut self, _: &Slice) {}
}

impl Pages for File<'_> {
    fn read(&mut self, number: u64, page: &mut Page) -> Result<(), Damaged> {
        let found = usize::try_from(number)
            .ok()
            .and_then(|it| self.0.as_chunks().0.get(it));
        found.map(|it| *page = *it).ok_or(Damaged)
    }
}

impl Host for StoppedClock {
    fn now_ms(&self) -> i64 {
        1_798_106_400_000
    }

    fn elapsed(&self) -> Duration {
        Duration::ZERO
    }

    fn pace(&mut self) -> bool {
        true
    }
}

fn topic_name() -> TopicName {
    TopicName::new("t").expect("it is a name")
}

fn is_success(answer: &Answer) -> Result<bool, Failure> {
    match RawJson::parse(answer.body.as_bytes()) {
        Err(why) if answer.content_type == "application/json" => {
            Err(format!("the answer is no JSON: {why}"))
        }
        _ => Ok(answer.status == 200),
    }
}
