//! What can be wrong with a line of a transaction. Each message is one line.

use std::string::FromUtf8Error;

/// Why a line cannot be parsed.
#[derive(Debug, thiserror::Error)]
pub(in crate::cli) enum SyntaxError {
    #[error("malformed compare: {0}; write for example mod(\"key\") > \"0\"")]
    Compare(#[from] CompareError),
    #[error("malformed request: {}; write a put, get or del", summary(.0))]
    Request(#[from] clap::Error),
    #[error("malformed request: a put needs a value here; write put KEY VALUE")]
    NoValue,
    #[error("the empty key selects every key; to delete them all, add --yes to this line")]
    DeletesEveryKey,
    #[error(transparent)]
    Token(#[from] TokenError),
}

/// What is wrong with a comparison.
#[derive(Debug, thiserror::Error)]
pub(in crate::cli) enum CompareError {
    #[error("no '(' (requests come after an empty line)")]
    NoOpening,
    #[error("no ')' after the key")]
    NoClosing,
    #[error("no =, !=, < or >")]
    NoOperator,
    #[error("the operator must be =, !=, < or >")]
    UnknownOperator,
    #[error("unexpected text after the value")]
    TrailingText,
    #[error("{given:?} is not a number")]
    NotANumber { given: String },
    #[error("unknown field {field:?}; use version, create, mod, value or lease")]
    UnknownField { field: String },
    #[error(transparent)]
    Token(#[from] TokenError),
}

/// What is wrong with a word or a quoted string.
#[derive(Debug, thiserror::Error)]
pub(in crate::cli) enum TokenError {
    #[error("a {0} is not closed; close it")]
    Unclosed(char),
    #[error("expected a quoted string; put it in \"\"")]
    Unquoted,
    #[error("nothing follows a backslash")]
    LoneBackslash,
    #[error("invalid escape \\{}; write \\\\ for a backslash", .0.escape_debug())]
    InvalidEscape(char),
    #[error("an escape needs {0} digits of a character or byte")]
    MissingDigits(usize),
    #[error(transparent)]
    NotUnicode(#[from] FromUtf8Error),
}

fn summary(error: &clap::Error) -> String {
    let text = error.to_string();
    text.lines().next().unwrap_or_default().trim_start_matches("error: ").to_owned()
}
