//! The clients of an overload.
//!
//! | File | What it has |
//! | --- | --- |
//! | `backfill` | producers that send more than disks or links take, and the reader that checks their topic |
//! | `bystanders` | a group and an administrator that measure how long they wait meanwhile |

pub(crate) mod backfill;
pub(crate) mod bystanders;
