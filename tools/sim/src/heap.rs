//! An allocator that counts what the calling thread holds, for the soak.
#![expect(
    unsafe_code,
    reason = "an allocator can only be wrapped by implementing an unsafe trait"
)]

use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;

use mimalloc::MiMalloc;

thread_local! {
    /// Bytes allocated less bytes freed. It wraps in a thread that frees what others gave it.
    static HELD: Cell<usize> = const { Cell::new(0) };
}

/// A run allocates for every message, and mimalloc is quick at that.
#[derive(Debug)]
pub(crate) struct Counting;

// SAFETY: every call is handed to mimalloc unchanged, so its guarantees hold. Counting touches a thread-local integer
// that has no destructor and does not allocate.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        note(layout.size(), 0);
        // SAFETY: the caller's promise about `layout` is passed on.
        unsafe { MiMalloc.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        note(layout.size(), 0);
        // SAFETY: as above.
        unsafe { MiMalloc.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        note(0, layout.size());
        // SAFETY: as above; `pointer` came from mimalloc, as all of ours do.
        unsafe { MiMalloc.dealloc(pointer, layout) }
    }

    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        note(size, layout.size());
        // SAFETY: as above.
        unsafe { MiMalloc.realloc(pointer, layout, size) }
    }
}

/// The bytes that the calling thread has allocated and not freed.
pub(crate) fn held_bytes() -> usize {
    HELD.get()
}

#[inline]
fn note(more: usize, less: usize) {
    HELD.set(HELD.get().wrapping_add(more).wrapping_sub(less));
}
