//! What keeps a step from being taken, and what becomes of its order then.

use crate::runtime::Failure;

/// The result of one try.
pub(super) type Attempt<T = ()> = Result<T, Obstacle>;

/// The text of each is one line for the operator.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum Obstacle {
    /// A call to either cluster has failed. The step is tried again.
    #[error(transparent)]
    Call(#[from] Failure),
    /// A condition does not hold. The step is tried again, as time or the operator may change that.
    #[error("{0}")]
    Unmet(String),
    /// The order can not begin. It ends, and has changed nothing.
    #[error("{0}")]
    Refused(String),
    /// The order can not be completed. It is undone without waiting for its deadline.
    #[error("{0}")]
    Fatal(String),
}

impl From<String> for Obstacle {
    fn from(why: String) -> Self {
        Self::Unmet(why)
    }
}

impl From<&str> for Obstacle {
    fn from(why: &str) -> Self {
        Self::Unmet(why.to_owned())
    }
}
