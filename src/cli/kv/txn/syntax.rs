//! Parses the lines of a transaction in etcdctl's syntax. Performs no I/O.
//!
//! A comparison is `FIELD("KEY") OPERATOR "VALUE"`. The field is `version` (`ver`), `create` (`c`),
//! `mod` (`m`), `value` (`val`) or `lease`. The operator is `=`, `!=`, `<` or `>`. The key and the
//! value are in double quotes with Go's escapes, or in backquotes.
//!
//! A request is a command line of `put`, `get` or `del`, with the options of those commands. Words
//! that contain a space are quoted.

use std::ffi::OsString;

use bytes::Bytes;
use clap::{CommandFactory, FromArgMatches, Parser};

use super::error::{CompareError, SyntaxError, TokenError};
use crate::cli::kv::delete::DeleteArguments;
use crate::cli::kv::get::GetArguments;
use crate::cli::kv::put::PutArguments;
use crate::cli::parse::bytes::{from_argument, to_argument};
use crate::types::{
    Compare, CompareOperator, CompareTarget, DeleteRangeRequest, KeyRange, PutRequest,
    RangeRequest, Sort, TxnOperation,
};

/// A request line.
#[derive(Debug, Parser)]
#[command(no_binary_name = true, disable_help_flag = true, disable_help_subcommand = true)]
enum RequestLine {
    Put(PutArguments),
    Get(GetArguments),
    Del(DeleteArguments),
}

/// Parses a comparison.
pub(in crate::cli) fn compare(line: &str) -> Result<Compare, SyntaxError> {
    Ok(parse_compare(line)?)
}

fn parse_compare(line: &str) -> Result<Compare, CompareError> {
    let (field, rest) = line.trim().split_once('(').ok_or(CompareError::NoOpening)?;
    let (key, rest) = quoted(rest.trim_start())?;
    let rest = rest.trim_start().strip_prefix(')').ok_or(CompareError::NoClosing)?;
    let (operator, rest) = operator(rest.trim_start()).ok_or(CompareError::NoOperator)?;
    if rest.starts_with('=') {
        return Err(CompareError::UnknownOperator);
    }
    let (given, rest) = quoted(rest.trim_start())?;
    if !rest.trim().is_empty() {
        return Err(CompareError::TrailingText);
    }
    let target = target(field.trim(), given)?;
    Ok(Compare { range: KeyRange::single(key), target, operator })
}

/// Returns a parser of requests. Creating it takes much longer than parsing a line.
pub(in crate::cli) fn request_parser() -> impl FnMut(&str) -> Result<TxnOperation, SyntaxError> {
    let mut command = RequestLine::command();
    move |line| request(&mut command, line)
}

fn request(command: &mut clap::Command, line: &str) -> Result<TxnOperation, SyntaxError> {
    let matches = command.try_get_matches_from_mut(words(line)?);
    let parsed = matches.and_then(|mut it| RequestLine::from_arg_matches_mut(&mut it));
    match parsed? {
        RequestLine::Put(put) => self::put(put),
        RequestLine::Get(get) => Ok(TxnOperation::Range(range(get))),
        RequestLine::Del(delete) if delete.needs_consent() => Err(SyntaxError::DeletesEveryKey),
        RequestLine::Del(delete) => Ok(TxnOperation::DeleteRange(DeleteRangeRequest {
            range: delete.keys.range(),
            prev_kv: delete.prev_kv,
        })),
    }
}

fn put(arguments: PutArguments) -> Result<TxnOperation, SyntaxError> {
    let PutArguments { key, value, lease, prev_kv, ignore_value, ignore_lease } = arguments;
    if value.is_none() && !ignore_value {
        return Err(SyntaxError::NoValue);
    }
    Ok(TxnOperation::Put(PutRequest {
        key: from_argument(key),
        value: value.map(from_argument).unwrap_or_default(),
        lease: lease.unwrap_or(0),
        prev_kv,
        ignore_value,
        ignore_lease,
    }))
}

fn range(arguments: GetArguments) -> RangeRequest {
    let sort = arguments.sort().map(|(target, order)| Sort { target, order });
    RangeRequest {
        limit: arguments.limit,
        revision: arguments.rev,
        sort,
        keys_only: arguments.keys_only,
        count_only: arguments.count_only,
        min_mod_revision: arguments.min_mod_rev,
        max_mod_revision: arguments.max_mod_rev,
        min_create_revision: arguments.min_create_rev,
        max_create_revision: arguments.max_create_rev,
        ..RangeRequest::new(arguments.keys.range())
    }
}

fn operator(text: &str) -> Option<(CompareOperator, &str)> {
    let operators = [
        ("!=", CompareOperator::NotEqual),
        ("=", CompareOperator::Equal),
        ("<", CompareOperator::Less),
        (">", CompareOperator::Greater),
    ];
    operators.iter().find_map(|(sign, operator)| Some((*operator, text.strip_prefix(sign)?)))
}

fn target(field: &str, given: Bytes) -> Result<CompareTarget, CompareError> {
    fn number<T: std::str::FromStr>(given: &[u8]) -> Result<T, CompareError> {
        let text = std::str::from_utf8(given).ok();
        text.and_then(|text| text.parse().ok()).ok_or_else(|| CompareError::NotANumber {
            given: String::from_utf8_lossy(given).into(),
        })
    }
    match field {
        "ver" | "version" => Ok(CompareTarget::Version(number(&given)?)),
        "c" | "create" => Ok(CompareTarget::CreateRevision(number(&given)?)),
        "m" | "mod" => Ok(CompareTarget::ModRevision(number(&given)?)),
        "val" | "value" => Ok(CompareTarget::Value(given)),
        "lease" => Ok(CompareTarget::Lease(number(&given)?)),
        _ => Err(CompareError::UnknownField { field: field.to_owned() }),
    }
}

/// Splits a line into words and removes their quotes.
fn words(line: &str) -> Result<Vec<OsString>, TokenError> {
    let mut words = Vec::new();
    let mut rest = line.trim_start();
    while let Some(first) = rest.chars().next() {
        let word;
        (word, rest) = match first {
            '"' | '`' => quoted(rest)?,
            '\'' => {
                let (inside, rest) =
                    rest[1..].split_once('\'').ok_or(TokenError::Unclosed('\''))?;
                (Bytes::copy_from_slice(inside.as_bytes()), rest)
            }
            _ => {
                let end = rest.find(char::is_whitespace).unwrap_or(rest.len());
                let (word, rest) = rest.split_at(end);
                (Bytes::copy_from_slice(word.as_bytes()), rest)
            }
        };
        words.push(to_argument(word.to_vec())?);
        rest = rest.trim_start();
    }
    Ok(words)
}

/// Parses the quoted string at the start of `text`. Returns its bytes and the remaining text.
fn quoted(text: &str) -> Result<(Bytes, &str), TokenError> {
    if let Some(raw) = text.strip_prefix('`') {
        let (inside, rest) = raw.split_once('`').ok_or(TokenError::Unclosed('`'))?;
        return Ok((Bytes::copy_from_slice(inside.as_bytes()), rest));
    }
    let inside = text.strip_prefix('"').ok_or(TokenError::Unquoted)?;
    let mut bytes = Vec::new();
    let mut rest = inside;
    loop {
        let mut characters = rest.chars();
        match characters.next() {
            None => return Err(TokenError::Unclosed('"')),
            Some('"') => return Ok((bytes.into(), characters.as_str())),
            Some('\\') => rest = escape(characters.as_str(), &mut bytes)?,
            Some(other) => {
                bytes.extend_from_slice(other.encode_utf8(&mut [0; 4]).as_bytes());
                rest = characters.as_str();
            }
        }
    }
}

/// Parses what follows a backslash, as in Go. Appends its bytes and returns the remaining text.
fn escape<'a>(text: &'a str, bytes: &mut Vec<u8>) -> Result<&'a str, TokenError> {
    let kind = text.chars().next().ok_or(TokenError::LoneBackslash)?;
    let after = &text[kind.len_utf8()..];
    let plain = match kind {
        'a' => 0x07,
        'b' => 0x08,
        'f' => 0x0c,
        'n' => b'\n',
        'r' => b'\r',
        't' => b'\t',
        'v' => 0x0b,
        '\\' | '"' | '\'' => kind as u8,
        'x' => {
            return digits(after, 2, 16, |value| u8::try_from(value).map(|b| bytes.push(b)).ok());
        }
        '0'..='7' => {
            return digits(text, 3, 8, |value| u8::try_from(value).map(|b| bytes.push(b)).ok());
        }
        'u' | 'U' => {
            let count = if kind == 'u' { 4 } else { 8 };
            return digits(after, count, 16, |value| {
                let character = char::from_u32(value)?;
                bytes.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
                Some(())
            });
        }
        _ => return Err(TokenError::InvalidEscape(kind)),
    };
    bytes.push(plain);
    Ok(after)
}

/// Parses `count` digits, passes their value to `take`, and returns the remaining text.
fn digits(
    text: &str,
    count: usize,
    radix: u32,
    take: impl FnOnce(u32) -> Option<()>,
) -> Result<&str, TokenError> {
    let number = text.get(..count).filter(|digits| digits.chars().all(|c| c.is_digit(radix)));
    number
        .and_then(|digits| u32::from_str_radix(digits, radix).ok())
        .and_then(take)
        .map(|()| &text[count..])
        .ok_or(TokenError::MissingDigits(count))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{SortOrder, SortTarget};

    #[test]
    fn valid_compares_are_parsed() {
        use CompareOperator::{Equal, Greater, Less, NotEqual};
        let table: [(&str, &[u8], CompareTarget, CompareOperator); 9] = [
            (r#"mod("key1") > "0""#, b"key1", CompareTarget::ModRevision(0), Greater),
            (r#"m("k")="7""#, b"k", CompareTarget::ModRevision(7), Equal),
            (r#" create ( "k" ) != "2" "#, b"k", CompareTarget::CreateRevision(2), NotEqual),
            (r#"c("k") < "2""#, b"k", CompareTarget::CreateRevision(2), Less),
            (r#"version("k") = "0""#, b"k", CompareTarget::Version(0), Equal),
            (r#"ver("a)b") = "1""#, b"a)b", CompareTarget::Version(1), Equal),
            (r#"lease("k") = "-1""#, b"k", CompareTarget::Lease(-1), Equal),
            (r#"value("a\"\x00\n") = "é\101""#, b"a\"\0\n", value("éA"), Equal),
            (r"val(`a\n`) > `x y`", br"a\n", value("x y"), Greater),
        ];
        for (line, key, target, operator) in table {
            let range = KeyRange::single(key);
            assert_eq!(compare(line).ok(), Some(Compare { range, target, operator }), "{line}");
        }
    }

    fn value(text: &'static str) -> CompareTarget {
        CompareTarget::Value(text.into())
    }

    #[test]
    fn a_malformed_compare_is_rejected_with_its_reason() {
        let table = [
            ("mod", "no '('"),
            ("mod(\"key\") == \"0\"", "the operator must be"),
            ("mod(key) > \"0\"", "expected a quoted string"),
            ("mod(\"key) > 0", "not closed"),
            ("mod(\"key\" > \"0\"", "no ')'"),
            ("mod(\"key\") ~ \"0\"", "no =, !=, < or >"),
            ("mod(\"key\") > 0", "expected a quoted string"),
            ("mod(\"key\") > \"x\"", "is not a number"),
            ("mod(\"key\") > \"0\" x", "unexpected text after"),
            ("size(\"key\") > \"0\"", "unknown field"),
            ("mod(\"\\q\") > \"0\"", "invalid escape"),
            ("mod(\"\\\n\") > \"0\"", "invalid escape \\\\n"),
            ("mod(\"\\xg0\") > \"0\"", "needs 2 digits"),
            ("mod(\"\\777\") > \"0\"", "needs 3 digits"),
            ("mod(\"\\ud800\") > \"0\"", "needs 4 digits"),
        ];
        for (line, what) in table {
            let error = compare(line).expect_err(line).to_string();
            assert!(error.contains(what) && !error.contains('\n'), "{line}: {error}");
        }
    }

    #[test]
    fn requests_are_read_with_their_options() {
        let mut request = request_parser();
        let put = |key: &'static str, value: &'static str| PutRequest {
            key: key.into(),
            value: value.into(),
            ..PutRequest::default()
        };
        assert_eq!(request("put k v").ok(), Some(TxnOperation::Put(put("k", "v"))));
        let line = r#"  put "a b" 'c "d"'  "#;
        assert_eq!(request(line).ok(), Some(TxnOperation::Put(put("a b", "c \"d\""))));
        assert_eq!(request("put -- -k -v").ok(), Some(TxnOperation::Put(put("-k", "-v"))));
        assert_eq!(request("put k \"\"").ok(), Some(TxnOperation::Put(put("k", ""))));
        let previous = PutRequest { prev_kv: true, ..put("k", "v") };
        assert_eq!(request("put --prev-kv k v").ok(), Some(TxnOperation::Put(previous)));

        let get = RangeRequest::new(KeyRange::single("k"));
        assert_eq!(request("get k").ok(), Some(TxnOperation::Range(get)));
        let sort = Some(Sort { target: SortTarget::Value, order: SortOrder::Descending });
        let get =
            RangeRequest { limit: 3, keys_only: true, sort, ..RangeRequest::new(KeyRange::all()) };
        let line = "get \"\" --prefix --limit 3 --keys-only --sort-by VALUE --order DESCEND";
        assert_eq!(request(line).ok(), Some(TxnOperation::Range(get)));

        let range = KeyRange::between("a", "b");
        let delete = DeleteRangeRequest { range, prev_kv: true };
        assert_eq!(request("del a b --prev-kv").ok(), Some(TxnOperation::DeleteRange(delete)));
    }

    #[test]
    fn a_malformed_request_is_rejected_with_its_reason() {
        let mut request = request_parser();
        let table = [
            ("put", "required"),
            ("put k", "needs a value"),
            ("fetch k", "fetch"),
            ("get", "required"),
            ("get k --rev x", "invalid value"),
            ("put k \"v", "not closed"),
            ("put k 'v", "not closed"),
        ];
        for (line, what) in table {
            let error = request(line).expect_err(line).to_string();
            assert!(error.contains(what) && !error.contains('\n'), "{line}: {error}");
        }
    }
}
