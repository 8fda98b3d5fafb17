//! The allocator of the process.

#![expect(unsafe_code, reason = "the crate mimalloc does not wrap this call")]

use chronik_metrics::resident_bytes;

/// In this crate, and not in `main`: without LTO only the crate that declares it can inline its calls.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// mimalloc keeps free memory for a second, which under a load of batches of 1 MB is a third of the process. A shorter time
/// costs small loads a tenth of their rate in page faults. So the process is looked at after so many written bytes.
const LOOK_EVERY_BYTES: u64 = 64 << 20;
/// Free memory goes back if the process has grown by so much. Each time, the buffers of the next batches need fresh pages.
const TOLERATED_GROWTH_BYTES: u64 = 32 << 20;

// SAFETY: this is the signature in mimalloc.h. Any thread may collect at any time.
unsafe extern "C" {
    safe fn mi_collect(force: bool);
}

/// Gives free memory back while batches are written.
#[derive(Debug, Default)]
pub(crate) struct Turnover {
    /// Since the last look.
    written_bytes: u64,
    /// The least that the process has had since free memory last went back.
    least_resident_bytes: u64,
}

impl Turnover {
    /// Counts so many more, and gives the system all free memory if that is due.
    pub(crate) fn add(&mut self, bytes: u64) {
        self.written_bytes += bytes;
        if self.written_bytes < LOOK_EVERY_BYTES {
            return;
        }
        self.written_bytes = 0;
        let resident = resident_bytes();
        self.least_resident_bytes = if resident > self.least_resident_bytes + TOLERATED_GROWTH_BYTES
        {
            mi_collect(true);
            resident_bytes()
        } else {
            resident.min(self.least_resident_bytes)
        };
    }
}

/// Gives the system the memory that has been free for a second. mimalloc does that only while threads allocate, so a
/// server would keep the memory of a burst for as long as it is idle.
pub(crate) fn release_free_memory() {
    mi_collect(false);
}
