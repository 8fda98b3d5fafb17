//! Connections and bytes by user.

use chronik_telemetry::Totals;

use crate::family::{Family, counters, gauges};
use crate::scrape::Scrape;
use crate::text::Series;

const USER: &[&str] = &["user", "team"];

pub(super) const USERS: &[Family] = &[
    counters(
        "chronik_user_bytes_in_total",
        "Bytes of a user's requests to this node. Beyond 500 users, the others are summed under an empty name",
        USER,
        |s, out| put(s, out, |it| it.bytes_in),
    ),
    counters(
        "chronik_user_bytes_out_total",
        "Bytes of the replies to them",
        USER,
        |s, out| put(s, out, |it| it.bytes_out),
    ),
    gauges(
        "chronik_user_connections",
        "Open connections of a user",
        USER,
        |s, out| put(s, out, |it| it.connections),
    ),
];

fn put(scrape: &Scrape, out: &mut Series<'_>, value: fn(Totals) -> u64) {
    let users = &scrape.store.users;
    for listed in users.iter().filter(|it| it.is_listed) {
        out.put(
            &[(&*listed.user).into(), listed.team.as_str().into()],
            value(listed.totals),
        );
    }
    let others = users.iter().filter(|it| !it.is_listed);
    if let Some(sum) = others.map(|it| it.totals).reduce(Totals::plus) {
        out.put(&["".into(), "".into()], value(sum));
    }
}
