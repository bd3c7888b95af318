//! Files that released builds wrote, opened by this build. README.md describes the fixtures.
//!
//! A fixture is named after the commit of the release that wrote it: `8844516` is 0.1, `9167f3d` is
//! 0.2, `98a12fe` is 0.3, `9422d78` is 0.4, `07de2a6` is 0.5, `d76740b` is 0.6 and `c52a0819`
//! is 0.7.

mod authentication;
mod clusters;
mod conversion;
mod directories;
mod expected;
mod failures;
mod imports;
mod newer;
mod ports;
mod site;
mod snapshots;
