//! The operations of tiered storage, on a directory and on a server that answers by a script.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::ops::Range;
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use chronik_tier::{ObjectData, ObjectError, ObjectOp, ObjectRequest, Token};

use crate::{Objects, Settings, Store, of_tier};

const TIME: Duration = Duration::from_secs(60);

fn put(name: &str) -> ObjectOp {
    let (name, bytes) = (name.to_owned(), Bytes::from_static(b"0123456789"));
    ObjectOp::Put { name, bytes }
}

fn put_new(name: &str, bytes: &'static str) -> ObjectOp {
    let (name, bytes) = (name.to_owned(), bytes.into());
    ObjectOp::PutNew { name, bytes }
}

fn get(name: &str, range: Range<u64>) -> ObjectOp {
    let name = name.to_owned();
    ObjectOp::Get { name, range }
}

fn list(prefix: &str, after: &str, limit: usize) -> ObjectOp {
    ObjectOp::List {
        prefix: prefix.to_owned(),
        after: after.to_owned(),
        limit,
    }
}

fn delete(name: &str) -> ObjectOp {
    let name = name.to_owned();
    ObjectOp::Delete { name }
}

fn outcome(store: &dyn Store, op: &ObjectOp) -> String {
    match store.once(op, TIME) {
        Ok(ObjectData::Done) => "done".to_owned(),
        Ok(ObjectData::Bytes(bytes)) => format!("[{}]", String::from_utf8_lossy(&bytes)),
        Ok(ObjectData::Listing(all)) => {
            let names: Vec<_> = all.into_iter().map(|it| it.name).collect();
            names.join(" ")
        }
        Err(ObjectError::Absent) => "absent".to_owned(),
        Err(ObjectError::Exists) => "exists".to_owned(),
        Err(ObjectError::Denied(_)) => "denied".to_owned(),
        Err(ObjectError::Failed(_)) => "failed".to_owned(),
    }
}

#[test]
fn a_directory_does_what_a_bucket_does() {
    let root = tempfile::tempdir().unwrap();
    let url = format!("file://{}/bucket", root.path().display());
    let store = of_tier(&Settings::at(&url)).unwrap();
    for (op, expected) in [
        (get("a/b", 0..1), "failed"),
        (put("a/b"), "failed"),
        (delete("a/b"), "failed"),
        (list("", "", 9), ""),
        (put_new("c", "first"), "done"),
        (put_new("c", "second"), "exists"),
        (get("c", 0..9), "[first]"),
        (get("a/b", 0..1), "absent"),
        (put("a/b/x"), "done"),
        (put("a/b.c"), "done"),
        (put("a/b0"), "done"),
        (put("a-/y"), "done"),
        (get("a/b0", 2..4), "[23]"),
        (get("a/b0", 8..u64::MAX), "[89]"),
        (get("a/b0", 11..12), "[]"),
        (get("a/b0", 3..3), "[]"),
        (list("", "", 9), "a-/y a/b.c a/b/x a/b0 c"),
        (list("", "a-/y", 2), "a/b.c a/b/x"),
        (list("a/", "a/b/w", 9), "a/b/x a/b0"),
        (list("", "a/~", 1), "c"),
        (delete("a/b/x"), "done"),
        (delete("a/b/x"), "done"),
        (put("../outside"), "failed"),
    ] {
        assert_eq!(outcome(&*store, &op), expected, "{op:?}");
    }
    assert!(!root.path().join("bucket/a/b").try_exists().unwrap());
}

#[test]
fn what_a_crash_has_left_of_a_write_is_not_listed_and_goes_with_a_later_write() {
    let root = tempfile::tempdir().unwrap();
    let store = of_tier(&Settings::at(root.path().to_str().unwrap())).unwrap();
    assert_eq!(outcome(&*store, &put("a/b")), "done");
    let unfinished = root.path().join(".unfinished");
    for (name, age) in [("old", 11 * TIME), ("young", 9 * TIME)] {
        let file = File::create(unfinished.join(name)).unwrap();
        file.set_modified(SystemTime::now() - age).unwrap();
    }
    let left = || -> Vec<_> {
        let entries = fs::read_dir(&unfinished).unwrap();
        entries.map(|it| it.unwrap().file_name()).collect()
    };
    assert_eq!(outcome(&*store, &list("", "", 9)), "a/b");
    assert_eq!(left().len(), 2, "a reader changes nothing");
    assert_eq!(outcome(&*store, &put_new("a/b", "other")), "exists");
    assert_eq!(left(), ["young"]);
}

#[test]
fn each_request_is_answered_with_its_token() {
    let root = tempfile::tempdir().unwrap();
    let (done, answers) = mpsc::channel();
    let settings = Settings::at(root.path().to_str().unwrap());
    let objects = Objects::start(&settings, move |it| done.send(it).unwrap(), drop).unwrap();
    for (token, timeout) in (0..20).map(Token).zip([TIME; 20]) {
        let op = put_new("one", "bytes");
        objects.submit(ObjectRequest { token, op, timeout });
    }
    let mut all: Vec<_> = (0..20)
        .map(|_| answers.recv_timeout(TIME).unwrap())
        .collect();
    all.sort_by_key(|it| it.token);
    assert!(all.iter().map(|it| it.token.0).eq(0..20));
    let taken = |result: &_| *result == Err(ObjectError::Exists);
    assert_eq!(all.iter().filter(|it| taken(&it.result)).count(), 19);
}

/// A bucket on loopback that gives these answers in turn, and the first line of each request. Then it is silent.
fn scripted(scheme: &str, answers: Vec<String>) -> (Box<dyn Store>, mpsc::Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let unsigned =
        r#"{"private_key": "", "private_key_id": "", "client_email": "", "disable_oauth": true}"#;
    let storage = [
        ("s3.endpoint.url", &*endpoint),
        ("s3.region", "here"),
        ("aws.access.key.id", "id"),
        ("aws.secret.access.key", "secret"),
        ("gcs.endpoint.url", &endpoint),
        ("gcs.credentials.json", unsigned),
        ("azure.endpoint.url", &endpoint),
        ("azure.sas.token", "sv=1&sig=a%2Bb"),
    ];
    let settings = Settings {
        storage: storage
            .map(|(key, it)| (key.to_owned(), it.to_owned()))
            .into(),
        ..Settings::at(&format!("{scheme}://b/p"))
    };
    let (seen, requests) = mpsc::channel();
    thread::spawn(move || {
        for answer in answers {
            let mut socket = BufReader::new(listener.accept().unwrap().0);
            let lines = socket.by_ref().lines().map(Result::unwrap);
            let head: Vec<_> = lines.take_while(|it| !it.is_empty()).collect();
            let length = |line: &String| line.strip_prefix("content-length: ")?.parse().ok();
            let mut body = vec![0; head.iter().find_map(length).unwrap_or(0)];
            socket.read_exact(&mut body).unwrap();
            seen.send(head[0].clone()).unwrap();
            socket.get_mut().write_all(answer.as_bytes()).unwrap();
        }
        thread::park_timeout(TIME);
    });
    (of_tier(&settings).unwrap(), requests)
}

fn answer(status: u16, range: &str, body: &str) -> String {
    let headers = format!(
        "last-modified: Thu, 01 Jan 2026 00:00:00 GMT\r\ncontent-range: bytes {range}\r\ncontent-length: {}",
        body.len()
    );
    format!("HTTP/1.1 {status} X\r\netag: \"1\"\r\nconnection: close\r\n{headers}\r\n\r\n{body}")
}

fn refusal(status: u16, code: &str) -> String {
    answer(status, "", &format!("<Error><Code>{code}</Code></Error>"))
}

fn page(names: &[&str], token: &str) -> String {
    let about = "<Size>1</Size><LastModified>2026-01-01T00:00:00Z</LastModified>";
    let entry = |name| format!("<Contents><Key>p/{name}</Key>{about}</Contents>");
    let (entries, more): (String, _) = (names.iter().map(entry).collect(), !token.is_empty());
    let next = format!("<NextContinuationToken>{token}</NextContinuationToken>");
    let body = format!("<R><IsTruncated>{more}</IsTruncated>{next}{entries}</R>");
    answer(200, "", &body)
}

#[test]
fn an_answer_has_one_meaning_and_no_second_try() {
    let rows = [
        (get("o", 2..4), answer(206, "2-3/10", "23"), "[23]"),
        (get("o", 8..20), answer(206, "8-9/10", "89"), "[89]"),
        (get("o", 3..3), answer(206, "0-0/10", "0"), "[]"),
        (get("o", 0..7), answer(206, "0-6/9", "<Error>"), "[<Error>]"),
        (get("o", 11..12), refusal(416, "InvalidRange"), "[]"),
        (get("o", 2..4), answer(206, "2-3/10", "234"), "failed"),
        (get("o", 2..4), answer(206, "0-1/10", "01"), "failed"),
        (get("o", 2..4), answer(200, "", "0123456789"), "failed"),
        (get("o", 0..9), answer(200, "", "012"), "[012]"),
        (get("o", 0..2), answer(200, "", "012"), "failed"),
        (get("o", 0..1), refusal(404, "NoSuchKey"), "absent"),
        (get("o", 0..1), refusal(404, "BlobNotFound"), "absent"),
        (get("o", 0..1), refusal(404, "ContainerNotFound"), "failed"),
        (
            get("o", 0..1),
            refusal(401, "AuthenticationRequired"),
            "denied",
        ),
        (
            put_new("o", "x"),
            refusal(409, "BlobAlreadyExists"),
            "exists",
        ),
        (get("o", 0..1), answer(404, "", "<html/>"), "failed"),
        (get("o", 0..1), refusal(404, "NoRoute"), "failed"),
        (delete("o"), answer(404, "", ""), "failed"),
        (delete("o"), answer(200, "", "<html/>"), "failed"),
        (delete("o"), answer(202, "", ""), "done"),
        (delete("o"), refusal(404, "BlobNotFound"), "done"),
        (delete("o"), refusal(404, "ContainerNotFound"), "failed"),
        (
            list("", "", 1),
            answer(200, "", "<EnumerationResults><Blobs/></EnumerationResults>"),
            "failed",
        ),
        (get("o", 0..1), refusal(404, "NoSuchBucket"), "failed"),
        (get("o", 0..1), refusal(403, "AccessDenied"), "denied"),
        (put("o"), answer(200, "", ""), "done"),
        (put("o"), refusal(200, "InternalError"), "failed"),
        (put("o"), refusal(503, "SlowDown"), "failed"),
        (put("o"), refusal(400, "ExpiredToken"), "denied"),
        (put_new("o", "x"), refusal(412, "Precondition"), "exists"),
        (put_new("o", "x"), refusal(409, "Conflict"), "failed"),
        (delete("o"), refusal(404, "NoSuchKey"), "done"),
        (delete("o"), refusal(404, "NoSuchBucket"), "failed"),
        (list("", "", 1), answer(200, "", "<html/>"), "failed"),
    ];
    for scheme in ["s3", "gs", "az"] {
        let (store, requests) = scripted(scheme, rows.iter().map(|it| it.1.clone()).collect());
        for (op, answer, expected) in &rows {
            assert_eq!(outcome(&*store, op), *expected, "{scheme} {op:?} {answer}");
            assert_eq!(requests.try_iter().count(), 1, "{scheme} {op:?} {answer}");
        }
        let silent = store
            .once(&put("o"), Duration::from_millis(100))
            .unwrap_err();
        assert!(silent.to_string().contains("not answered"), "{silent}");
    }
}

#[test]
fn to_a_backup_a_missing_bucket_is_no_missing_file() {
    let codes = ["NoSuchKey", "NoSuchBucket", "NoSuchKey", "NoSuchBucket"];
    let (store, _requests) = scripted("s3", codes.map(|it| refusal(404, it)).to_vec());
    assert_eq!(store.get("o").unwrap(), None);
    assert!(store.get("o").is_err());
    store.remove("o").unwrap();
    assert!(store.remove("o").is_err());
}

#[test]
fn azure_is_told_where_to_start_and_is_read_in_large_pages_if_it_does_not_listen() {
    let about = "<Last-Modified>Thu, 01 Jan 2026 00:00:00 GMT</Last-Modified><Content-Length>1</Content-Length><Content-Type/>";
    let blobs = |names: &[&str], marker: &str| {
        let entry =
            |name| format!("<Blob><Name>p/{name}</Name><Properties>{about}</Properties></Blob>");
        let entries: String = names.iter().map(entry).collect();
        let body = format!("<Blobs>{entries}</Blobs><NextMarker>{marker}</NextMarker>");
        answer(
            200,
            "",
            &format!("<EnumerationResults>{body}</EnumerationResults>"),
        )
    };
    let pages = vec![
        blobs(&["a/1"], "m"),
        blobs(&["a/2", "a/3", "a/4", "a/5"], ""),
    ];
    let (store, requests) = scripted("az", pages);
    assert_eq!(outcome(&*store, &list("a/", "a/3", 1)), "a/4");
    for query in [
        "startFrom=p%2Fa%2F3&maxresults=1&sv=1&sig=a%2Bb",
        "marker=m&maxresults=1000",
    ] {
        let request = requests.recv().unwrap();
        assert!(request.contains(query), "{request}");
    }
}

#[test]
fn a_listing_goes_on_until_it_has_its_names_in_order() {
    let pages = [
        page(&["a/", "a/3"], "t1"),
        page(&[], "t2"),
        page(&["a/4", "a/2"], "t3"),
    ];
    let (store, requests) = scripted("s3", pages.to_vec());
    assert_eq!(outcome(&*store, &list("a/", "a/1", 3)), "a/2 a/3 a/4");
    let first = requests.recv().unwrap();
    let query = "prefix=p%2Fa%2F&start-after=p%2Fa%2F1&max-keys=3";
    assert!(first.contains(query), "{first}");
}
