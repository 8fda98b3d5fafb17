use super::*;

/// A credential whose iterations tell it from others.
fn set(offset: i64, name: &str, iterations: u32) -> String {
    let key = BASE64.encode([7; 32]);
    format!(
        r#"| offset: {offset} keySize: -1 payload: {{"type":"USER_SCRAM_CREDENTIAL_RECORD","version":0,"data":{{"name":"{name}","mechanism":1,"salt":"c2FsdA==","storedKey":"{key}","serverKey":"{key}","iterations":{iterations}}}}}"#
    )
}

fn remove(offset: i64, name: &str) -> String {
    format!(
        r#"| offset: {offset} keySize: -1 payload: {{"type":"REMOVE_USER_SCRAM_CREDENTIAL_RECORD","version":0,"data":{{"name":"{name}","mechanism":1}}}}"#
    )
}

fn snapshot(end: i64, records: &[String]) -> String {
    let records = records.join("\n");
    format!(
        "Snapshot end offset: {end}, epoch: 1\n| offset: 0 SnapshotHeader {{}}\n{records}\n| offset: 9 SnapshotFooter {{}}\n"
    )
}

fn log(start: i64, last: i64, records: &[String]) -> String {
    let records = records.join("\n");
    format!(
        "Log starting offset: {start}\nbaseOffset: {start} lastOffset: {last} isvalid: true\n{records}\n"
    )
}

fn read(text: &str) -> Result<Users, DumpError> {
    let mut dump = Dump::default();
    text.lines().try_for_each(|line| dump.line(line))?;
    dump.finish()
}

#[track_caller]
fn check(text: &str, expected: &[(&str, u32)]) {
    let users = read(text).unwrap().credentials;
    let found = users.iter();
    let found = found.map(|(name, all)| (name.as_str(), all[&ScramHash::Sha256].iterations));
    assert_eq!(found.collect::<Vec<_>>(), expected);
}

#[test]
fn later_records_and_removals_win() {
    let records = [
        set(1, "ann", 1),
        set(2, "bob", 2),
        set(3, "ann", 3),
        remove(4, "bob"),
        remove(5, "eve"),
        set(6, "eve", 6),
    ];
    check(&log(0, 6, &records), &[("ann", 3), ("eve", 6)]);
}

#[test]
fn the_order_of_the_files_does_not_matter() {
    // The segment that removed bob and changed eve is gone.
    let mut files = [
        log(
            0,
            9,
            &[set(1, "ann", 1), set(2, "bob", 2), set(3, "eve", 3)],
        ),
        snapshot(10, &[set(3, "ann", 1), set(4, "bob", 2), set(5, "eve", 3)]),
        snapshot(
            20,
            &[set(30, "ann", 1), set(31, "eve", 15), set(32, "joe", 16)],
        ),
        log(18, 29, &[set(20, "ann", 20), remove(21, "joe")]),
    ];
    for _ in 0..2 {
        for _ in 0..files.len() {
            check(&files.concat(), &[("ann", 20), ("eve", 15)]);
            files.rotate_left(1);
        }
        files.reverse();
    }
}

#[test]
fn records_without_offsets_have_that_of_their_batch() {
    let bare = |line: String| line.replace("offset: 0 keySize: -1 ", "");
    let later = log(10, 12, &[bare(set(0, "ann", 2)), bare(set(0, "ann", 3))]);
    check(&(later + &snapshot(10, &[set(3, "ann", 1)])), &[("ann", 3)]);
}

#[test]
fn a_name_or_setting_that_looks_like_a_line_of_the_dump_is_none() {
    let setting = r#"| offset: 2 payload: {"type":"CONFIG_RECORD","data":{"value":"{\"type\":\"USER_SCRAM_CREDENTIAL_RECORD\" isvalid: false"}}"#;
    let name = "Snapshot end offset: 99";
    check(
        &log(0, 2, &[set(1, name, 1), setting.to_owned()]),
        &[(name, 1)],
    );
}

#[test]
fn prefixes_and_other_lines_are_skipped() {
    let text = log(0, 1, &[set(1, "ann", 1)]);
    let lines = text.lines();
    let text: String = lines
        .map(|it| format!("[main] WARN no appender\nkafka-1  | {it} \r\n"))
        .collect();
    check(&text, &[("ann", 1)]);
}

#[test]
fn a_dump_that_may_be_outdated_says_so() {
    let doubt = |text: &str| read(text).unwrap().doubt.unwrap_or_default();
    let filtered = [set(48, "ann", 1), set(7, "ann", 2)].join("\n");
    check(&filtered, &[("ann", 2)]);
    assert!(doubt(&filtered).contains("order of their lines"));
    assert!(doubt(&snapshot(5, &[set(1, "ann", 1)])).contains("no .log file"));
    assert_eq!(doubt(&log(0, 1, &[set(1, "ann", 1)])), "");
}

#[test]
fn a_dump_with_a_hole_is_refused() {
    let ann = [set(40, "ann", 1)];
    let error = |text: String| read(&text).unwrap_err();
    assert_eq!(error(log(30, 49, &ann)), DumpError::Gap(0, 29));
    assert_eq!(
        error(snapshot(20, &[]) + &log(30, 49, &ann)),
        DumpError::Gap(20, 29)
    );
    assert_eq!(
        error(log(0, 9, &[]) + &log(11, 49, &ann)),
        DumpError::Gap(10, 10)
    );
    let cut = snapshot(5, &ann).replace("SnapshotFooter", "");
    assert_eq!(error(cut.clone()), DumpError::CutSnapshot(2));
    assert_eq!(error(cut + &snapshot(4, &ann)), DumpError::CutSnapshot(2));
    assert_eq!(
        error(log(0, 49, &ann).replace("true", "false")),
        DumpError::Checksum(2)
    );
    assert_eq!(error(log(0, 49, &[])), DumpError::NoRecords);
    assert_eq!(error(set(1, "j\u{fffd}rgen", 1)), DumpError::Encoding(1));
}

#[test]
fn a_record_that_is_wrapped_anywhere_is_read_or_refused() {
    for (record, expected) in [
        (set(2, "ann", 2), &[("ann", 2)][..]),
        (remove(2, "ann"), &[]),
    ] {
        for at in 0..record.len() {
            let (front, back) = record.split_at(at);
            let text = log(2, 2, &[front.to_owned(), back.to_owned()]);
            let text = snapshot(2, &[set(3, "ann", 1)]) + &text;
            match read(&text) {
                Ok(_) => check(&text, expected),
                Err(error) => assert!(matches!(error, DumpError::Damaged(_)), "{error}"),
            }
        }
    }
}

#[test]
fn keys_that_do_not_fit_their_mechanism_are_refused() {
    let changes = [
        ("\"mechanism\":1", "\"mechanism\":2"),
        ("\"mechanism\":1", "\"mechanism\":3"),
        ("serverKey", "otherKey"),
        ("iterations", "rounds"),
        ("c2FsdA==", "c2F!"),
        ("ann", ""),
    ];
    for (from, to) in changes {
        let line = set(1, "ann", 1).replace(from, to);
        assert_eq!(read(&line), Err(DumpError::Damaged(1)), "{to}");
    }
}
