//! Files that released builds wrote, opened by this build. README.md describes the fixtures.

mod authentication;
mod clusters;
mod directories;
mod expected;
mod failures;
mod imports;
mod newer;
mod ports;
mod site;
mod snapshots;
