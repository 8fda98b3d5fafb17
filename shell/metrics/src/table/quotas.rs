//! Who is above a quota.

use chronik_security::quotas::{Account, EntityType};

use crate::family::{Family, counters};
use crate::text::Label;

const ACCOUNT: &[&str] = &["quota", "user", "client_id", "ip"];

pub(super) const THROTTLED: &[Family] = &[
    counters(
        "chronik_throttled_total",
        "Requests and connections that exceeded a quota, for those throttled within the last hour",
        ACCOUNT,
        |s, out| {
            for (account, throttled) in &s.store.throttled {
                out.put(&labels(account), throttled.times);
            }
        },
    ),
    counters(
        "chronik_throttled_seconds_total",
        "Total time for which they were throttled",
        ACCOUNT,
        |s, out| {
            for (account, throttled) in &s.store.throttled {
                out.put(&labels(account), throttled.delay.as_secs_f64());
            }
        },
    ),
];

fn labels(account: &Account) -> [Label<'_>; 4] {
    let [user, client_id, ip] = EntityType::ALL.map(|part| account.name(part));
    [account.key().name(), user, client_id, ip].map(Label::from)
}
