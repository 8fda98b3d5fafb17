//! `docs/reference/errors.md`: each code that a message of the server begins with.

use std::collections::BTreeSet;

use regex::Regex;

use super::{check_page, files, repository, table};

#[test]
fn the_page_lists_every_code() {
    let in_message = Regex::new(r#""(E0\d{3}) "#).unwrap();
    let mut printed = BTreeSet::new();
    for folder in super::PRODUCT {
        for file in files(&repository().join(folder), "rs") {
            let text = std::fs::read_to_string(file).unwrap();
            printed.extend(in_message.captures_iter(&text).map(|it| it[1].to_owned()));
        }
    }
    let rows = || SUBJECTS.iter().flat_map(|(_, rows)| *rows);
    let listed: BTreeSet<String> = rows().map(|row| row.0.to_owned()).collect();
    assert_eq!(printed, listed, "each code needs a row in {}", file!());

    let sections = SUBJECTS.map(|(title, rows)| {
        let rows = rows.iter();
        table(
            &format!("\n## {title}\n"),
            "Code | Exit status | What happened | What to do",
            rows.map(|(code, status, what, fix)| format!("{code} | {status} | {what} | {fix}")),
        )
    });
    check_page("errors.md", &format!("{HEAD}{}{END}", sections.concat()));
}

/// Code, exit status, what happened, and what to do.
type Row = (&'static str, u8, &'static str, &'static str);

#[rustfmt::skip] // A table has one line for each row.
const SUBJECTS: [(&str, &[Row]); 3] = [
    ("The wrong data directory", &[
        ("E0104", 73, "The data directory can not be created.", "Check its path and permissions, or choose another with `--data-dir`; for `--ephemeral`, with `TMPDIR`."),
        ("E0105", 73, "Another process uses the data directory, or it can not be locked.", "Stop that process, or choose another `--data-dir`."),
        ("E0106", 73, "The data directory belongs to another node.", "Start with the `--node-id` that the message names, or choose another `--data-dir`."),
        ("E0109", 73, "The data directory belongs to another cluster.", "Set `cluster.id` to the id that the message names, or choose another `--data-dir`."),
        ("E0123", 73, "The data directory is one of Apache Kafka, whose files Chronik does not read.", "Choose another `--data-dir`, and [copy the topics](../operate/backup.md#from-apache-kafka) from the running Kafka."),
        ("E0125", 65, "A later version of Chronik wrote the data directory. Nothing is damaged.", "Start that version again, or use a copy from before the upgrade."),
    ]),
    ("Ports and resources", &[
        ("E0107", 69, "A port for clients or for other nodes can not be opened.", "Stop what listens there, or choose another port. The message names the flag or key."),
        ("E0108", 69, "The port for metrics, search, the schema registry, REST or the catalog can not be opened.", "Stop what listens there, or choose another with `--metrics-port`, `--search-port`, `--registry-port`, `--rest-port` or `--catalog-port`."),
        ("E0124", 75, "The disk is out of space or inodes, or no more files can be opened. Nothing is damaged.", "Free space or inodes, or raise the limit, and start again. Delete nothing in the data directory."),
        ("E0126", 78, "The limit of open files is too low. The message names the minimum.", "Raise it with `ulimit -n`, systemd's `LimitNOFILE=` or Docker's `--ulimit nofile=`."),
    ]),
    ("Damaged or missing files", &[
        ("E0120", 74, "Recovery failed: a file can not be read, or acknowledged records in the journal are damaged.", "If the message names a permission or a failing disk, fix that. If the data is damaged, restore the directory from a copy. In a cluster whose other nodes run, you can start with an empty directory instead: the node copies everything."),
        ("E0121", 74, "A file of the journal is missing. It may have held acknowledged records.", "Restore the file, or start with an empty data directory."),
        ("E0122", 74, "`meta.properties` is missing from a directory that has data.", "Restore the file, or start with an empty data directory."),
    ]),
];

const HEAD: &str = "\
# Errors

When a server can not start, its last line says why and what to do. This page explains the codes that such a line can begin with:

```text
E0105 data directory ./chronik-data is in use by pid 4711 (chronik-server). Stop it, or choose another with --data-dir.
```

A wrong setting has no code. The server prints a line for each mistake, and exits with status 78.
";

const END: &str = "
## Exit statuses of commands

| Status | Meaning |
| --- | --- |
| 0 | The command succeeded. |
| 1 | The command failed, for example because the cluster refused it or did not answer. |
| 2 | The command line is wrong. |
| 3 | The command ran, and its answer is no: for example, `doctor` found a problem or `backup verify` a damaged file. |

Kafka clients get Kafka's error codes, such as `NOT_ENOUGH_REPLICAS`. [Differences](differences.md) lists where Chronik answers with another code than Kafka.
";
