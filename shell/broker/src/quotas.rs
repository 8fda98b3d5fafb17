//! The ledger of quotas, which all event loops count in.

use std::sync::Mutex;

use chronik_model::Mono;
use chronik_node::SharedLedger;
use chronik_runtime::sync::lock;
use chronik_security::quotas::{Account, Ledger, Throttled};

/// Accounts that the metrics name.
const MOST_SHOWN: usize = 500;

/// Only requests of clients with a quota take the lock, and no other lock is taken under it.
#[derive(Debug, Default)]
pub(crate) struct QuotaLedger(Mutex<Ledger>);

impl QuotaLedger {
    /// Who was throttled lately.
    pub(crate) fn throttled(&self, now: Mono) -> Vec<(Account, Throttled)> {
        lock(&self.0).throttled(now, MOST_SHOWN)
    }
}

impl SharedLedger for QuotaLedger {
    fn lend(&self, act: &mut dyn FnMut(&mut Ledger)) {
        act(&mut lock(&self.0));
    }
}
