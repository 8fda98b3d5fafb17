//! How far a mirrored topic is behind its source. Each leader tells of its partitions.

use chronik_client::Topic;
use chronik_client::shape::Field;
use chronik_client::shape::Shape::{Number, Object, Text};
use chronik_model::mirror::Phase;
use serde_json::{Value, json};

use crate::Console;
use crate::activity::{ActivityQuestion, Subject};

pub(super) const MIRRORED: &[Field] = fields! {
    may "mirror": Object(&[MIRROR]), "Null unless a mirror fills it, so that it takes no records.";
};
const MIRROR: &[Field] = fields! {
    has "mirror": Text, "The mirror's name.";
    has "state": Text, "copying, paused, sealed or orphaned; or held, if a partition is not being copied.";
    may "lag_offsets": Number, "Offsets that the source has beyond its ends. Null if no leader has told.";
    may "lag_seconds": Number, "Time since its slowest partition had all that the source had, likewise.";
};

/// The field of [`MIRRORED`].
pub(super) fn mirrored(console: &Console, topic: &Topic) -> Value {
    let Some(mirrored) = console.mirrored(&topic.name) else {
        return json!({ "mirror": null });
    };
    let question = ActivityQuestion::new(vec![Subject::Mirrored(topic.name.to_string())], None);
    let answers = console.activity().ask(&question).by_node;
    let readings = answers.values().filter_map(|it| *it.now.first()?);
    let all = readings.reduce(|a, b| [a[0] + b[0], a[1].max(b[1]), a[2] + b[2], a[3] + b[3]]);
    let [_, _, copying, paused] = all.unwrap_or_default();
    let state = match mirrored.phase {
        Phase::Following if copying >= topic.partitions.len() as f64 => "copying",
        Phase::Following if paused > 0.0 => "paused",
        Phase::Following => "held",
        Phase::Sealed | Phase::Open => "sealed",
        Phase::Orphaned => "orphaned",
    };
    json!({ "mirror": {
        "mirror": mirrored.mirror,
        "state": state,
        "lag_offsets": all.map(|it| it[0]),
        "lag_seconds": all.map(|it| it[1].floor()),
    }})
}
