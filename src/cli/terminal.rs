//! The output of commands: results on buffered standard output, and warnings and progress on
//! standard error.
//!
//! Any line may hold another user's text. So a terminal gets no control characters but those of
//! [`Terminal::raw`], and a pipe gets the bytes.

use std::io::{self, BufRead as _, IsTerminal, Write};
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressStyle};

use super::failure::CommandError;
use super::global::{GlobalOptions, OutputFormat};
use super::kubernetes;
use super::print::escape::{escaped, inert, inert_json};
use super::print::fields::write_fields;
use crate::bounded::Bounded;
use crate::clock;

/// The interval between progress lines if standard error is not a terminal.
const PLAIN_INTERVAL: Duration = Duration::from_secs(5);

/// The destination of a command's result.
pub(super) struct Terminal {
    out: Box<dyn Write>,
    /// Whether the output is a terminal, not a pipe or a file.
    is_terminal: bool,
    /// Whether JSON is written as lines of its fields.
    in_fields: bool,
    /// Whether Kubernetes objects are decoded.
    decodes: bool,
}

impl Terminal {
    /// Writes to standard output.
    pub(super) fn standard() -> Self {
        Self {
            out: Box::new(io::BufWriter::new(io::stdout())),
            is_terminal: io::stdout().is_terminal(),
            in_fields: false,
            decodes: false,
        }
    }

    /// Writes to standard output in the format that `--output` selects.
    pub(super) fn of(global: &GlobalOptions) -> Self {
        let decodes = global.output == OutputFormat::Kubernetes || io::stdout().is_terminal();
        Self { in_fields: global.output == OutputFormat::Fields, decodes, ..Self::standard() }
    }

    /// Returns the text to show in place of a value, if it is a Kubernetes object and this output
    /// decodes them.
    pub(super) fn decoded(&self, value: &[u8]) -> Option<String> {
        if self.decodes { kubernetes::decode(value) } else { None }
    }

    /// Writes bytes unchanged, even to a terminal. They must not come from the store.
    pub(super) fn raw(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.out.write_all(bytes)
    }

    /// Writes text or a value, and a line feed.
    pub(super) fn line(&mut self, bytes: impl AsRef<[u8]>) -> io::Result<()> {
        if self.is_terminal {
            return writeln!(self.out, "{}", inert(bytes.as_ref()));
        }
        self.out.write_all(bytes.as_ref())?;
        self.out.write_all(b"\n")
    }

    /// Writes a key and a line feed. On a terminal, a key cannot pose as several lines.
    pub(super) fn key(&mut self, key: &[u8]) -> io::Result<()> {
        if self.is_terminal && key.contains(&b'\n') {
            self.line(escaped(key))
        } else {
            self.line(key)
        }
    }

    /// Writes a value as one line of JSON, or one field per line with `--output fields`.
    pub(super) fn json(&mut self, value: &impl serde::Serialize) -> io::Result<()> {
        if !self.is_terminal {
            return write_json(value, self.in_fields, &mut self.out);
        }
        let mut json = Vec::new();
        write_json(value, self.in_fields, &mut json)?;
        self.out.write_all(inert_json(&String::from_utf8_lossy(&json)).as_bytes())
    }

    /// Writes a warning to standard error.
    pub(super) fn warn(&self, message: &str) {
        self.note(&format!("WARNING: {message}"));
    }

    /// Writes a line to standard error, which scripts do not parse.
    pub(super) fn note(&self, message: &str) {
        print_message(message);
    }

    /// Flushes the buffered output. Every command must call this before it returns.
    pub(super) fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

fn write_json(
    value: &impl serde::Serialize,
    in_fields: bool,
    to: &mut impl Write,
) -> io::Result<()> {
    if in_fields {
        return write_fields(&serde_json::to_value(value)?, to);
    }
    serde_json::to_writer(&mut *to, value)?;
    to.write_all(b"\n")
}

/// Writes a line to standard error. It may quote a key or a name.
pub(super) fn print_message(message: &str) {
    // If standard error fails, there is nowhere left to report that.
    let _ = writeln!(io::stderr().lock(), "chainfire: {}", inert(message.as_bytes()));
}

/// The maximum length of the reply to a prompt.
const ANSWER_BYTES_MAX: u64 = 4_096;

/// Fails unless a user at a terminal answers yes. A script gets `refusal`, and is told to use `--yes`.
pub(super) fn confirm(question: &str, refusal: &str) -> Result<(), CommandError> {
    if !io::stdin().is_terminal() || !io::stderr().is_terminal() {
        return Err(CommandError::Usage(format!("{refusal}; repeat with --yes")));
    }
    write!(io::stderr(), "{question} [y/N] ")?;
    let mut answer = String::new();
    Bounded::new(io::stdin().lock(), ANSWER_BYTES_MAX).read_line(&mut answer)?;
    let agrees = ["y", "yes"].contains(&answer.trim().to_lowercase().as_str());
    if agrees { Ok(()) } else { Err(CommandError::Declined) }
}

/// Reports the progress of a long operation: a bar on a terminal, and otherwise a plain line every
/// few seconds.
pub(super) struct Progress {
    what: &'static str,
    done: u64,
    total: Option<u64>,
    bar: Option<ProgressBar>,
    last_printed: Instant,
}

impl Progress {
    /// Starts reporting. `what` names the unit and the action in the past tense, such as `keys
    /// imported`.
    pub(super) fn start(what: &'static str, total: Option<u64>) -> Self {
        let bar = io::stderr().is_terminal().then(|| bar(what, total));
        Self { what, done: 0, total, bar, last_printed: clock::monotonic() }
    }

    pub(super) fn set_total(&mut self, total: u64) {
        self.total = Some(total);
        if let Some(bar) = &self.bar {
            bar.set_style(style(self.total));
            bar.set_length(total);
        }
    }

    /// Adds to the amount that is done.
    pub(super) fn advance(&mut self, more: u64) {
        self.set(self.done + more);
    }

    /// Sets the amount that is done.
    pub(super) fn set(&mut self, done: u64) {
        self.done = done;
        match &self.bar {
            Some(bar) => bar.set_position(done),
            None if self.last_printed.elapsed() >= PLAIN_INTERVAL => {
                self.last_printed = clock::monotonic();
                self.print_line();
            }
            None => {}
        }
    }

    /// Removes the bar, or prints a last plain line.
    pub(super) fn finish(self) {
        match &self.bar {
            Some(bar) => bar.finish_and_clear(),
            None => self.print_line(),
        }
    }

    fn print_line(&self) {
        // The test harness does not capture this output.
        if cfg!(test) {
            return;
        }
        let of = self.total.map(|total| format!(" of {total}")).unwrap_or_default();
        // A failure to print progress must not stop the operation.
        let _ = writeln!(io::stderr().lock(), "{}{of} {}", self.done, self.what);
    }
}

fn bar(what: &'static str, total: Option<u64>) -> ProgressBar {
    let bar = total.map_or_else(ProgressBar::no_length, ProgressBar::new);
    bar.with_style(style(total)).with_message(what)
}

fn style(total: Option<u64>) -> ProgressStyle {
    let template = match total {
        Some(_) => "{wide_bar} {human_pos}/{human_len} {msg} ({per_sec}, {eta} left)",
        None => "{spinner} {human_pos} {msg} ({per_sec})",
    };
    ProgressStyle::with_template(template).expect("the template is a constant and well formed")
}
