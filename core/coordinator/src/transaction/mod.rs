//! Transactions: one [`TransactionCoordinator`] per partition of `__transaction_state`.
//!
//! ```text
//!         AddPartitions            EndTxn, timeout, new producer          all markers are written
//! Empty -----------------> Ongoing -----------------------------> Prepare -----------------------> Complete
//!   ^                         ^                                                                       |
//!   '----- InitProducerId ----+------------------------- AddPartitions -------------------------------'
//! ```
//!
//! Under protocol 1 (KIP-98) a producer keeps its epoch from one transaction to the next. Under protocol 2 (KIP-890) each end
//! raises it, so that a late request of an earlier transaction is recognised.
//!
//! **Invariant**: a decision never changes, provided the host sends [`Markers`] only when their Prepare record is committed.

mod coordinator;
mod decide;
mod expiry;
mod ids;
mod import;
mod record;
mod request;
mod response;
mod state;
#[cfg(test)]
mod tests;

pub use coordinator::{TransactionConfig, TransactionCoordinator, TransactionCounts};
pub use import::ImportProducer;
pub use request::{
    AddPartitions, EndTxn, IdPattern, InitProducer, Joining, ListTransactions, NO_TIMEOUT,
    TxnRequest,
};
pub use response::{ListedTransaction, Markers, TxnDescription, TxnResponse};
pub use state::{Producer, TxnPartition, TxnState};
