//! Clients of logins, ACLs and quotas. Each follows a script (`super::script`).
//!
//! | File | What it has |
//! | --- | --- |
//! | `warden` | a super user who changes passwords, ACLs and quotas |
//! | `guest` | somebody who logs in, and then writes and reads the topics of the other clients |
//! | `login` | PLAIN and SCRAM, as a client speaks them |

mod guest;
mod login;
mod warden;

use self::guest::Guest;
use super::catalog::Catalog;
use super::desk::Terms;
use super::dice::Dice;
use super::script::{Client, Scripted};
use crate::actor::Actor;

/// The warden of a run.
#[must_use]
pub fn warden(terms: &Terms, dice: Dice) -> Box<dyn Actor> {
    let script = async |mut client: Client| warden::run(&mut client).await;
    Box::new(Scripted::new(format_args!("warden"), terms, dice, script))
}

/// A guest. Its listener has to ask for a login.
#[must_use]
pub fn guest(terms: &Terms, dice: Dice) -> Box<dyn Actor> {
    let home = (terms.brokers > 1).then_some(terms.broker);
    let catalog = Catalog::new(terms.topics.clone(), home);
    let script = async move |client: Client| Guest::new(client, catalog).run().await;
    Box::new(Scripted::new(format_args!("guest"), terms, dice, script))
}
