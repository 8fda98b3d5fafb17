//! Runs that once went wrong, kept as text so that they never do again.
//!
//! ```text
//! # What it guards against, in words.
//! test        the_machine_does_it_right
//! seed        42
//! operations  300
//! duration    12.5s
//! idle        1 4 5
//! brokers     3
//! transactions
//! access
//! sickness
//! fault       12.000345678s broker 0 power for 4ms chance 0x1f2e3d
//! ```
//!
//! Only `seed` and `operations` have to be there. `idle` are the clients that do nothing. There is one
//! broker where `brokers` does not say otherwise, and no transactional client without `transactions`. `access` adds logins, ACLs,
//! quotas, forwarding and a restore, and `sickness` lasting faults. With `upgrade` the run begins below the newest level, and is raised.
//! `tiering` adds a bucket, `queues` share groups and streams groups, `overload` clients that send too much, and `staging` racks
//! and staged topics. A file without `fault` lines and without `faults none` has the faults that its seed draws;
//! `faults crash,torn` has those of some kinds drawn. Each `test` names a test that fails without the fix;
//! `cargo xtask tidy` wants one in every scenario that is kept.

use std::collections::BTreeSet;
use std::fmt;

use chronik_model::Mono;
use thiserror::Error;

use crate::actor::BrokerId;
use crate::plan::{Fault, FaultKind, Plan};

/// A run that is kept.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Scenario {
    /// What it guards against.
    pub guards: String,
    /// Tests that guard against the same, whatever history the seed has.
    pub tests: Vec<String>,
    /// The seed.
    pub seed: u64,
    /// Client operations.
    pub operations: u64,
    /// Brokers there are.
    pub brokers: u16,
    /// Whether there are transactional clients.
    pub has_transactions: bool,
    /// Whether there are logins, ACLs, quotas, forwarding and a restore.
    pub has_access: bool,
    /// Whether it is set up for lasting faults.
    pub has_sickness: bool,
    /// Whether it begins below the newest level of `chronik.version`.
    pub has_upgrade: bool,
    /// Whether it has a bucket and tiered topics.
    pub has_tiering: bool,
    /// Whether it has share groups and streams groups.
    pub has_queues: bool,
    /// Whether clients send more than disks and links take.
    pub has_overload: bool,
    /// Whether it has racks and staged topics.
    pub has_staging: bool,
    /// How long clients work, in ns; as long as the seed says for `None`.
    pub duration_ns: Option<u64>,
    /// Clients that do nothing, by number.
    pub idle: BTreeSet<u16>,
    /// What goes wrong.
    pub faults: Faults,
}

/// What goes wrong in a scenario.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Faults {
    /// These, at these times.
    Listed(Plan),
    /// What the seed draws from these kinds.
    Drawn(Vec<FaultKind>),
}

/// A line that is not understood.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("line {line}: {what}")]
pub struct ScenarioError {
    line: usize,
    what: String,
}

impl Scenario {
    /// Reads a scenario.
    ///
    /// # Errors
    /// The first line that is not understood; line 0 stands for one that is missing.
    pub fn parse(text: &str) -> Result<Self, ScenarioError> {
        let mut draft = Draft::default();
        for (number, line) in (1..).zip(text.lines()) {
            draft
                .take(line.trim())
                .map_err(|what| ScenarioError { line: number, what })?;
        }
        draft
            .finish()
            .map_err(|what| ScenarioError { line: 0, what })
    }
}

impl fmt::Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for line in self.guards.lines() {
            writeln!(f, "# {line}")?;
        }
        for test in &self.tests {
            writeln!(f, "test        {test}")?;
        }
        writeln!(f, "seed        {}", self.seed)?;
        writeln!(f, "operations  {}", self.operations)?;
        if self.brokers > 1 {
            writeln!(f, "brokers     {}", self.brokers)?;
        }
        if self.has_transactions {
            writeln!(f, "transactions")?;
        }
        if self.has_access {
            writeln!(f, "access")?;
        }
        if self.has_sickness {
            writeln!(f, "sickness")?;
        }
        if self.has_upgrade {
            writeln!(f, "upgrade")?;
        }
        if self.has_tiering {
            writeln!(f, "tiering")?;
        }
        if self.has_queues {
            writeln!(f, "queues")?;
        }
        if self.has_overload {
            writeln!(f, "overload")?;
        }
        if self.has_staging {
            writeln!(f, "staging")?;
        }
        if let Some(duration) = self.duration_ns {
            writeln!(f, "duration    {duration}ns")?;
        }
        if !self.idle.is_empty() {
            let idle: Vec<_> = self.idle.iter().map(ToString::to_string).collect();
            writeln!(f, "idle        {}", idle.join(" "))?;
        }
        match &self.faults {
            Faults::Drawn(kinds) => {
                let names: Vec<_> = kinds.iter().map(|kind| kind.name()).collect();
                let names = if names.is_empty() {
                    "none".to_owned()
                } else {
                    names.join(",")
                };
                writeln!(f, "faults      {names}")
            }
            Faults::Listed(plan) if plan.faults.is_empty() => writeln!(f, "faults      none"),
            Faults::Listed(plan) => plan
                .faults
                .iter()
                .try_for_each(|fault| writeln!(f, "fault       {}", Told(fault))),
        }
    }
}

/// A fault on its line.
struct Told<'a>(&'a Fault);

impl fmt::Display for Told<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Fault {
            at,
            broker,
            kind,
            lasts_ns,
            seed,
        } = self.0;
        write!(
            f,
            "{}ns broker {} {kind} for {lasts_ns}ns chance {seed:#x}",
            at.0, broker.0
        )
    }
}

/// A scenario that is being read.
#[derive(Debug, Default)]
struct Draft {
    guards: Vec<String>,
    tests: Vec<String>,
    seed: Option<u64>,
    operations: Option<u64>,
    brokers: Option<u16>,
    transactions: Option<()>,
    access: Option<()>,
    sickness: Option<()>,
    upgrade: Option<()>,
    tiering: Option<()>,
    queues: Option<()>,
    overload: Option<()>,
    staging: Option<()>,
    duration_ns: Option<u64>,
    idle: BTreeSet<u16>,
    kinds: Option<Vec<FaultKind>>,
    listed: Vec<Fault>,
}

impl Draft {
    fn take(&mut self, line: &str) -> Result<(), String> {
        if let Some(words) = line.strip_prefix('#') {
            self.guards.push(words.trim().to_owned());
            return Ok(());
        }
        let (key, value) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
        let value = value.trim();
        match key {
            "" => Ok(()),
            "test" => {
                self.tests.push(value.to_owned());
                Ok(())
            }
            "seed" => once(&mut self.seed, key, parse_number(value)?),
            "operations" => once(&mut self.operations, key, parse_number(value)?),
            "brokers" => {
                let brokers = u16::try_from(parse_number(value)?);
                let brokers = brokers
                    .ok()
                    .filter(|brokers| (1..=MOST_BROKERS).contains(brokers));
                let brokers =
                    brokers.ok_or_else(|| format!("there can be 1 to {MOST_BROKERS} brokers"))?;
                once(&mut self.brokers, key, brokers)
            }
            "transactions" if value.is_empty() => once(&mut self.transactions, key, ()),
            "access" if value.is_empty() => once(&mut self.access, key, ()),
            "sickness" if value.is_empty() => once(&mut self.sickness, key, ()),
            "upgrade" if value.is_empty() => once(&mut self.upgrade, key, ()),
            "tiering" if value.is_empty() => once(&mut self.tiering, key, ()),
            "queues" if value.is_empty() => once(&mut self.queues, key, ()),
            "overload" if value.is_empty() => once(&mut self.overload, key, ()),
            "staging" if value.is_empty() => once(&mut self.staging, key, ()),
            "duration" => once(&mut self.duration_ns, key, parse_time(value)?),
            "idle" => {
                let numbers = value.split_whitespace().map(str::parse::<u16>);
                let numbers: Result<Vec<_>, _> = numbers.collect();
                let numbers = numbers.map_err(|error| format!("{value:?}: {error}"))?;
                self.idle.extend(numbers);
                Ok(())
            }
            "faults" => once(&mut self.kinds, key, parse_kinds(value)?),
            "fault" => {
                self.listed.push(parse_fault(value)?);
                Ok(())
            }
            other => Err(format!(
                "{other:?} is none of test, seed, operations, brokers, transactions, access, sickness, upgrade, tiering, queues, overload, staging, duration, idle, faults and fault"
            )),
        }
    }

    fn finish(mut self) -> Result<Scenario, String> {
        if self.guards.is_empty() {
            return Err("no comment says what it guards against".to_owned());
        }
        let faults = match (self.kinds, self.listed.is_empty()) {
            (Some(_), false) => {
                return Err("faults are drawn (`faults`) or listed (`fault`), not both".to_owned());
            }
            (Some(kinds), true) if kinds.is_empty() => Faults::Listed(Plan::default()),
            (Some(kinds), true) => Faults::Drawn(kinds),
            (None, true) => Faults::Drawn(all_kinds()),
            (None, false) => {
                self.listed.sort_by_key(|fault| (fault.at, fault.seed));
                Faults::Listed(Plan {
                    faults: self.listed,
                })
            }
        };
        Ok(Scenario {
            guards: self.guards.join("\n"),
            tests: self.tests,
            seed: self.seed.ok_or("there is no `seed`")?,
            operations: self.operations.ok_or("there is no `operations`")?,
            brokers: self.brokers.unwrap_or(1),
            has_transactions: self.transactions.is_some(),
            has_access: self.access.is_some(),
            has_sickness: self.sickness.is_some(),
            has_upgrade: self.upgrade.is_some(),
            has_tiering: self.tiering.is_some(),
            has_queues: self.queues.is_some(),
            has_overload: self.overload.is_some(),
            has_staging: self.staging.is_some(),
            duration_ns: self.duration_ns,
            idle: self.idle,
            faults,
        })
    }
}

/// Brokers of a run, at most.
pub const MOST_BROKERS: u16 = 7;

fn once<T>(field: &mut Option<T>, key: &str, value: T) -> Result<(), String> {
    match field.replace(value) {
        None => Ok(()),
        Some(_) => Err(format!("{key} stands there twice")),
    }
}

/// Every kind of fault.
#[must_use]
pub fn all_kinds() -> Vec<FaultKind> {
    FaultKind::ALL.iter().map(|(kind, _)| *kind).collect()
}

/// Kinds of faults as the command line and scenarios have them: names, `all` or `none`.
///
/// # Errors
/// The first name that is none.
pub fn parse_kinds(text: &str) -> Result<Vec<FaultKind>, String> {
    match text {
        "all" => Ok(all_kinds()),
        "none" => Ok(Vec::new()),
        names => names.split(',').map(|name| name.trim().parse()).collect(),
    }
}

fn parse_fault(text: &str) -> Result<Fault, String> {
    let words: Vec<&str> = text.split_whitespace().collect();
    let [at, "broker", broker, kind, "for", lasts, "chance", seed] = words.as_slice() else {
        return Err(format!(
            "{text:?} is not of the form `12.5s broker 0 crash for 4ms chance 0x1f`"
        ));
    };
    let broker = parse_number(broker)?;
    Ok(Fault {
        at: Mono(parse_time(at)?),
        broker: BrokerId(
            u16::try_from(broker).map_err(|error| format!("broker {broker}: {error}"))?,
        ),
        kind: kind.parse()?,
        lasts_ns: parse_time(lasts)?,
        seed: parse_number(seed)?,
    })
}

/// A number, decimal or hexadecimal.
fn parse_number(text: &str) -> Result<u64, String> {
    let parsed = match text.strip_prefix("0x") {
        Some(digits) => u64::from_str_radix(digits, 16),
        None => text.parse(),
    };
    parsed.map_err(|error| format!("{text:?} is no number: {error}"))
}

/// A time with its unit, in ns.
fn parse_time(text: &str) -> Result<u64, String> {
    const UNITS: [(&str, u64); 4] = [
        ("ns", 1),
        ("us", 1_000),
        ("ms", 1_000_000),
        ("s", 1_000_000_000),
    ];
    let unit = UNITS
        .iter()
        .find_map(|(name, factor)| Some((text.strip_suffix(name)?, *factor)));
    let (digits, factor) = unit.ok_or_else(|| format!("{text:?} has no unit: ns, us, ms or s"))?;
    let (whole, part) = digits.split_once('.').unwrap_or((digits, ""));
    let mut time = parse_number(whole)?.checked_mul(factor);
    let mut weight = factor;
    for digit in part.chars() {
        let digit = digit
            .to_digit(10)
            .ok_or_else(|| format!("{text:?} is no time"))?;
        weight /= 10;
        time = time.and_then(|time| time.checked_add(u64::from(digit) * weight));
    }
    time.ok_or_else(|| format!("{text:?} is too long a time"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "\
# A lost write.
# In two lines.
test        no_write_is_lost
seed        42
operations  300
transactions
access
duration    12500000000ns
idle        1 4
fault       12000345678ns broker 0 power for 4000000ns chance 0x1f
fault       20000000000ns broker 0 half-open for 1ns chance 0x0
";

    #[test]
    fn what_is_written_is_read() {
        let scenario = Scenario::parse(TEXT).unwrap();
        assert_eq!(scenario.to_string(), TEXT);
        assert_eq!(scenario.guards, "A lost write.\nIn two lines.");
    }

    #[test]
    fn faults_are_listed_or_drawn() {
        let parse = |lines: &str| Scenario::parse(&format!("# x\nseed 1\noperations 2\n{lines}"));
        let faults = |lines| parse(lines).unwrap().faults;
        assert_eq!(faults(""), Faults::Drawn(all_kinds()));
        assert_eq!(faults("faults all"), Faults::Drawn(all_kinds()));
        assert_eq!(faults("faults none"), Faults::Listed(Plan::default()));
        let two = vec![FaultKind::Crash, FaultKind::HalfOpen];
        assert_eq!(faults("faults crash,half-open"), Faults::Drawn(two));
        let none = parse("faults none").unwrap();
        assert_eq!(Scenario::parse(&none.to_string()), Ok(none));
    }

    #[test]
    fn times_have_units() {
        for (text, ns) in [
            ("7ns", 7),
            ("1.5us", 1_500),
            ("12.000345678s", 12_000_345_678),
            ("4ms", 4_000_000),
        ] {
            assert_eq!(parse_time(text), Ok(ns), "{text}");
        }
        for text in ["7", "s", "x s", "1.xs", "99999999999999999s"] {
            assert!(parse_time(text).is_err(), "{text}");
        }
    }

    #[test]
    fn errors_name_the_line() {
        for (text, told) in [
            ("seed 1\noperations 1", "line 0: no comment says"),
            ("# x\noperations 1", "line 0: there is no `seed`"),
            ("# x\nseed 1\nseed 2", "line 3: seed stands there twice"),
            ("# x\nsed 1", "line 2: \"sed\" is none of"),
            ("# x\nseed x", "line 2: \"x\" is no number"),
            (
                "# x\nfault 1s crash",
                "line 2: \"1s crash\" is not of the form",
            ),
            (
                "# x\nfault 1s broker 0 smash for 1s chance 0",
                "line 2: no fault is called \"smash\"",
            ),
            (
                "# x\nseed 1\noperations 1\nfaults all\nfault 1s broker 0 crash for 1s chance 0",
                "line 0: faults are drawn",
            ),
        ] {
            let error = Scenario::parse(text).unwrap_err().to_string();
            assert!(error.starts_with(told), "{error}");
        }
    }
}
