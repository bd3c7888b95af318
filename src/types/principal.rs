//! The identity behind a request.

use serde::{Deserialize, Serialize};

/// On whose behalf a request is made: the name of a verified user.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Principal(pub String);
