//! The search index: it says which offsets of a partition need not be read. Only the matcher says what matches.
//!
//! A [`Slice`] is one file for a range of offsets. It maps the hash of each word, key and header value (a *term*) to the
//! *blocks* of batches that have it. A [`Builder`] makes a slice of batches, [`merge`] makes one of several, and a
//! [`Shelf`] has those of one log. A [`Question`] is answered from a shelf with [`Candidates`].
//!
//! **Invariant:** every record that matches a query lies in the candidates of its [`Plan`]. What no sound slice covers is
//! a candidate, and so is a block that was decoded on a [`crate::Fact`] which the search disputes. The bytes are in `docs/internals/formats/search-index.md`.

mod build;
mod entries;
mod lookup;
mod merge;
mod pages;
mod plan;
mod reader;
mod schedule;
mod setting;
mod shelf;
mod slice;
mod terms;
mod writer;

pub use build::{Builder, Limits};
pub(crate) use lookup::MAX_DISPUTED;
pub use lookup::{Answer, Candidates, Files, Question};
pub use merge::{MergeError, merge};
pub use pages::{Damaged, PAGE_BYTES, Page, Pages, Sink, Stopped};
pub use plan::Plan;
pub use schedule::Schedule;
pub use setting::SettingQuestion;
pub use shelf::{Log, Shelf};
pub use slice::{SEARCH_INDEX_FORMAT_VERSION, Slice};
