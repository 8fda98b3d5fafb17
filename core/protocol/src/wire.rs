//! Kafka's primitive types, and the limit on the partitions of one request.

pub use chronik_model::codec::wire::{
    MAX_ELEMENTS, MAX_STRING_BYTES, MAX_TAGGED_FIELDS, Reader, WireError, Writer,
};

/// The most partitions of one Produce or Fetch request, over all of its topics. The broker notes more
/// for each than the request has bytes for it.
pub const MAX_PARTITIONS: usize = 100_000;

/// Counts the partitions of a request's topics.
#[derive(Debug, Default)]
pub(crate) struct PartitionCount(usize);

impl PartitionCount {
    /// Adds those of one more topic.
    ///
    /// # Errors
    /// [`WireError::TooManyElements`] above [`MAX_PARTITIONS`].
    pub(crate) fn add(&mut self, count: usize) -> Result<(), WireError> {
        self.0 = self.0.saturating_add(count);
        if self.0 <= MAX_PARTITIONS {
            return Ok(());
        }
        Err(WireError::TooManyElements {
            count: self.0,
            limit: MAX_PARTITIONS,
        })
    }
}
