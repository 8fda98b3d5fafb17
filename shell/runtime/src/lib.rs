//! What all threads of the server share: locks, the clock, the freeze detector, and the names under which they log.

pub mod clock;
pub mod freeze;
pub mod logger;
pub mod repeats;
pub mod sync;
