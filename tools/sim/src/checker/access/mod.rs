//! Whether logins, ACLs and quotas hold.
//!
//! An answer has to fit some value of each setting that may have been in force between its question and itself. The rules of
//! ACLs are written down here a second time, from the manual.

mod quotas;
mod settings;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use chronik_model::Mono;
use chronik_model::rights::Operation;

use self::quotas::Quotas;
use self::settings::Settings;
use super::excuse::{Excuse, Excuses};
use super::rule::{Rule, Violation};
use crate::actor::{ActorId, BrokerId};
use crate::history::{AccessFact, Acl, Asked, Password, Setting, User};
use crate::world::Loss;

/// Counters that a range has to move. Each counts answers that could not have been otherwise.
const NAMES: [&str; 12] = [
    "acls-allowed",
    "acls-denied",
    "acls-not-allowed",
    "logins-left-out",
    "logins-plain",
    "logins-removed-user",
    "logins-scram",
    "logins-wrong-password",
    "quotas-fetch-debts",
    "quotas-none",
    "quotas-pauses",
    "quotas-produce-debts",
];

/// The counter of what could be checked, or what is wrong.
type Verdict = Result<Option<&'static str>, String>;

/// Checks that logins, ACLs and quotas hold.
#[derive(Debug, Default)]
pub(super) struct Access {
    settings: Settings,
    quotas: Quotas,
    /// Empty in a run without these clients.
    pub(super) counts: BTreeMap<&'static str, u64>,
    pub(super) excuses: Excuses,
}

impl Access {
    /// A broker has published the metadata up to this offset.
    pub(super) fn published(&mut self, offset: i64) {
        self.settings.published(offset);
    }

    /// All frontends of a broker have the metadata up to this offset.
    pub(super) fn obeys(&mut self, at: Mono, broker: BrokerId, offset: i64) {
        self.settings.obeys(at, broker, offset);
    }

    /// A broker has lost its process, and maybe more.
    pub(super) fn lost(&mut self, at: Mono, broker: BrokerId, loss: Loss, is_alone: bool) {
        self.quotas.died(at, broker);
        if is_alone && loss == Loss::Directory {
            self.settings.wiped(at);
        } else if is_alone {
            self.settings.died(at);
        }
    }

    /// Takes the next fact. `tunnelled` gives the brokers that have answered through tunnels since a time.
    pub(super) fn take(
        &mut self,
        (at, actor): (Mono, ActorId),
        fact: &AccessFact,
        tunnelled: impl Fn(Mono) -> Vec<BrokerId>,
    ) -> Result<(), Violation> {
        if self.counts.is_empty() {
            self.counts = NAMES.map(|name| (name, 0)).into();
        }
        let (rule, verdict) = match fact {
            AccessFact::Sets(setting, value) => {
                self.settings.sets(at, *setting, *value);
                return Ok(());
            }
            AccessFact::HasSet(setting) => {
                self.settings.has_set(at, *setting);
                return Ok(());
            }
            AccessFact::Login {
                asked,
                password,
                is_admitted,
            } => {
                let floor = self.settings.floor(asked.broker, asked.at);
                let check = |floor| self.login(*asked, *password, *is_admitted, floor);
                (Rule::Login, self.as_of(floor, check))
            }
            AccessFact::Intruded { is_served: false } => (Rule::Login, Ok(Some("logins-left-out"))),
            AccessFact::Intruded { is_served: true } => {
                let what = "a request is answered without a login".to_owned();
                (Rule::Login, Err(what))
            }
            AccessFact::Judged {
                asked,
                operation,
                topic,
                is_allowed,
            } => {
                // The forwarding node and the leader both judge.
                let floor = |broker| self.settings.floor(broker, asked.at);
                let floors = tunnelled(asked.at).into_iter().map(floor);
                let floor = floors.fold(floor(asked.broker), i64::min);
                let wish = (asked.user, *operation, topic.as_str());
                let check = |floor| self.judged(wish, floor, *is_allowed);
                (Rule::Rights, self.as_of(floor, check))
            }
            AccessFact::Used(usage) => {
                let verdict = self.quotas.check_pause(at, actor, *usage, &self.settings);
                self.count(at, Rule::Quota, verdict)?;
                let floor = self.settings.floor(usage.asked.broker, usage.asked.at);
                let check = |floor| self.quotas.check_delay(at, *usage, floor, &self.settings);
                let verdict = self.as_of(floor, check);
                self.quotas.count(at, *usage);
                (Rule::Quota, verdict)
            }
        };
        self.count(at, rule, verdict)
    }

    /// Checks an answer against the settings from an offset of the metadata on.
    fn as_of(&self, floor: i64, check: impl Fn(i64) -> Verdict) -> Verdict {
        let verdict = check(floor);
        let is_outdated = verdict.is_ok() && check(i64::MAX).is_err();
        self.excuses.grant(Excuse::LaggingMetadata, is_outdated);
        verdict
    }

    fn count(&mut self, at: Mono, rule: Rule, verdict: Verdict) -> Result<(), Violation> {
        if let Some(name) = verdict.map_err(|what| Violation::new(rule, at, what))? {
            *self.counts.entry(name).or_default() += 1;
        }
        Ok(())
    }

    fn login(&self, asked: Asked, password: Password, is_admitted: bool, floor: i64) -> Verdict {
        let (user, setting) = (asked.user, Setting::Password(asked.user));
        let values = if user == User::Pat {
            vec![Some(Password::OF_PLAIN.0)]
        } else {
            self.settings.values(setting, floor)
        };
        let fits = |value: &Option<u32>| (*value == Some(password.0)) == is_admitted;
        if !values.iter().any(fits) {
            let end = if is_admitted { "lets in" } else { "refuses" };
            return Err(format!(
                "broker {} {end} {user} with {password}, whose password is one of {values:?}",
                asked.broker.0
            ));
        }
        Ok(match (is_admitted, user) {
            _ if !values.iter().all(fits) => None,
            (true, User::Pat) => Some("logins-plain"),
            (true, User::Ann | User::Bob) => Some("logins-scram"),
            (false, _) if values.iter().all(Option::is_some) => Some("logins-wrong-password"),
            (false, _) => {
                let is_removed = values.iter().all(Option::is_none)
                    && self.settings.has_had(setting, password.0);
                is_removed.then_some("logins-removed-user")
            }
        })
    }

    fn judged(&self, wish: (User, Operation, &str), floor: i64, is_allowed: bool) -> Verdict {
        // Each ACL that applies and may be in force, and whether it surely is.
        let applying = self.settings.all().filter_map(|setting| {
            let Setting::Acl(acl) = setting else {
                return None;
            };
            let sure = self.settings.sure(setting, floor);
            (applies(acl, wish) && sure != Some(None)).then_some((acl, sure.is_some()))
        });
        let applying: Vec<(Acl, bool)> = applying.collect();
        let may = |allows| applying.iter().any(|(acl, _)| acl.allows == allows);
        let surely = |allows| applying.iter().any(|it| it.0.allows == allows && it.1);
        let (due, name) = if surely(false) {
            (false, "acls-denied")
        } else if !may(true) {
            (false, "acls-not-allowed")
        } else if surely(true) && !may(false) {
            (true, "acls-allowed")
        } else {
            return Ok(None);
        };
        if is_allowed == due {
            return Ok(Some(name));
        }
        let (user, operation, topic) = wish;
        let end = if is_allowed { "may" } else { "may not" };
        Err(format!(
            "{user} {end} {operation:?} {topic}; the ACLs, and whether they are surely in force: {applying:?}"
        ))
    }
}

fn applies(acl: Acl, (user, operation, topic): (User, Operation, &str)) -> bool {
    let is_named = if acl.is_prefixed {
        topic.starts_with(acl.name)
    } else {
        [topic, "*"].contains(&acl.name)
    };
    // Whoever may read or write may describe.
    let is_implied = acl.allows && operation == Operation::Describe;
    is_named
        && acl.user.is_none_or(|it| it == user)
        && (is_implied || acl.operation.is_none_or(|it| it == operation))
}
