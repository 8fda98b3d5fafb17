//! Hands a group of targets to libFuzzer. `cargo xtask fuzz` builds and runs it, and names the group in `CHRONIK_FUZZ`.

#![no_main]
#![expect(clippy::print_stderr, reason = "libFuzzer talks there")]

use std::cell::RefCell;

use chronik_hostile::allocator::Counting;
use chronik_hostile::guided::Group;
use chronik_hostile::reduce::note_panics;
use libfuzzer_sys::{fuzz_mutator, fuzz_target, fuzzer_mutate};

/// One input in so many comes from a target's generator. So a run needs no corpus to begin with.
const GENERATED: u32 = 8;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

thread_local! {
    static GROUP: RefCell<Group> = RefCell::new(
        Group::named(&std::env::var("CHRONIK_FUZZ").unwrap_or_default()).expect("CHRONIK_FUZZ names a group"),
    );
}

fuzz_target!(init: GROUP.with(|_| note_panics()), |input: &[u8]| {
    if let Err(found) = GROUP.with_borrow_mut(|it| it.run(input, "hostile-cases".as_ref())) {
        eprintln!("FAILED: {}: {}\n  {}", found.target, found.failure, found.path);
        std::process::abort();
    }
});

fuzz_mutator!(|data: &mut [u8], size: usize, max_size: usize, seed: u32| {
    if !seed.is_multiple_of(GENERATED) {
        return fuzzer_mutate(data, size, max_size);
    }
    let input = GROUP.with_borrow_mut(|it| it.generate(seed.into()));
    let size = input.len().min(max_size);
    data[..size].copy_from_slice(&input[..size]);
    size
});
