//! The workloads, goals and rows of the page, as `plan.toml` has them.

use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::time::Duration;

use serde::Deserialize;

use crate::goals::Bound;
use crate::names::{Metric, Product, Race, Subject, System};
use crate::three::{Fault, JavaLoad, Scene, Victim};

/// A topic with so many partitions slows down the workloads that follow it.
const MANY_PARTITIONS: u32 = 1_000;

/// Everything about one race.
#[derive(Debug, Deserialize)]
pub(crate) struct Plan {
    pub(crate) lives: Vec<Life>,
    /// Names of workloads or groups with `, ` between them, a metric, and its bounds.
    pub(crate) goals: Vec<(String, Metric, Bound, BTreeMap<Subject, f64>)>,
    pub(crate) page: Vec<PageRow>,
    /// The figures of the page that README.md repeats, each by the id of its workload.
    #[serde(default)]
    pub(crate) readme: Vec<(String, Metric)>,
    /// What README.md calls a workload, by its id, where the words of the page need the id or another row.
    pub(crate) readme_words: BTreeMap<String, String>,
}

/// The id of a workload, what the page calls it, and the figures that the page shows.
pub(crate) type PageRow = (String, String, Vec<Metric>);

/// Workloads that share the processes of a server.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Life {
    pub(crate) name: String,
    /// Who runs the workloads that do not say otherwise.
    pub(crate) systems: Vec<System>,
    /// So much longer every flush takes.
    pub(crate) flush_delay_ms: u64,
    /// The nodes have a second listener, with TLS.
    pub(crate) has_tls: bool,
    /// Further keys of the servers.
    pub(crate) settings: Vec<(String, String)>,
    /// Loads that a JVM needs to compile paths which the usual warm-up leaves out.
    pub(crate) warm_up: Vec<String>,
    /// The topic `old`, which is filled before the workloads. For one node only.
    pub(crate) old: Option<OldTopic>,
    pub(crate) workloads: Vec<Workload>,
    /// All rounds of the race, if they share one start and one warm-up.
    #[serde(skip)]
    pub(crate) rounds: Option<usize>,
}

/// A topic, and the arguments of `chronik-bench` that fill it.
#[derive(Debug, Clone, Deserialize)]
pub(crate) struct OldTopic {
    pub(crate) partitions: u32,
    pub(crate) records: u32,
    pub(crate) load: String,
}

/// One thing that is measured.
#[derive(Debug, Clone, Deserialize)]
pub(crate) struct Workload {
    /// The group, a blank, and what tells it from the others of the group.
    pub(crate) id: String,
    #[serde(default = "one")]
    pub(crate) partitions: u32,
    /// Settings of its topic.
    #[serde(default)]
    pub(crate) config: BTreeMap<String, String>,
    /// Its Java clients connect with TLS.
    #[serde(default)]
    pub(crate) has_tls: bool,
    /// A command of `chronik` that runs again and again during the load. For one node only.
    pub(crate) beside: Option<String>,
    /// Who runs it, in place of the systems of its life.
    pub(crate) systems: Option<Vec<System>>,
    /// Who runs it besides.
    pub(crate) also: Option<System>,
    #[serde(flatten)]
    pub(crate) kind: Kind,
}

/// What is done. A string holds arguments of `chronik-bench`.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Kind {
    /// A load for the length of a measurement.
    Load(String),
    /// One node: 3 million records are written, and read from the page cache.
    Read(String),
    /// One node: a load while a consumer reads 1 GB from disk.
    BesideColdRead(String),
    /// One node: 1 GB is written, and searched for this word once the server rests.
    Search(String),
    /// One node: so many connections that say nothing.
    IdleConnections(u32),
    /// One node: so many topics one after the other, each with a first record.
    CreateTopics(u32),
    /// One node: SIGKILL under load and a start at once, with so many other partitions.
    Restart { partitions: u32 },
    /// One node: nothing to do.
    Idle { partitions: u32 },
    /// Three nodes: a load at a fixed rate, while segments roll.
    Steady(String),
    /// Three nodes: a load while a round trip between nodes takes 2 ms.
    Far(String),
    /// Three nodes: a fault under a light load. Without a victim it hits a node that both leads and follows.
    Sick {
        fault: Fault,
        victim: Option<Victim>,
    },
    /// Three nodes: SIGKILL under load.
    Kill(Victim),
    /// Three nodes: a load of Kafka's own tool.
    Java(JavaLoad),
    /// Three nodes: SIGKILL of the leader under a light load of that tool.
    JavaKill {},
    /// Three nodes: Java's producers and consumers.
    Clients(Scene),
}

impl Plan {
    pub(crate) fn of(race: Race) -> &'static Self {
        static PLANS: LazyLock<BTreeMap<Race, Plan>> = LazyLock::new(|| {
            toml::from_str(include_str!("../plan.toml")).expect("tests read plan.toml")
        });
        &PLANS[&race]
    }

    pub(crate) fn workloads(&self) -> impl Iterator<Item = &Workload> {
        self.lives.iter().flat_map(|life| &life.workloads)
    }

    /// The lives with only the workloads of these groups or ids; all without any. Fails on a name of nothing.
    pub(crate) fn choose(&self, names: &[String]) -> Result<Vec<Life>, String> {
        let is_unknown = |name: &&String| !self.workloads().any(|it| it.is_called(name));
        if let Some(name) = names.iter().find(is_unknown) {
            let known: Vec<_> = self.workloads().map(|it| it.id.as_str()).collect();
            let known = known.join(", ");
            return Err(format!("no workload is called {name}; there are: {known}"));
        }
        let is_chosen =
            |it: &Workload| names.is_empty() || names.iter().any(|name| it.is_called(name));
        Ok(self
            .lives
            .iter()
            .filter_map(|life| life.with(is_chosen))
            .collect())
    }

    /// Whether the page shows a p99 of this workload.
    pub(crate) fn shows_p99(&self, id: &str) -> bool {
        let mut rows = self.page.iter();
        rows.any(|(row, _, metrics)| row == id && metrics.contains(&Metric::P99Ms))
    }

    /// The workloads and systems of the page, with as few starts as they allow: each costs Kafka a warm-up.
    pub(crate) fn for_manual(&self, rounds: usize) -> Vec<Life> {
        let is_shown = |it: &Workload| self.page.iter().any(|row| row.0 == it.id);
        let mut lives: Vec<Life> = Vec::new();
        for mut life in self.lives.iter().filter_map(|it| it.with(is_shown)) {
            for workload in &mut life.workloads {
                let systems = workload.systems.get_or_insert_with(|| life.systems.clone());
                systems.extend(workload.also.take());
                systems.retain(|it| ![System::ChronikLazy, System::Reference].contains(it));
            }
            life.share_rounds(rounds);
            match lives.iter_mut().find(|it| it.is_plain() && life.is_plain()) {
                Some(first) => {
                    first.name = format!("{} + {}", first.name, life.name);
                    first.workloads.append(&mut life.workloads);
                    first.workloads.sort_by_key(Workload::is_wide);
                }
                None => lives.push(life),
            }
        }
        lives
    }
}

impl Life {
    /// The measurements of one start in their order, each with the number of its earlier rounds there. A wide topic
    /// comes after all rounds of the workloads before it.
    pub(crate) fn schedule(&self) -> impl Iterator<Item = (usize, &Workload)> {
        let parts = self.workloads.chunk_by(|_, next| !next.is_wide());
        parts.flat_map(|part| {
            (0..self.rounds.unwrap_or(1))
                .flat_map(move |round| part.iter().map(move |it| (round, it)))
        })
    }

    /// Lets all rounds share one start, if its workloads allow that. One that lasts has a single round.
    pub(crate) fn share_rounds(&mut self, rounds: usize) {
        let is_repeatable = self.workloads.iter().all(Workload::is_repeatable);
        self.rounds = is_repeatable.then_some(if self.is_lasting() { 1 } else { rounds });
    }

    pub(crate) fn is_lasting(&self) -> bool {
        self.workloads.iter().any(Workload::is_lasting)
    }

    /// Whether all its rounds can run on any server with the usual setup.
    const fn is_plain(&self) -> bool {
        self.rounds.is_some()
            && self.flush_delay_ms == 0
            && !self.has_tls
            && self.settings.is_empty()
            && self.warm_up.is_empty()
            && self.old.is_none()
            && !self.is_java()
    }

    /// Whether Kafka's own tool makes its loads. They have a warm-up of their own, which all their rounds share.
    pub(crate) const fn is_java(&self) -> bool {
        matches!(
            self.workloads.as_slice(),
            [
                Workload {
                    kind: Kind::Java(_) | Kind::JavaKill {},
                    ..
                },
                ..
            ]
        )
    }

    /// The same with only some of its workloads; `None` without any.
    pub(crate) fn with(&self, is_kept: impl Fn(&Workload) -> bool) -> Option<Self> {
        let mut life = self.clone();
        life.workloads.retain(is_kept);
        (!life.workloads.is_empty()).then_some(life)
    }

    /// The workloads that a product runs; `None` without any.
    pub(crate) fn of(&self, product: Product) -> Option<Self> {
        self.with(|it| !self.systems(it, product).is_empty())
    }

    /// The promises under which a product runs a workload. The product's default is Chronik's first, and Kafka's last.
    pub(crate) fn systems(&self, workload: &Workload, product: Product) -> Vec<System> {
        let listed = workload.systems.as_ref().unwrap_or(&self.systems);
        let runs = |&it: &System| {
            let named = if it == System::Before {
                System::Chronik
            } else {
                it
            };
            listed.contains(&named) || workload.also == Some(named)
        };
        let all = System::ALL.iter().copied().filter(runs);
        all.filter(|it| it.product() == product).collect()
    }

    pub(crate) const fn flush_delay(&self) -> Duration {
        Duration::from_millis(self.flush_delay_ms)
    }

    /// Whether each node needs a network namespace.
    pub(crate) fn is_apart(&self) -> bool {
        let mut all = self.workloads.iter();
        all.any(|it| it.is_fault() || matches!(it.kind, Kind::Far(_)))
    }
}

impl Workload {
    /// Whether this is its id, or its group: `P1` of `P1 c=16`.
    pub(crate) fn is_called(&self, name: &str) -> bool {
        self.id == name || self.id.split(' ').next() == Some(name)
    }

    /// Its topic for a system. Rounds on one server share it, so that partitions do not add up.
    pub(crate) fn topic(&self, system: System) -> String {
        format!("{}-{}", self.id, system as u8).replace([' ', '=', '/'], "-")
    }

    /// Whether it leaves the servers fit for another round.
    const fn is_repeatable(&self) -> bool {
        matches!(
            self.kind,
            Kind::Load(_)
                | Kind::Steady(_)
                | Kind::Read(_)
                | Kind::BesideColdRead(_)
                | Kind::Java(_)
                | Kind::JavaKill {}
                | Kind::Clients(_)
        )
    }

    /// Whether it takes minutes.
    pub(crate) const fn is_lasting(&self) -> bool {
        matches!(self.kind, Kind::Clients(Scene::Lasting(_)))
    }

    const fn is_wide(&self) -> bool {
        self.partitions >= MANY_PARTITIONS
    }

    /// Whether it harms one of three nodes.
    pub(crate) const fn is_fault(&self) -> bool {
        matches!(self.kind, Kind::Sick { .. } | Kind::Kill(_))
    }
}

const fn one() -> u32 {
    1
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::Race::{Day, One, Three};
    use super::{Kind, Plan, Product, System};

    #[test]
    fn names_choose_groups_and_single_workloads() {
        let count = |race, names: &[&str]| {
            let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
            let lives = Plan::of(race).choose(&names)?;
            Ok::<usize, String>(lives.iter().map(|it| it.workloads.len()).sum())
        };
        assert_eq!(count(One, &[]), Ok(Plan::of(One).workloads().count()));
        assert_eq!(count(One, &["P1 c=16"]), Ok(1));
        assert_eq!(count(One, &["P2"]), Ok(4));
        assert_eq!(count(One, &["P2", "P2 8 x 64"]), Ok(4));
        assert_eq!(count(Three, &["L1"]), Ok(2));
        assert!(count(One, &["P9"]).is_err());
        assert!(count(Three, &["F1"]).unwrap_err().contains("P1 c=16"));
    }

    #[test]
    fn the_manual_has_its_rows_with_few_starts_and_wide_topics_last() {
        let check = |race, starts: &[(&str, Option<usize>)]| {
            let (plan, lives) = (Plan::of(race), Plan::of(race).for_manual(3));
            assert_eq!(
                Vec::from_iter(lives.iter().map(|it| (&*it.name, it.rounds))),
                starts
            );
            // One row of each table is measured besides.
            let count: usize = lives.iter().map(|it| it.workloads.len()).sum();
            assert_eq!(count, plan.page.len() - 1);
            assert!(lives.iter().all(|it| it.of(Product::Reference).is_none()));
            let loads = &lives[0];
            let systems = |product| loads.systems(&loads.workloads[0], product);
            assert_eq!(systems(Product::Chronik), [System::Chronik]);
            assert_eq!(systems(Product::Kafka), [System::KafkaSync, System::Kafka]);
            assert_eq!(loads.schedule().count(), 3 * loads.workloads.len());
            assert!(
                loads
                    .schedule()
                    .is_sorted_by_key(|(round, it)| (it.is_wide(), round))
            );
        };
        check(
            One,
            &[
                ("P1 + P2 + P3 + P5 + F", Some(3)),
                ("S1 5 ms", Some(3)),
                ("M", None),
            ],
        );
        check(
            Three,
            &[
                ("all loads", Some(3)),
                ("D1 5 ms", Some(3)),
                ("apart", None),
                ("Java", Some(3)),
                ("Java kill", Some(3)),
            ],
        );
    }

    #[test]
    fn ids_and_names_of_lives_are_unique() {
        for plan in [One, Three, Day].map(Plan::of) {
            let (mut ids, mut names) = (BTreeSet::new(), BTreeSet::new());
            assert!(
                plan.workloads()
                    .all(|it| ids.insert(it.topic(System::Kafka)))
            );
            let is_legal = |it: char| it.is_ascii_alphanumeric() || it == '-';
            assert!(ids.iter().all(|it| it.chars().all(is_legal)), "{ids:?}");
            assert!(plan.lives.iter().all(|it| names.insert(&it.name)));
        }
    }

    #[test]
    fn arguments_leave_time_and_topic_to_the_runner() {
        for workload in [One, Three, Day]
            .map(Plan::of)
            .into_iter()
            .flat_map(Plan::workloads)
        {
            if let Kind::Load(args) | Kind::Read(args) = &workload.kind {
                let is_taken = |arg| ["-d", "--warmup", "--topic", "-b", "--json"].contains(&arg);
                assert!(!args.split(' ').any(is_taken), "{}", workload.id);
            }
        }
    }

    #[test]
    fn syncing_comes_before_its_opposite() {
        for life in [One, Three].map(|race| &Plan::of(race).lives[0]) {
            let both = life.systems(&life.workloads[0], Product::Kafka);
            assert_eq!(both, [System::KafkaSync, System::Kafka]);
        }
    }
}
