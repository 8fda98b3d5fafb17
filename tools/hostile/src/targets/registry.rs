//! The schema registry: records of its topic, calls of its API, and the answers of an outside registry.

use bytes::Bytes;
use chronik_model::rights::Operation;
use chronik_model::rng::Rng;
use chronik_model::{Mono, Offset};
use chronik_protocol::own::registry::{Call, CallAnswer};
use chronik_registry::{
    Cache, Decision, Image, Occasion, Relay, Request, Rights, Upstream, decide,
};

use super::schemas::{TREE_BYTES, TREE_FACTOR, with_other_words};
use crate::chance::{one_in, pick};
use crate::mutate::mutate;
use crate::target::{Failure, Handled, Target, handled};

/// It stands only in the schema of the subject `shut`, which the caller may not describe.
const SECRET: &str = "5ecre7";

/// Each is a key, and behind a space its value. The first five make the image that every input meets.
const RECORDS: [&str; 14] = [
    r#"{"keytype":"SCHEMA","subject":"part","version":1,"magic":1} {"subject":"part","version":1,"id":1,"schema":"{\"type\":\"enum\",\"name\":\"Part\",\"symbols\":[\"A\"]}"}"#,
    r#"{"keytype":"SCHEMA","subject":"a","version":1,"magic":1} {"subject":"a","version":1,"id":2,"schema":"[\"null\",\"Part\"]","references":[{"name":"Part","subject":"part","version":1}],"metadata":{"properties":{"k":"v"}}}"#,
    r#"{"keytype":"SCHEMA","subject":"a","version":2,"magic":1} {"subject":"a","version":2,"id":3,"schema":"\"int\"","deleted":true}"#,
    r#"{"keytype":"SCHEMA","subject":"shut","version":1,"magic":1} {"subject":"shut","version":1,"id":4,"schema":"{\"type\":\"fixed\",\"name\":\"Part\",\"size\":1,\"doc\":\"5ecre7\"}"}"#,
    r#"{"keytype":"MODE","subject":":.new:","magic":0} {"subject":":.new:","mode":"IMPORT"}"#,
    r#"{"keytype":"SCHEMA","subject":":.new:p","version":1,"magic":1,"seq":9,"node":0} {"subject":":.new:p","version":1,"id":2147483647,"md5":"0123456789abcdef0123456789abcdef","schemaType":"PROTOBUF","schema":"message M {}"}"#,
    r#"{"keytype":"SCHEMA","subject":"b","version":1,"magic":1} {"subject":"b","version":1,"id":3,"schema":"{\"type\":\"int\"}"}"#,
    r#"{"keytype":"SCHEMA","subject":"part","version":1,"magic":1} "#,
    r#"{"keytype":"CONFIG","subject":"a","magic":0} {"alias":"part","compatibilityLevel":"FULL_TRANSITIVE","compatibilityGroup":"k","defaultMetadata":{"tags":{"x":["y"]}}}"#,
    r#"{"keytype":"CONFIG","subject":null,"magic":0} {"compatibilityLevel":"NONE","normalize":true}"#,
    r#"{"keytype":"DELETE_SUBJECT","subject":"a","magic":0} {"subject":"a","version":2}"#,
    r#"{"keytype":"CLEAR_SUBJECT","subject":"a","magic":0} {"subject":"a"}"#,
    r#"{"keytype":"CONTEXT","tenant":"default","context":".new","magic":0} {"tenant":"default","context":".new"}"#,
    r#"{"keytype":"NOOP","magic":0,"chronik":"ids"} {"highest":{".":2147483647}}"#,
];

/// Each is a method, a path and a body.
const CALLS: [&str; 23] = [
    "GET /schemas/ids/2?subject=a&fetchMaxId=true&format=serialized ",
    "GET /schemas/ids/4/schema?subject=shut ",
    "GET /schemas/ids/1/versions?deleted=true&offset=0&limit=1 ",
    "GET /schemas/guids/01234567-89ab-cdef-0123-456789abcdef ",
    "GET /schemas?subjectPrefix=:*:&latestOnly=true&deleted=true ",
    "GET /contexts/.new/subjects?deletedOnly=true ",
    "GET /subjects/a/versions/latest?referenceFormat=qualified&alias=shut ",
    "GET /subjects/part/versions/1/referencedby ",
    "GET /subjects/a/metadata?key=k&value=v ",
    "GET /v1/chronik/survey ",
    r#"POST /subjects/a/versions?normalize=true {"schema":"[\"null\",\"Part\",\"long\"]","references":[{"name":"Part","subject":"part","version":-1}],"comment":"shut"}"#,
    r#"POST /subjects/a/versions {"version":3,"metadata":{"properties":{"k":"w"}},"ruleSet":{"domainRules":[{"name":"r","kind":"CONDITION","mode":"WRITE","type":"CEL","expr":"true"}]}}"#,
    r#"POST /subjects/:.new:p/versions {"id":7,"version":3,"schemaType":"PROTOBUF","schema":"syntax = \"proto3\"; message M { int32 n = 1; }"}"#,
    r#"POST /subjects/a?deleted=true {"schema":"\"int\""}"#,
    r#"POST /compatibility/subjects/a/versions/1?verbose=true {"schemaType":"JSON","schema":"{\"type\":\"object\"}"}"#,
    r#"PUT /config/a {"compatibility":"FULL","alias":"shut","normalize":null,"overrideMetadata":{"sensitive":["k"]}}"#,
    r#"PUT /mode/a?force=true {"mode":"IMPORT"}"#,
    "DELETE /subjects/a/versions/2?permanent=true ",
    "DELETE /subjects/a ",
    "DELETE /mode/:.new:?recursive=true ",
    "GET /subjects/a/versions/1?format=resolved&findTags=* ",
    r#"POST /subjects/a/versions/1/tags {"newVersion":3,"tagsToAdd":[],"rulesToRemove":["r"]}"#,
    r#"POST /subjects/p/versions?format=ignore_extensions {"schemaType":"PROTOBUF","schema":"message M {}","propagateSchemaTags":true,"schemaTagsToAdd":[{"schemaEntity":{"entityPath":"M","entityType":"sr_record"},"tags":["PII"]}]}"#,
];

/// What an outside registry says: for a schema, for a list, and when it refuses.
const ANSWERS: [&str; 4] = [
    r#"{"subject":"a","version":1,"id":2,"guid":"01234567-89ab-cdef-0123-456789abcdef","ts":1,"schema":"\"Part\"","references":[{"name":"Part","subject":"a","version":2}]}"#,
    r#"[{"subject":"a","version":1,"context":".","id":2},{"subject":":.new:p","version":2,"context":".new","id":2}]"#,
    r#"["a",":.new:p"]"#,
    r#"{"error_code":40403,"message":"Schema not found"}"#,
];

/// What an input is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Input {
    /// A line of [`RECORDS`].
    Record,
    /// A line of [`CALLS`].
    Call,
    /// A byte that chooses a call, and a line of [`ANSWERS`].
    Answer,
}

/// The target for one kind of input.
#[derive(Debug)]
pub(super) struct Registry {
    input: Input,
    image: Image,
}

/// Every right, except on the topic `shut`.
struct Caller;

/// It gives the input for one of the first requests, and a valid answer for the others.
struct Outside<'a> {
    input: &'a [u8],
    at: u8,
    requests: u8,
}

impl Registry {
    pub(super) fn new(input: Input) -> Self {
        let mut image = Image::default();
        for line in &RECORDS[..5] {
            assert!(replay(&mut image, line.as_bytes()), "{line}");
        }
        Self { input, image }
    }
}

impl Target for Registry {
    fn name(&self) -> &'static str {
        match self.input {
            Input::Record => "registry-records",
            Input::Call => "registry-calls",
            Input::Answer => "registry-answers",
        }
    }

    fn generate(&mut self, rng: &mut Rng) -> Vec<u8> {
        let samples: &[&str] = match self.input {
            Input::Record => &RECORDS,
            Input::Call => &CALLS,
            Input::Answer => &ANSWERS,
        };
        let (valid, other) = (pick(rng, samples).as_bytes(), pick(rng, samples));
        let mut bytes = valid.to_vec();
        if !one_in(rng, 3) {
            bytes = with_other_words(rng, valid);
        } else if !one_in(rng, 8) {
            mutate(rng, &mut bytes, other.as_bytes());
        }
        if self.input == Input::Answer {
            bytes.insert(0, rng.below(256).to_le_bytes()[0]);
        }
        bytes
    }

    fn allowance(&self, length: usize) -> u64 {
        TREE_FACTOR * length as u64 + TREE_BYTES
    }

    fn run(&mut self, input: &[u8]) -> Result<Handled, Failure> {
        let mut image = self.image.clone();
        handled(|| match self.input {
            Input::Record => {
                let is_taken = replay(&mut image, input);
                for line in CALLS.iter().skip(input.len() % 4).step_by(4) {
                    call(&image, line.as_bytes())?;
                }
                Ok(is_taken)
            }
            Input::Call => {
                let answer = call(&image, input)?;
                let has_secret = |it: &[u8]| String::from_utf8_lossy(it).contains(SECRET);
                match has_secret(&answer.body) && !has_secret(input) {
                    true => Err("it shows a schema without a right".to_owned()),
                    false => Ok(answer.status == 200),
                }
            }
            Input::Answer => Ok(relay(input)),
        })
    }
}

impl Rights for Caller {
    fn has(&self, _: Operation, topic: Option<&str>) -> bool {
        topic != Some("shut")
    }
}

impl Upstream for Outside<'_> {
    fn send(&mut self, call: &Call) -> Result<CallAnswer, String> {
        let is_list = call.path.contains("/versions?") || call.path.contains("/ids?");
        let body = match self.requests == self.at {
            true => Bytes::copy_from_slice(self.input),
            false => ANSWERS[usize::from(is_list)].into(),
        };
        self.requests = self.requests.checked_add(1).expect("the requests end");
        let is_refusal = body.starts_with(br#"{"error"#);
        let status = if is_refusal { 404 } else { 200 };
        Ok(CallAnswer { status, body })
    }
}

const OCCASION: Occasion<'static> = Occasion {
    rights: &Caller,
    cluster_id: "hostile",
    now_ms: 0,
    id_floor: 0,
};

fn replay(image: &mut Image, line: &[u8]) -> bool {
    let mut parts = line.splitn(2, |it| *it == b' ');
    let (key, value) = (parts.next().unwrap_or_default(), parts.next());
    image.replay((Offset(9), 0), key, value).is_ok()
}

fn request(line: &[u8]) -> Result<Request, CallAnswer> {
    let mut parts = line.splitn(3, |it| *it == b' ');
    let mut text = || String::from_utf8_lossy(parts.next().unwrap_or_default()).into_owned();
    let (method, path) = (text(), text());
    let body = Bytes::copy_from_slice(parts.next().unwrap_or_default());
    Request::parse(&Call { method, path, body }).map_err(CallAnswer::from)
}

/// Replay takes every record that a call makes, and no id gets another schema by it.
fn call(image: &Image, line: &[u8]) -> Result<CallAnswer, Failure> {
    let Decision {
        answer, records, ..
    } = match request(line) {
        Ok(request) => decide(image, OCCASION, &request),
        Err(answer) => return Ok(answer),
    };
    let mut after = image.clone();
    for record in &records {
        let replayed = after.replay((Offset(10), 0), &record.key, record.value.as_deref());
        replayed.map_err(|why| format!("{record:?} is skipped: {why}"))?;
    }
    for old in image.all() {
        let kept = after.version(&old.subject, old.number);
        if kept.is_some_and(|it| it.id != old.id || it.definition.text != old.definition.text) {
            return Err(format!("{old:?} has changed"));
        }
    }
    Ok(answer)
}

fn relay(input: &[u8]) -> bool {
    let (which, input) = input.split_first().unwrap_or((&0, &[]));
    let line = CALLS[usize::from(which >> 2) % CALLS.len()];
    let request = request(line.as_bytes()).expect("the sample is a call");
    let mut outside = Outside {
        input,
        at: which & 3,
        requests: 0,
    };
    let mut relay = Relay::new(Cache::default(), &mut outside, Mono(0));
    let status = relay.answer(OCCASION, &request).answer.status;
    Cache::default().absorb(relay, 1 << 20);
    status == 200
}
