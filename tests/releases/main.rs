//! Files that released builds wrote, opened by this build. README.md describes the fixtures.

mod authentication;
mod clusters;
mod directories;
mod expected;
mod failures;
mod imports;
#[path = "../support/launch.rs"]
mod launch;
mod newer;
mod ports;
mod site;
mod snapshots;
