//! `docs/reference/apis.md`, made of the table that requests are dispatched by.

use chronik_node::ApiKey;
use chronik_node::api::{rights, served_versions};

use super::{check_page, quoted, table};

#[test]
fn the_page_lists_every_api() {
    let served = served_versions();
    let mut page = HEAD.to_owned();
    for (title, _) in SUBJECTS {
        let apis = served.iter().filter(|it| subject(it.api_key) == title);
        let rows = apis.map(|it| {
            let (min, max) = (it.min_version, it.max_version);
            let end = (min < max).then(|| format!(" to {max}"));
            row(it.api_key, &format!("{min}{}", end.unwrap_or_default()))
        });
        page += &table(&format!("\n## {title}\n"), COLUMNS, rows);
    }
    let all = || ApiKey::ALL.iter().copied();
    let own = all().filter(|it| it.is_own());
    page += &table(OWN, COLUMNS, own.map(|it| row(it, "0")));
    let unserved = all().filter(|it| rights(*it).is_none());
    page += &format!("{UNSERVED}\n{}\n", quoted(unserved));
    check_page("apis.md", &page);
}

fn row(api: ApiKey, versions: &str) -> String {
    let rights = rights(api).unwrap().iter().map(ToString::to_string);
    let rights = rights.reduce(|all, next| format!("{all}, {next}"));
    let rights = rights.as_deref().unwrap_or("none");
    format!("{api} | {} | {versions} | {rights}", api.code())
}

fn subject(api: ApiKey) -> &'static str {
    let found = SUBJECTS.iter().find(|(_, keys)| keys.contains(&api.code()));
    let (title, _) = found.unwrap_or_else(|| panic!("add {api} to SUBJECTS in {}", file!()));
    title
}

/// The sections, each with the keys of its APIs.
#[rustfmt::skip] // A table has one line for each row.
const SUBJECTS: [(&str, &[i16]); 9] = [
    ("Records", &[0, 1, 2, 21, 23]),
    ("Topics", &[3, 19, 20, 37, 75]),
    ("Consumer groups", &[8, 9, 10, 11, 12, 13, 14, 15, 16, 42, 47, 68, 69]),
    ("Share groups and streams groups", &[76, 77, 78, 79, 83, 84, 85, 86, 87, 88, 89, 90, 91, 92, 93]),
    ("Producers and transactions", &[22, 24, 25, 26, 27, 28, 61, 65, 66]),
    ("Settings and quotas", &[32, 33, 44, 48, 49, 74]),
    ("Client metrics", &[71, 72]),
    ("Authentication and ACLs", &[17, 29, 30, 31, 36, 38, 39, 40, 41, 50, 51]),
    ("Cluster", &[18, 34, 35, 43, 45, 46, 55, 57, 60, 64, 94]),
];

const COLUMNS: &str = "API | Key | Versions | ACLs that may be checked";

const HEAD: &str = "\
# APIs

This page lists the requests of Kafka's protocol that Chronik serves, with their versions. A client chooses its versions by itself. To see what a running broker offers:

```sh
kafka-broker-api-versions.sh --bootstrap-server localhost:9092
```

The last column names each operation and resource type that a request can be checked for. Which of them one request needs depends on what it names:
see [what each request needs](../operate/access.md#what-each-request-needs). [Differences](differences.md) lists where a response is not that of Apache Kafka.

With `transaction.two.phase.commit.enable=true`, InitProducerId also has version 6. Produce refuses records in the formats before Kafka 0.11, although it offers versions 0 to 2.
";

const OWN: &str = "
## Chronik's own

`chronik search`, `chronik backup restore`, `chronik cluster wait-turn`, `chronik remote`, `chronik group describe`, the console, mirrors and the schema registry send these. ApiVersions does not name them to other clients.
";

const UNSERVED: &str = "
## Not served

These belong to the protocol between Kafka's own nodes. So a node of Chronik can not join a cluster of Kafka.
";
