//! The loggers that `kafka-configs` lists, beside the modules that log.

use std::collections::BTreeSet;

use chronik_runtime::logger::Logger;
use chronik_settings::LOGGERS;
use regex::Regex;

use super::{SERVER_CRATES, files, repository};

#[test]
fn every_part_that_logs_is_a_logger() {
    let logs = Regex::new(r"\blog!\(").unwrap();
    let bypasses = Regex::new(r"\b(error|warn|info|debug|trace)!\(").unwrap();
    let mut parts = BTreeSet::from(["chronik_server".to_owned()]);
    for (name, folder) in SERVER_CRATES {
        let source = repository().join(folder).join("src");
        for path in files(&source, "rs") {
            let text = std::fs::read_to_string(&path).unwrap();
            assert!(!bypasses.is_match(&text), "{path:?}: use `log!`");
            if logs.is_match(&text) {
                let module = path.strip_prefix(&source).unwrap().iter().next().unwrap();
                let module = module.to_str().unwrap().trim_end_matches(".rs");
                let logger = Logger::of(&format!("chronik_{name}::{module}"));
                let part: Vec<_> = logger.name().split("::").take(2).collect();
                parts.insert(part.join("::"));
            }
        }
    }
    assert!(parts.iter().eq(LOGGERS), "{parts:#?}");
}
