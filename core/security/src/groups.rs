//! The groups of a client. ACLs name them as principals of the type `Group`.

use std::fmt;
use std::sync::Arc;

/// How the principal of a group begins.
pub const GROUP_PREFIX: &str = "Group:";
/// Most groups of one client. Its connection keeps them.
const MAX_GROUPS: usize = 1_000;
/// Most bytes of their names together.
const MAX_BYTES: usize = 32_000;

/// The groups that a client is in.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Groups {
    /// It has no bearer token, or one that names none.
    #[default]
    None,
    /// Those of its bearer token, sorted.
    Of(Arc<[Box<str>]>),
    /// It may be in any. So every denial of a group applies to it, and no permission of a group.
    Unknown,
}

impl Groups {
    /// These groups, unless they are too many. Names are not trimmed: whoever may create a group `ops ` is not in `ops`.
    pub fn of<'a>(names: impl IntoIterator<Item = &'a str>) -> Self {
        let mut names = Vec::from_iter(names.into_iter().take(MAX_GROUPS + 1));
        if names.len() > MAX_GROUPS || names.iter().map(|it| it.len()).sum::<usize>() > MAX_BYTES {
            return Self::Unknown;
        }
        names.sort_unstable();
        names.dedup();
        match names.is_empty() {
            true => Self::None,
            false => Self::Of(names.into_iter().map(Box::from).collect()),
        }
    }

    /// The groups that it is known to be in.
    #[must_use]
    pub fn names(&self) -> &[Box<str>] {
        match self {
            Self::Of(names) => names,
            Self::None | Self::Unknown => &[],
        }
    }

    /// Whether it is known to be in this group.
    #[must_use]
    pub fn contains(&self, name: &str) -> bool {
        (self.names().binary_search_by(|it| (**it).cmp(name))).is_ok()
    }
}

/// For the audit log.
impl fmt::Display for Groups {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::None => f.write_str("no groups"),
            Self::Of(names) => write!(f, "groups {}", names.join(", ")),
            Self::Unknown => f.write_str("unknown groups, so every denial of a group applies: its token has no complete list of them"),
        }
    }
}
