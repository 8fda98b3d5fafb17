//! Each rule of logins, ACLs and quotas with a history that breaks it, and a neighbour that does not.

use chronik_model::Mono;
use chronik_model::rights::Operation::{self, Describe, Read, Write};

use super::Access;
use crate::actor::{ActorId, BrokerId};
use crate::checker::Rule;
use crate::history::{AccessFact, Acl, Asked, Flow, Password, Setting, Usage, User};
use crate::world::Loss;

const PASSWORD: Setting = Setting::Password(User::Ann);
const QUOTA: Setting = Setting::Quota(User::Ann, Flow::Produce);
const ALLOW: Acl = Acl {
    allows: true,
    user: Some(User::Ann),
    operation: Some(Write),
    name: "orders",
    is_prefixed: false,
};
const DENY: Acl = Acl {
    allows: false,
    ..ALLOW
};

/// What happens. Each step takes 10 ms. Ann asks broker 0, at the beginning of the step.
#[derive(Debug, Clone, Copy)]
enum Step {
    /// A change that has no answer.
    Tries(Setting, Option<u32>),
    /// A change that is acknowledged, and that no broker has yet.
    Acked(Setting, Option<u32>),
    /// A change that is acknowledged, and that broker 0 has.
    Set(Setting, Option<u32>),
    /// Broker 1 answers in a tunnel from now on.
    Tunnel,
    /// The only broker.
    Loses(Loss),
    Waits(i64),
    Reconnects,
    Login(u32, bool),
    Intruded(bool),
    May(Operation, bool),
    /// Bytes, and the delay in ms.
    Uses(Flow, u64, u64),
}
use Step::{Acked, Intruded, Login, Loses, May, Reconnects, Set, Tries, Tunnel, Uses, Waits};

#[derive(Default)]
struct Bench {
    access: Access,
    now: Mono,
    offset: i64,
    connection: u32,
    tunnelled: Vec<BrokerId>,
}

impl Bench {
    fn step(&mut self, step: Step) -> Result<(), Rule> {
        let (user, broker, at) = (User::Ann, BrokerId(0), self.now.plus_ms(1));
        let asked = Asked { user, broker, at };
        self.now = self.now.plus_ms(10);
        match step {
            Tries(setting, value) => self.take(&AccessFact::Sets(setting, value))?,
            Acked(setting, value) => {
                self.step(Tries(setting, value))?;
                self.offset += 1;
                self.access.published(self.offset);
                self.take(&AccessFact::HasSet(setting))?;
            }
            Set(setting, value) => {
                self.step(Acked(setting, value))?;
                self.access.obeys(self.now, broker, self.offset);
            }
            Tunnel => self.tunnelled.push(BrokerId(1)),
            Loses(loss) => {
                self.access.lost(self.now, broker, loss, true);
                self.access.obeys(self.now, broker, self.offset);
            }
            Waits(ms) => self.now = self.now.plus_ms(ms),
            Reconnects => self.connection += 1,
            Login(number, is_admitted) => self.take(&AccessFact::Login {
                asked,
                password: Password(number),
                is_admitted,
            })?,
            Intruded(is_served) => self.take(&AccessFact::Intruded { is_served })?,
            May(operation, is_allowed) => self.take(&AccessFact::Judged {
                asked,
                operation,
                topic: "orders".to_owned(),
                is_allowed,
            })?,
            Uses(flow, bytes, delay_ms) => self.take(&AccessFact::Used(Usage {
                asked,
                connection: self.connection,
                flow,
                bytes,
                delay_ms,
            }))?,
        }
        Ok(())
    }

    fn take(&mut self, fact: &AccessFact) -> Result<(), Rule> {
        let tunnelled = |_| self.tunnelled.clone();
        let verdict = self.access.take((self.now, ActorId(0)), fact, tunnelled);
        verdict.map_err(|violation| violation.rule)
    }
}

fn judge(steps: &[Step]) -> Result<(), Rule> {
    let mut bench = Bench::default();
    steps.iter().try_for_each(|step| bench.step(*step))
}

#[track_caller]
fn holds(steps: &[Step]) {
    assert_eq!(judge(steps), Ok(()));
}

/// The last step breaks the rule.
#[track_caller]
fn breaks(rule: Rule, steps: &[Step]) {
    holds(&steps[..steps.len() - 1]);
    assert_eq!(judge(steps), Err(rule));
}

const fn set(acl: Acl) -> Step {
    Set(Setting::Acl(acl), Some(1))
}

const fn produces(bytes: u64, delay_ms: u64) -> Step {
    Uses(Flow::Produce, bytes, delay_ms)
}

#[test]
fn the_password_of_now_gets_in_and_no_other() {
    let first = Set(PASSWORD, Some(0));
    holds(&[Login(0, false), first, Login(0, true), Login(1, false)]);
    breaks(Rule::Login, &[Login(0, true)]);
    breaks(Rule::Login, &[first, Login(0, false)]);
    breaks(Rule::Login, &[first, Login(1, true)]);
    breaks(
        Rule::Login,
        &[first, Set(PASSWORD, Some(1)), Login(0, true)],
    );
    breaks(Rule::Login, &[first, Set(PASSWORD, None), Login(0, true)]);
}

#[test]
fn a_change_binds_a_broker_once_it_has_spread_there() {
    let (first, removed) = (Set(PASSWORD, Some(0)), Acked(PASSWORD, None));
    holds(&[first, removed, Login(0, true), Login(0, false)]);
    breaks(Rule::Login, &[first, removed, set(ALLOW), Login(0, true)]);
}

#[test]
fn a_change_without_an_answer_may_come_late_until_the_only_broker_dies() {
    let (late, removed) = (Tries(PASSWORD, Some(0)), Set(PASSWORD, None));
    let dies = Loses(Loss::Process);
    holds(&[late, removed, Login(0, false), Login(0, true)]);
    holds(&[late, dies, Login(0, true)]);
    breaks(Rule::Login, &[late, dies, removed, Login(0, true)]);
}

#[test]
fn only_a_new_disk_takes_users_away() {
    let (first, wiped) = (Set(PASSWORD, Some(0)), Loses(Loss::Directory));
    holds(&[first, wiped, Login(0, false)]);
    breaks(Rule::Login, &[first, wiped, Login(0, true)]);
    breaks(Rule::Login, &[first, Loses(Loss::Cache), Login(0, false)]);
}

#[test]
fn nothing_is_served_without_a_login() {
    breaks(Rule::Login, &[Intruded(false), Intruded(true)]);
}

#[test]
fn a_request_needs_an_allow_and_no_deny() {
    let (served, refused) = (May(Write, true), May(Write, false));
    holds(&[refused, set(ALLOW), served, set(DENY), refused]);
    breaks(Rule::Rights, &[served]);
    breaks(Rule::Rights, &[set(ALLOW), refused]);
    breaks(Rule::Rights, &[set(ALLOW), set(DENY), served]);
    let removed = Set(Setting::Acl(ALLOW), None);
    breaks(Rule::Rights, &[set(ALLOW), removed, served]);
    let perhaps = Tries(Setting::Acl(DENY), Some(1));
    holds(&[set(ALLOW), perhaps, served, refused]);
}

#[test]
fn an_acl_applies_to_its_user_operation_and_topics() {
    let named = |name, is_prefixed| Acl {
        name,
        is_prefixed,
        ..ALLOW
    };
    let of = |user, operation| Acl {
        user,
        operation,
        ..ALLOW
    };
    for (acl, applies) in [
        (named("*", false), true),
        (named("ord", true), true),
        (named("ord", false), false),
        (named("orders-old", true), false),
        (of(None, None), true),
        (of(Some(User::Bob), None), false),
        (of(None, Some(Read)), false),
    ] {
        let steps = [set(acl), May(Write, applies), May(Write, !applies)];
        breaks(Rule::Rights, &steps);
    }
    let steps = [set(ALLOW), set(DENY), May(Describe, false)];
    breaks(Rule::Rights, &steps);
}

#[test]
fn a_leader_behind_a_tunnel_may_lag() {
    holds(&[set(ALLOW), Tunnel, May(Write, false)]);
    breaks(Rule::Rights, &[Tunnel, May(Write, true)]);
}

#[test]
fn there_is_no_delay_without_a_quota() {
    let (limited, delayed) = (Set(QUOTA, Some(1_000)), produces(10, 5));
    holds(&[Tries(QUOTA, Some(1_000)), delayed]);
    breaks(Rule::Quota, &[produces(1 << 20, 0), delayed]);
    breaks(Rule::Quota, &[limited, Set(QUOTA, None), delayed]);
    breaks(Rule::Quota, &[limited, Uses(Flow::Fetch, 10, 5)]);
}

#[test]
fn the_delay_covers_what_is_beyond_the_burst() {
    let (limited, burst) = (Set(QUOTA, Some(1_000)), produces(1_000, 0));
    holds(&[limited, burst, produces(500, 490)]);
    breaks(Rule::Quota, &[limited, burst, produces(500, 400)]);
    breaks(Rule::Quota, &[limited, burst, Reconnects, burst]);
    holds(&[limited, burst, Waits(1_000), burst]);
    holds(&[limited, burst, Loses(Loss::Process), burst]);
    holds(&[burst, limited, burst]);
}

#[test]
fn a_connection_is_not_read_during_its_delay() {
    let limited = Set(QUOTA, Some(1_000));
    let (debt, next) = (produces(1_500, 500), produces(1, 500));
    breaks(Rule::Quota, &[limited, debt, Waits(400), next]);
    holds(&[limited, debt, Waits(500), next]);
    holds(&[limited, debt, Reconnects, next]);
    let other = Setting::Quota(User::Ann, Flow::Fetch);
    holds(&[limited, debt, Tries(other, Some(1)), next]);
}

#[test]
fn a_consumer_in_debt_gets_no_records_on_another_connection() {
    let limited = Set(Setting::Quota(User::Ann, Flow::Fetch), Some(1_000));
    let fetches = |bytes| Uses(Flow::Fetch, bytes, 900);
    holds(&[limited, fetches(1_500), Reconnects, fetches(0)]);
    let steps = [limited, fetches(1_500), Reconnects, fetches(100)];
    breaks(Rule::Quota, &steps);
}
