//! Members of groups.
//!
//! | File | What it has |
//! | --- | --- |
//! | `member` | who a member is, and the requests that say so |
//! | `membership` | how it gets and keeps an assignment, in either protocol |
//! | `assignment` | how the leader of a classic group assigns |
//! | `application` | the script of a member that reads and commits |

pub(crate) mod application;
pub(crate) mod assignment;
mod member;
mod membership;

use chronik_protocol::messages::StrBytes;

pub(crate) use self::member::Member;
pub(super) use self::membership::Membership;

/// How the members of a group work together.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Protocol {
    /// Classic: everybody gives up everything before everybody joins anew.
    Eager,
    /// Classic: only what moves is given up.
    Cooperative,
    /// The consumer group protocol, in which the broker assigns.
    Consumer,
}

impl Protocol {
    /// That of a group of the workload, which all of its members know by its number.
    pub(super) const fn of(group: u16) -> Self {
        match group % 4 {
            0 => Self::Eager,
            2 => Self::Cooperative,
            _ => Self::Consumer,
        }
    }
}

/// The name of a group by its number.
pub(crate) fn group_name(group: u16) -> StrBytes {
    format!("group-{group}").into()
}

/// The workload's groups from this number on have no members.
pub(crate) const FIRST_WITHOUT_MEMBERS: u16 = 1_000;
