//! Clients of logins, ACLs and quotas.
//!
//! | File | What it has |
//! | --- | --- |
//! | `warden` | a super user who changes passwords, ACLs and quotas |
//! | `guest` | somebody who logs in, and then writes and reads the topics of the other clients |
//! | `login` | PLAIN and SCRAM, as a client speaks them |

pub(crate) mod guest;
mod login;
pub(crate) mod warden;
