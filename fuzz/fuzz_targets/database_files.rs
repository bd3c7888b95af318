//! Files that are read at offsets: the pages of LMDB, and a snapshot with a trailer or inside a
//! database in etcd's format.
#![no_main]

use chainfire::storage::fuzzing;
use libfuzzer_sys::fuzz_target;

fuzz_target!(
    init: chainfire_fuzz::plant(fuzzing::database_file_seeds()),
    |bytes: &[u8]| chainfire_fuzz::with_file(bytes, fuzzing::database_file)
);
