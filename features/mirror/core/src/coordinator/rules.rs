//! ACLs, quotas and teams follow the source. A mirror changes and removes only those that it has created.

mod acls;
mod quotas;
mod teams;

use std::rc::Rc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

pub use self::acls::{applies_to, left_out};
pub(super) use self::acls::{create_acls, delete_acls, fence_acl, read_acls};
use super::{Attempt, MirrorCoordinator};

/// Which ACLs and quotas a mirror copies.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Rules {
    /// All of them.
    #[default]
    All,
    /// The rights on its topics, as ACLs that name just these. So nothing changes for other topics here.
    Topics,
    /// None.
    None,
}

pub(super) const PERIOD: Duration = Duration::from_secs(3);

/// One pass. Returns what can not follow.
pub(super) async fn follow(mirror: &MirrorCoordinator) -> Attempt<Vec<String>> {
    // A promotion makes a pass of its own. One with an older reading would remove what the other has created.
    let is_free = || (mirror.rules_turn.borrow().strong_count() == 0).then_some(());
    mirror.handle.until(is_free).await;
    let turn = Rc::new(());
    mirror.rules_turn.replace(Rc::downgrade(&turn));
    let stored = mirror.stored();
    let document = &stored.document;
    if document.is_paused || document.state.is_finished || document.rules == Rules::None {
        return Ok(Vec::new());
    }
    let mut notes = acls::follow(mirror).await?;
    if document.rules == Rules::All {
        notes.extend(quotas::follow(mirror).await?);
        notes.extend(teams::follow(mirror).await?);
    }
    Ok(notes)
}

/// FNV-1a of the JSON. The document has no room for thousands of rules in full.
fn digest(rule: &impl Serialize) -> u64 {
    let bytes = serde_json::to_vec(rule).expect("all keys of a rule are strings");
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, step)
}

/// Rules in one request, far below what an entry of the metadata log takes.
const AT_ONCE: usize = 1_000;
