//! Chooses the prefix under which a key is counted.

/// How much of a key is examined, and so the longest prefix.
const PREFIX_BYTES_MAX: usize = 128;

/// Returns the first two levels of a key, such as `/registry/pods/`.
///
/// A second level that looks like an ID is left out, because each would be a prefix of its own. One
/// with a dot is an API group of Kubernetes, so the resource after it is included. A key without a
/// slash has one level, which ends at a colon or a dot, or else the empty prefix.
pub(super) fn prefix_of(key: &[u8]) -> &[u8] {
    let key = &key[..key.len().min(PREFIX_BYTES_MAX)];
    let level_after = |start: usize| {
        let length = key.get(start + 1..)?.iter().position(|byte| *byte == b'/')?;
        Some(&key[start..start + length + 2])
    };
    let Some(first) = level_after(0) else {
        let end = key.iter().position(|byte| matches!(byte, b':' | b'.'));
        return &key[..end.map_or(0, |at| at + 1)];
    };
    let is_name =
        |level: &&[u8]| 3 * level.iter().filter(|it| it.is_ascii_digit()).count() < level.len();
    let Some(second) = level_after(first.len()).filter(is_name) else { return first };
    let end = first.len() + second.len();
    let third = if second.contains(&b'.') { level_after(end).filter(is_name) } else { None };
    &key[..end + third.map_or(0, <[u8]>::len)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_names_a_kind_of_key() {
        for (key, prefix) in [
            ("/registry/pods/default/web-1", "/registry/pods/"),
            ("/registry/pods/", "/registry/pods/"),
            ("/registry/leases/kube-node-lease/a", "/registry/leases/"),
            ("/registry/apiextensions.k8s.io/crds/a", "/registry/apiextensions.k8s.io/crds/"),
            ("service/db/leader", "service/db/"),
            ("/users/18273/name", "/users/"),
            ("/jobs/a", "/jobs/"),
            ("session:17", "session:"),
            ("key17", ""),
            ("/", ""),
            ("", ""),
        ] {
            assert_eq!(prefix_of(key.as_bytes()), prefix.as_bytes(), "{key}");
        }
        assert_eq!(prefix_of(format!("/a/{}/", "b".repeat(500)).as_bytes()), b"/a/");
    }
}
