//! The allocator of the process.

#![expect(unsafe_code, reason = "the crate mimalloc does not wrap this call")]

/// In this crate, and not in `main`: without LTO only the crate that declares it can inline its calls.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

// SAFETY: this is the signature in mimalloc.h, and any thread may call it at any time.
unsafe extern "C" {
    safe fn mi_collect(force: bool);
}

/// Gives the system the memory that has been free for a second. mimalloc does that only while threads allocate, so a
/// server would keep the memory of a burst for as long as it is idle.
pub(crate) fn release_free_memory() {
    mi_collect(false);
}
