//! Every metric, by the question that it answers. To add one, count it where it happens, and add its row to the file of its subject:
//! `docs/reference/metrics.md` is made of this table.

mod clients;
mod cluster;
mod compaction;
mod connections;
mod groups;
mod logins;
mod mirrors;
mod process;
mod quotas;
mod racks;
mod registry;
mod remote;
mod replication;
mod schemas;
mod shares;
mod space;
mod speed;
mod tables;
mod teams;
mod tls;
mod traffic;
mod transactions;
mod trouble;
mod users;

pub(super) use clients::write_pushed;

use super::family::Section;

pub(super) const TABLE: &[Section] = &[
    Section {
        question: "Is something wrong?",
        families: trouble::TROUBLE,
    },
    Section {
        question: "What does the status say?",
        families: super::status::STATUS,
    },
    Section {
        question: "Are the certificates in order?",
        families: tls::TLS,
    },
    Section {
        question: "How much comes and goes?",
        families: traffic::TRAFFIC,
    },
    Section {
        question: "Is it quick?",
        families: speed::SPEED,
    },
    Section {
        question: "Which consumers are behind?",
        families: groups::GROUPS,
    },
    Section {
        question: "What do share groups do with their records?",
        families: shares::SHARES,
    },
    Section {
        question: "Do transactions end?",
        families: transactions::TRANSACTIONS,
    },
    Section {
        question: "Does tiered storage keep up?",
        families: remote::REMOTE,
    },
    Section {
        question: "What crosses racks, and what does staging save?",
        families: racks::RACKS,
    },
    Section {
        question: "Do mirrors keep up?",
        families: mirrors::MIRRORS,
    },
    Section {
        question: "Do tables keep up?",
        families: tables::TABLES,
    },
    Section {
        question: "Does the schema registry answer?",
        families: registry::REGISTRY,
    },
    Section {
        question: "Do records fit their schemas?",
        families: schemas::SCHEMAS,
    },
    Section {
        question: "How full is it?",
        families: space::SPACE,
    },
    Section {
        question: "Who is connected?",
        families: connections::CONNECTIONS,
    },
    Section {
        question: "Who sends and receives how much?",
        families: users::USERS,
    },
    Section {
        question: "Do clients push their metrics?",
        families: clients::TELEMETRY,
    },
    Section {
        question: "Does authentication succeed?",
        families: logins::LOGINS,
    },
    Section {
        question: "Which team is near a limit?",
        families: teams::TEAMS,
    },
    Section {
        question: "Who is throttled?",
        families: quotas::THROTTLED,
    },
    Section {
        question: "What is in the cluster?",
        families: cluster::CLUSTER,
    },
    Section {
        question: "Do followers keep up?",
        families: replication::FOLLOWERS,
    },
    Section {
        question: "Does the quorum work?",
        families: replication::RAFT,
    },
    Section {
        question: "Does compaction keep up?",
        families: compaction::COMPACTION,
    },
    Section {
        question: "What does the process use?",
        families: process::PROCESS,
    },
];

const TOPIC: &[&str] = &["topic"];
