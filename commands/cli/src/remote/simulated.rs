//! The object store of a command that the simulator runs. [`chronik_client::system`] has the rest of its surroundings.

use std::cell::RefCell;
use std::rc::Rc;

use chronik_objects::Store;
use chronik_tier::{ObjectData, ObjectError, ObjectRequest};

/// Replaces all buckets for one thread.
pub trait Buckets {
    /// One try of a request to the bucket at this address.
    fn once(&self, url: &str, request: &ObjectRequest) -> Result<ObjectData, ObjectError>;
}

thread_local! {
    static BUCKETS: RefCell<Option<Rc<dyn Buckets>>> = const { RefCell::new(None) };
}

/// Replaces the buckets for this thread, or with `None` goes back to the real ones.
pub fn simulate(buckets: Option<Rc<dyn Buckets>>) {
    BUCKETS.set(buckets);
}

/// One try of a request to `store`, or to the simulated bucket with its address.
pub(super) fn once(
    store: &dyn Store,
    url: &str,
    request: &ObjectRequest,
) -> Result<ObjectData, ObjectError> {
    match BUCKETS.with_borrow(Clone::clone) {
        Some(buckets) => buckets.once(url, request),
        None => store.once(&request.op, request.timeout),
    }
}
