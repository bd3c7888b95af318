//! Writes the arguments of a command that the user is told to run.

/// Quotes an argument for a POSIX shell, if it needs that.
pub(super) fn quoted(argument: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_./:,=@+%".contains(&byte);
    if !argument.is_empty() && argument.bytes().all(is_plain) {
        return argument.to_owned();
    }
    format!("'{}'", argument.replace('\'', "'\\''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_argument_is_quoted_only_where_a_shell_would_read_it_otherwise() {
        assert_eq!(quoted("/data/n-2.d"), "/data/n-2.d");
        assert_eq!(quoted("[::1]:4601,h:2"), "'[::1]:4601,h:2'");
        assert_eq!(quoted("it's here"), r"'it'\''s here'");
        assert_eq!(quoted(""), "''");
    }
}
