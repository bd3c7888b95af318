//! An encrypted backup and the key files. Only an authentic file may open, and nothing may panic.
#![no_main]

use std::sync::LazyLock;

use chainfire::auth::sealed_file::SALT_BYTES;
use chainfire::auth::{ClusterKey, Credentials};
use chainfire_fuzz::with_file;
use libfuzzer_sys::fuzz_target;

static KEY: LazyLock<ClusterKey> =
    LazyLock::new(|| with_file(&key_file(), ClusterKey::load).expect("a valid key file"));

fuzz_target!(
    init: chainfire_fuzz::plant(seeds()),
    |bytes: &[u8]| {
        with_file(bytes, |path| drop((ClusterKey::load(path), Credentials::load(path))));
        if let Some(contents) = opened(bytes) {
            assert_eq!(sealed(&contents), bytes, "a file that nobody sealed was opened");
        }
        let mut file = sealed(bytes);
        assert_eq!(opened(&file).as_deref(), Some(bytes));
        let place = bytes.iter().map(|byte| usize::from(*byte)).sum::<usize>() % file.len();
        assert_eq!(opened(&file[..place]), None, "truncated at {place}");
        file[place] ^= 1;
        assert_eq!(opened(&file), None, "flipped at {place}");
    }
);

fn seeds() -> [Vec<u8>; 4] {
    let credentials = b"access_key_id = \"K\"\nsecret_access_key = \"S\"\n".to_vec();
    [sealed(b""), sealed(b"a snapshot"), key_file(), credentials]
}

fn key_file() -> Vec<u8> {
    let [id, peer, master, retired] =
        [("1", 32), ("2", 64), ("3", 64), ("4", 64)].map(|(digit, count)| digit.repeat(count));
    let text = format!(
        "cluster_name = \"c\"\ncluster_id = \"{id}\"\npeer_secret = \"{peer}\"\n\
         master_key = \"{master}\"\n#retired_key = \"{retired}\"\n"
    );
    text.into_bytes()
}

fn sealed(contents: &[u8]) -> Vec<u8> {
    let mut file = Vec::new();
    KEY.seal_file(contents, &mut file, [1; SALT_BYTES]).expect("memory is writable");
    file
}

fn opened(file: &[u8]) -> Option<Vec<u8>> {
    let mut contents = Vec::new();
    KEY.open_file(file, &mut contents).ok().map(|()| contents)
}
