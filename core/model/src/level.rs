//! The level of the feature `chronik.version`, which says which bytes a cluster may write and send.
//!
//! A node reads everything that it knows, and writes only what the level of its cluster allows.

use std::fmt;

/// A level of `chronik.version`. Each release that changes bytes has one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Level(pub u8);

impl Level {
    /// Name of the feature.
    pub const FEATURE: &str = "chronik.version";
    /// The level of metadata and of nodes that name none.
    pub const ZERO: Self = Self(0);
    /// Sick nodes are set aside, and leaders send records before followers ask for them.
    pub const ONE: Self = Self(1);
    /// The highest level that this program knows.
    pub const NEWEST: Self = Self::ONE;
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
