//! The rows about certificates.

use crate::TlsSample;
use crate::family::{Family, counters, gauges};
use crate::scrape::Scrape;
use crate::text::Series;

pub(super) const TLS: &[Family] = &[
    gauges(
        "chronik_tls_certificate_expiry_time_seconds",
        "When a certificate in use expires, in seconds since 1970: each of the keystore's chain, and the first of the truststore",
        &["listener", "store", "subject"],
        |s, out| {
            for port in &s.store.tls {
                for (store, subject, end) in &port.certificates {
                    let labels = [port.listener.as_str(), store, subject];
                    out.put(&labels.map(Into::into), *end);
                }
            }
        },
    ),
    counters(
        "chronik_tls_renewals_total",
        "Times that keystores and truststores were reloaded",
        &["listener"],
        |s, out| put(s, out, |port| port.renewals),
    ),
    counters(
        "chronik_tls_failed_renewals_total",
        "Times that new keystores or truststores were refused; the log says why",
        &["listener"],
        |s, out| put(s, out, |port| port.failed_renewals),
    ),
    gauges(
        "chronik_tls_stale_stores",
        "Whether a configured keystore or truststore is refused, so that the old ones are in use",
        &["listener"],
        |s, out| put(s, out, |port| port.is_stale.into()),
    ),
    counters(
        "chronik_tls_failed_handshakes_total",
        "Handshakes of accepted connections that have failed or timed out",
        &["listener"],
        |s, out| put(s, out, |port| port.failed_handshakes),
    ),
];

fn put(scrape: &Scrape, out: &mut Series<'_>, value: fn(&TlsSample) -> u64) {
    for port in &scrape.store.tls {
        out.put(&[port.listener.as_str().into()], value(port));
    }
}
