//! Several targets as one, for a fuzzer that is guided by coverage.
//!
//! The first byte of an input chooses the target. Its highest bit says whether the checksums of the rest are repaired.

use std::path::Path;

use chronik_model::rng::Rng;

use crate::campaign::{Found, Life};
use crate::chance::index;
use crate::targets::all;

/// Each line has the name of a group, and behind a colon its targets.
const GROUPS: &str = include_str!("../groups.txt");
const REPAIRS: u8 = 0x80;

/// The targets of one group.
#[expect(missing_debug_implementations, reason = "targets are code")]
pub struct Group(Vec<Life>);

/// The name of the group that has this target.
#[must_use]
pub fn group_of(target: &str) -> Option<&'static str> {
    let mut groups = GROUPS.lines().filter_map(|it| it.split_once(':'));
    groups
        .find(|it| it.1.split(' ').any(|it| it == target))
        .map(|it| it.0)
}

impl Group {
    /// The group of this name, if there is one.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        let own = all()
            .into_iter()
            .filter(|it| group_of(it.1.name()) == Some(name));
        Some(Self(own.map(Life::new).collect())).filter(|it| !it.0.is_empty())
    }

    /// An input from the generator of one of the targets.
    pub fn generate(&mut self, seed: u64) -> Vec<u8> {
        let rng = &mut Rng::new(seed);
        let place = index(rng, self.0.len());
        let mut input = self.0[place].generate(rng);
        input.insert(0, place.to_le_bytes()[0] | REPAIRS);
        input
    }

    /// Hands an input to its target.
    ///
    /// # Errors
    /// It was not handled as it must be. The shrunk case is then saved below `folder`.
    pub fn run(&mut self, input: &[u8], folder: &Path) -> Result<(), Found> {
        let (first, rest) = input.split_first().unwrap_or((&0, &[]));
        let place = usize::from(first & !REPAIRS) % self.0.len();
        let (life, mut input) = (&mut self.0[place], rest.to_vec());
        if first & REPAIRS != 0 {
            life.seal(&mut input);
        }
        life.run(input, folder).map(drop)
    }
}
