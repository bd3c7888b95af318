//! How the rules of earlier [command formats](crate::types::command_format) differ from today's.
//!
//! Old logs and archives are replayed by these rules, and so is every command of a cluster that has
//! not finished its upgrade. They must never change. No other part of the machine compares formats:
//! it reads `FormatRules`, or calls a function here that returns `None` if today's rule applies.
//!
//! | module | formats | subject |
//! |---|---|---|
//! | `rules` | 1 to 4 | narrower limits, and checks that were added later |
//! | `reserved` | 2 | operations and records that were hidden in keys and roles |
//! | `leases` | 1 to 4 | permissions that were checked for each key of a lease |
//! | `scans` | 4 | the leader's scans for compares and counts |

pub(super) mod leases;
pub(super) mod reserved;
pub(super) mod rules;
pub(super) mod scans;
