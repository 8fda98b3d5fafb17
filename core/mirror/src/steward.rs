//! The work for a mirror that only the controller's node does.

use serde::{Deserialize, Serialize};

/// The steward's part of the document.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct State {}
