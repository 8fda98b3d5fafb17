//! The command line.

use std::path::PathBuf;
use std::time::Duration;

use super::stage::Lengths;
use super::three;

/// What to do.
#[derive(Debug)]
pub(crate) struct Options {
    /// Groups of workloads, or single ones; all without any.
    pub(super) only: Vec<String>,
    /// Of each system: 1 or 3.
    pub(super) nodes: u16,
    pub(super) has_kafka: bool,
    /// Where programs are that were built before.
    pub(super) binaries: Option<PathBuf>,
    pub(super) rounds: usize,
    seconds: f64,
    pub(super) quick: bool,
    /// Where single values go.
    pub(super) json: Option<PathBuf>,
    /// A race that was run before.
    pub(super) from: Option<PathBuf>,
    /// Put everything on the page.
    pub(super) write: bool,
    /// Where the servers' data is.
    pub(super) dir: Option<PathBuf>,
}

impl Options {
    pub(crate) fn parse(args: &[&str]) -> Result<Self, String> {
        let mut options = Self {
            only: Vec::new(),
            nodes: 1,
            has_kafka: true,
            binaries: None,
            rounds: ROUNDS,
            seconds: SECONDS,
            quick: args.contains(&"--quick"),
            json: None,
            from: None,
            write: false,
            dir: None,
        };
        if options.quick {
            (options.rounds, options.seconds) = (1, QUICK_SECONDS);
        }
        let has_length = options.quick || args.contains(&"--seconds");
        let mut args = args.iter();
        while let Some(arg) = args.next() {
            let mut value = || args.next().ok_or_else(|| format!("{arg} needs a value"));
            match *arg {
                "--quick" => {}
                "--nodes" => options.nodes = number(arg, value()?)?,
                "--without-kafka" => options.has_kafka = false,
                "--binaries" => options.binaries = Some(value()?.into()),
                "--write" => options.write = true,
                "--only" => options.only = value()?.split(',').map(str::to_owned).collect(),
                "--rounds" => options.rounds = number(arg, value()?)?,
                "--seconds" => options.seconds = number(arg, value()?)?,
                "--json" => options.json = Some(value()?.into()),
                "--from" => options.from = Some(value()?.into()),
                "--dir" => options.dir = Some(value()?.into()),
                unknown => return Err(format!("race knows no {unknown}")),
            }
        }
        if options.nodes == three::NODES && !has_length {
            options.seconds = SECONDS_OF_THREE;
        }
        options.check()?;
        Ok(options)
    }

    fn check(&self) -> Result<(), String> {
        if self.rounds == 0 || !(0.1..=600.0).contains(&self.seconds) {
            return Err("--rounds is at least 1, --seconds from 0.1 to 600".to_owned());
        }
        if ![1, three::NODES].contains(&self.nodes) {
            return Err("--nodes is 1 or 3".to_owned());
        }
        if self.write && !self.has_kafka {
            return Err(
                "the page compares with Kafka: leave out --write or --without-kafka".to_owned(),
            );
        }
        if self.write && self.nodes == 1 && self.from.is_none() && !self.is_full_length(self.rounds)
        {
            return Err(format!(
                "--write is for at least {ROUNDS} rounds at full length"
            ));
        }
        Ok(())
    }

    /// Whether what is measured in so many rounds may stand for the project.
    pub(super) fn is_whole(&self, rounds: usize) -> bool {
        self.only.is_empty() && self.has_kafka && self.is_full_length(rounds)
    }

    fn is_full_length(&self, rounds: usize) -> bool {
        !self.quick && rounds >= ROUNDS && self.seconds >= SECONDS
    }

    pub(super) fn lengths(&self) -> Lengths {
        let warm_up = if self.quick { 1.0 } else { WARM_UP_SECONDS };
        Lengths {
            measure: Duration::from_secs_f64(self.seconds),
            settle: Duration::from_secs_f64((self.seconds / 4.0).min(SETTLE_SECONDS)),
            warm_up: Duration::from_secs_f64(warm_up),
            divisor: if self.quick { 10 } else { 1 },
            idle: Duration::from_secs_f64(if self.quick { 1.0 } else { IDLE_SECONDS }),
        }
    }

    /// For the report.
    pub(super) const fn seconds(&self) -> f64 {
        self.seconds
    }
}

fn number<T: std::str::FromStr>(option: &str, text: &str) -> Result<T, String> {
    text.parse()
        .map_err(|_not_one| format!("{option} takes a number, not {text}"))
}

const ROUNDS: usize = 5;
const SECONDS: f64 = 1.2;
const SECONDS_OF_THREE: f64 = 2.0;
const QUICK_SECONDS: f64 = 2.0;
const SETTLE_SECONDS: f64 = 0.6;
const WARM_UP_SECONDS: f64 = 4.5;
const IDLE_SECONDS: f64 = 4.0;

#[cfg(test)]
mod tests {
    use super::Options;

    #[test]
    fn the_page_is_written_from_races_of_full_length_only() {
        let check = |args: &[&str], works: bool| {
            assert_eq!(Options::parse(args).is_ok(), works, "{args:?}");
        };
        check(&[], true);
        check(&["--write"], true);
        check(&["--write", "--rounds", "7"], true);
        check(&["--write", "--rounds", "4"], false);
        check(&["--write", "--quick"], false);
        check(&["--write", "--seconds", "1"], false);
        check(&["--write", "--only", "P1"], true);
        check(&["--write", "--only", "P1", "--rounds", "4"], false);
        check(&["--write", "--from", "race.json"], true);
        check(&["--quick", "--only", "P1,P2 8 x 64"], true);
        check(&["--rounds"], false);
        check(&["--rounds", "0"], false);
        check(&["--seconds", "soon"], false);
        check(&["--fast"], false);
    }

    #[test]
    fn three_nodes_go_on_the_page_only_with_kafka() {
        let works = |args: &str| Options::parse(&args.split(' ').collect::<Vec<_>>()).is_ok();
        assert!(works("--nodes 3 --quick --write"));
        assert!(works("--nodes 3 --without-kafka --only L1"));
        assert!(!works("--nodes 3 --without-kafka --write"));
        assert!(works("--nodes 3 --only L1 --write"));
        assert!(!works("--nodes 2"));
    }

    #[test]
    fn quick_is_one_short_round() {
        let options = Options::parse(&["--quick", "--seconds", "1"]).unwrap();
        assert_eq!(options.rounds, 1);
        assert_eq!(options.lengths().measure.as_secs_f64(), 1.0);
        assert_eq!(Options::parse(&["--quick"]).unwrap().seconds(), 2.0);
    }
}
