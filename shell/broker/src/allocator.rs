//! The allocator of the process.

#![expect(unsafe_code, reason = "the crate mimalloc does not wrap this call")]

/// In this crate, and not in `main`: without LTO only the crate that declares it can inline its calls.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// mimalloc keeps free memory for a second, which under a load of large batches is a third of the process. A shorter time
/// costs small loads a tenth of their rate in page faults. So it also goes back after so many written bytes.
/// Each time, the buffers of the next batches need fresh pages.
const RELEASE_EVERY_BYTES: u64 = 64 << 20;

// SAFETY: this is the signature in mimalloc.h. Any thread may collect at any time.
unsafe extern "C" {
    safe fn mi_collect(force: bool);
}

/// Bytes that were written since free memory last went back to the system.
#[derive(Debug, Default)]
pub(crate) struct Turnover(u64);

impl Turnover {
    /// Counts so many more, and gives the system all free memory if that is due.
    pub(crate) fn add(&mut self, bytes: u64) {
        self.0 += bytes;
        if self.0 >= RELEASE_EVERY_BYTES {
            self.0 = 0;
            mi_collect(true);
        }
    }
}

/// Gives the system the memory that has been free for a second. mimalloc does that only while threads allocate, so a
/// server would keep the memory of a burst for as long as it is idle.
pub(crate) fn release_free_memory() {
    mi_collect(false);
}
