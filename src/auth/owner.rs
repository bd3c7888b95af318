//! Checks the owner of a key file, who can read it and replace the keys in it.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use crate::bounded::Bounded;

/// Maximum size of `/etc/passwd`. If it is larger, the owner is shown by number only.
const PASSWD_BYTES_MAX: u64 = 16 << 20;

/// Warns when a file belongs to neither root nor the user of this process.
pub(super) fn warn_if_foreign(path: &Path) {
    let Ok(uid) = fs::metadata(path).map(|file| file.uid()) else { return };
    if uid != 0 && uid != rustix::process::geteuid().as_raw() {
        let users = fs::File::open("/etc/passwd").map(|file| Bounded::new(file, PASSWD_BYTES_MAX));
        let owner = describe(uid, &users.and_then(std::io::read_to_string).unwrap_or_default());
        tracing::warn!(
            path = %path.display(),
            "the cluster key is owned by {owner}, who can read and replace it; chown it to root \
             or to the node's user"
        );
    }
}

/// Names a user by its ID, and by its name in `passwd` if it has one.
fn describe(uid: u32, passwd: &str) -> String {
    let name = passwd.lines().find_map(|line| {
        let mut fields = line.split(':');
        let name = fields.next()?;
        (fields.nth(1)?.parse() == Ok(uid)).then_some(name)
    });
    name.map_or_else(|| format!("uid {uid}"), |name| format!("{name} (uid {uid})"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_owner_is_named_where_it_has_a_name() {
        let passwd = "root:x:0:0::/root:/bin/sh\nbroken\nann:x:1000:7::/home/ann:/bin/sh\n";
        assert_eq!([1_000, 7].map(|uid| describe(uid, passwd)), ["ann (uid 1000)", "uid 7"]);
    }
}
