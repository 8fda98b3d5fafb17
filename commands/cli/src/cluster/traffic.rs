//! `cluster traffic`: the bytes that each topic moves between racks.

use std::time::Duration;

use chronik_admin::traffic::racks::{self, RackTraffic};
use chronik_client::{Client, ClientResult};

use crate::output::Output;
use crate::table::Table;
use crate::user::warn_of_silent;

const NOTHING: &str = "\nNo bytes have crossed racks. A node without broker.rack counts none.";

pub(super) fn run(client: &mut Client, span: Option<Duration>) -> ClientResult<Output> {
    let traffic = racks::measure(client, span)?;
    warn_of_silent(&traffic.silent_nodes);
    let rows = Vec::from_iter(traffic.topics.iter().chain([&traffic.total]));
    let table = Table::new(&rows)
        .column("topic", |it| it.topic.as_deref().unwrap_or("(total)"))
        .column("produced", |it| amount(it.produced))
        .column("replicated", |it| amount(it.replicated))
        .column("consumed", |it| amount(it.consumed))
        .column("unknown_rack", |it| amount(it.unknown_rack))
        .column("saved", |it| amount(it.saved))
        .column("direct", |it| causes(it));
    Ok(Output::new(&traffic, table.lines()).note_if(traffic.topics.is_empty(), NOTHING))
}

fn causes(traffic: &RackTraffic) -> Option<String> {
    let causes = traffic.causes().into_iter();
    let causes =
        Vec::from_iter(causes.map(|(why, bytes)| format!("{} {}", amount(bytes), why.name())));
    (!causes.is_empty()).then(|| causes.join(", "))
}

/// In powers of 1,000, and rounded down.
fn amount(bytes: u64) -> String {
    let units = [(12, "TB"), (9, "GB"), (6, "MB"), (3, "kB")].into_iter();
    let mut in_tenths = units.map(|(power, unit)| (bytes / 10u64.pow(power - 1), unit));
    match in_tenths.find(|it| it.0 >= 10) {
        Some((tenths, unit)) => format!("{}.{} {unit}", tenths / 10, tenths % 10),
        None => format!("{bytes} B"),
    }
}

#[test]
fn an_amount_has_the_largest_unit_of_which_it_has_one() {
    let amounts = [0, 999, 1_000, 999_999, 12_340_000_000, u64::MAX].map(amount);
    let expected = [
        "0 B",
        "999 B",
        "1.0 kB",
        "999.9 kB",
        "12.3 GB",
        "18446744.0 TB",
    ];
    assert_eq!(amounts, expected);
}
