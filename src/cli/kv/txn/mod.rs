//! `txn`: a transaction from standard input, in etcdctl's syntax.

mod error;
pub(in crate::cli) mod syntax;

use std::io::{BufRead, BufReader, IsTerminal, Stdin, Write, stderr, stdin};

use clap::Args;

use self::error::SyntaxError;
use crate::bounded::{Bounded, is_too_long};
use crate::cli::failure::CommandError;
use crate::cli::global::GlobalOptions;
use crate::cli::print::json::{TxnJson, print_pair};
use crate::cli::terminal::Terminal;
use crate::types::limits::REQUEST_BYTES_MAX;
use crate::types::{TxnOperationResponse, TxnRequest, TxnResponse};

/// The longest input. Every byte of a request may be written as `\xHH`.
const INPUT_BYTES_MAX: u64 = 4 * REQUEST_BYTES_MAX as u64 + (1 << 20);
/// The minimum size that a line is charged, because it takes more memory once it is parsed.
const LINE_BYTES_MIN: u64 = 128;

/// The prompts for the three lists.
const COMPARES: &str = "compares:";
const SUCCESS: &str = "success requests (get, put, del):";
const FAILURE: &str = "failure requests (get, put, del):";

/// The text that `txn --help` prints after the options.
const TXN_HELP: &str = r#"The input has three lists, each ended by an empty line: comparisons, requests to run if all
are true, and requests to run otherwise.

    mod("key") > "0"

    put key "new value"

    get key"#;

/// The arguments of `txn`.
#[derive(Clone, Debug, Args)]
#[command(after_help = TXN_HELP)]
pub(in crate::cli) struct TxnArguments {
    /// Prompt for each list
    #[arg(short, long)]
    pub(in crate::cli) interactive: bool,
}

pub(in crate::cli) async fn run(
    global: &GlobalOptions,
    arguments: TxnArguments,
    terminal: &mut Terminal,
) -> Result<(), CommandError> {
    // Larger than the buffer inside `Stdin`, which therefore stays empty.
    let input = BufReader::with_capacity(64 * 1_024, stdin());
    let mut lines =
        Lines { input, left_bytes: INPUT_BYTES_MAX, line: 0, interactive: arguments.interactive };
    let request = TxnRequest {
        compares: lines.list(COMPARES, syntax::compare)?,
        success: lines.list(SUCCESS, syntax::request_parser())?,
        failure: lines.list(FAILURE, syntax::request_parser())?,
    };
    lines.expect_end()?;
    // Empty input usually means that the producer of the transaction failed.
    if request.compares.is_empty() && request.success.is_empty() && request.failure.is_empty() {
        let advice = "the input has no comparison and no request; see 'chainfire txn --help'";
        return Err(CommandError::Usage(advice.to_owned()));
    }
    let client = global.one_shot_client()?.connect().await?;
    let response = client.txn(request.into()).await?;
    if global.json() {
        terminal.json(&TxnJson::from(&response))?;
    } else {
        print(terminal, &response)?;
    }
    Ok(terminal.flush()?)
}

/// The lines of the input.
struct Lines<R> {
    input: R,
    /// What is left of [`INPUT_BYTES_MAX`].
    left_bytes: u64,
    line: u64,
    interactive: bool,
}

impl<R: BufRead> Lines<R> {
    /// Reads lines up to an empty one or the end of the input. A malformed line fails the command,
    /// except in interactive mode, where the user can try again.
    fn list<T>(
        &mut self,
        prompt: &str,
        mut read: impl FnMut(&str) -> Result<T, SyntaxError>,
    ) -> Result<Vec<T>, CommandError> {
        if self.interactive {
            writeln!(stderr().lock(), "{prompt}")?;
        }
        let mut list = Vec::new();
        while let Some(line) = self.next()? {
            match read(&line) {
                Ok(item) => list.push(item),
                Err(reason) if self.interactive => writeln!(stderr().lock(), "{reason}")?,
                Err(reason) => return Err(self.malformed(&reason.to_string())),
            }
        }
        Ok(list)
    }

    /// Returns the next line, or `None` at an empty line or the end of the input.
    fn next(&mut self) -> Result<Option<String>, CommandError> {
        let mut line = Vec::new();
        self.line += 1;
        let read = Bounded::new(&mut self.input, self.left_bytes).read_until(b'\n', &mut line);
        if read.as_ref().is_err_and(is_too_long) {
            return Err(
                self.malformed("the transaction exceeds the maximum request size; shorten it")
            );
        }
        self.left_bytes = self.left_bytes.saturating_sub(LINE_BYTES_MIN.max(read? as u64));
        let line = String::from_utf8(line)
            .map_err(|_| self.malformed("invalid UTF-8; write other bytes as \\xHH"))?;
        let line = line.trim_start_matches('\u{feff}').trim_end_matches(['\n', '\r']);
        Ok((!line.trim().is_empty()).then(|| line.to_owned()))
    }

    fn malformed(&self, reason: &str) -> CommandError {
        CommandError::Usage(format!("line {}: {reason}", self.line))
    }
}

impl Lines<BufReader<Stdin>> {
    /// Rejects input after the third list. It does not wait for the end of the input: a terminal
    /// has none, and a program may keep its pipe open until it has the response.
    fn expect_end(mut self) -> Result<(), CommandError> {
        if self.interactive || stdin().is_terminal() {
            return Ok(());
        }
        while (!self.input.buffer().is_empty() || becomes_readable()?)
            && !self.input.fill_buf()?.is_empty()
        {
            if self.next()?.is_some() {
                return Err(self.malformed("a transaction has three lists; remove an empty line"));
            }
        }
        Ok(())
    }
}

/// Returns whether standard input has data, or ends, within half a second.
fn becomes_readable() -> std::io::Result<bool> {
    #[cfg(unix)]
    {
        use rustix::event::{PollFd, PollFlags, Timespec, poll};

        let input = stdin();
        let wait = Timespec { tv_sec: 0, tv_nsec: 500_000_000 };
        Ok(poll(&mut [PollFd::new(&input, PollFlags::IN)], Some(&wait))? > 0)
    }
    #[cfg(not(unix))]
    Ok(false)
}

fn print(terminal: &mut Terminal, response: &TxnResponse) -> std::io::Result<()> {
    terminal.line(if response.succeeded { "SUCCESS" } else { "FAILURE" })?;
    for response in &response.responses {
        terminal.line("")?;
        match response {
            TxnOperationResponse::Put(put) => {
                terminal.line("OK")?;
                if let Some(pair) = &put.prev_kv {
                    print_pair(terminal, pair)?;
                }
            }
            TxnOperationResponse::Range(range) => {
                for pair in &range.kvs {
                    print_pair(terminal, pair)?;
                }
            }
            TxnOperationResponse::DeleteRange(delete) => {
                terminal.line(delete.deleted.to_string())?;
                for pair in &delete.prev_kvs {
                    print_pair(terminal, pair)?;
                }
            }
            TxnOperationResponse::Txn(nested) => print(terminal, nested)?,
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<TxnRequest, CommandError> {
        let mut lines = Lines {
            input: text.as_bytes(),
            left_bytes: INPUT_BYTES_MAX,
            line: 0,
            interactive: false,
        };
        Ok(TxnRequest {
            compares: lines.list(COMPARES, syntax::compare)?,
            success: lines.list(SUCCESS, syntax::request_parser())?,
            failure: lines.list(FAILURE, syntax::request_parser())?,
        })
    }

    #[test]
    fn three_lists_end_with_empty_lines_or_the_input() {
        let full = "mod(\"k\") > \"0\"\n\nput k v\r\nget k\n\ndel k\n";
        let request = read(full).expect("well formed");
        let lengths = (request.compares.len(), request.success.len(), request.failure.len());
        assert_eq!(lengths, (1, 2, 1));
        let request = read("\nput k v").expect("well formed");
        let lengths = (request.compares.len(), request.success.len(), request.failure.len());
        assert_eq!(lengths, (0, 1, 0));
        assert_eq!(read("").expect("empty"), TxnRequest::default());
    }

    #[test]
    fn a_malformed_line_is_named() {
        let error = read("\nput k v\nput\n").expect_err("no key");
        assert!(error.line().starts_with("line 3: "), "{}", error.line());
        assert_eq!(error.code(), 2);
    }
}
