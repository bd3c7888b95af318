//! Files that released builds wrote, opened by this build. README.md describes the fixtures.

mod clusters;
mod directories;
mod expected;
mod failures;
mod newer;
mod ports;
mod site;
mod snapshots;
