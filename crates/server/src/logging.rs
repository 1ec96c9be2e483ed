//! Non-blocking logging to stderr. A line that cannot be written never delays a client or ends the process.
//!
//! ```text
//!   event ─► one line, control characters escaped ─► bounded queue ─► one thread ─► stderr
//!                                                         └─► full: the line is dropped and counted
//! ```

use std::fmt::{self, Write as _};
use std::io::IsTerminal;
use std::sync::OnceLock;
use std::time::Duration;

use tokio::task::JoinHandle;
use tracing::field::Field;
use tracing_appender::non_blocking::{ErrorCounter, NonBlockingBuilder, WorkerGuard};
use tracing_subscriber::field::MakeExt;
use tracing_subscriber::fmt::format::{Writer, debug_fn};

/// Capacity of the queue; further lines are dropped.
const LINES_MAX: usize = 4_096;
/// Interval between reports of dropped lines.
const TELL_DROPPED: Duration = Duration::from_secs(10);
/// Maximum characters per field. Fields can contain client-supplied names of any length.
const FIELD_CHARACTERS_MAX: usize = 2_048;

static DROPPED: OnceLock<ErrorCounter> = OnceLock::new();

/// Guards the logging thread. Dropping it flushes the queue, for at most a second.
pub struct Logging {
    _writing: WorkerGuard,
}

/// Starts logging to stderr at level `info`, or as set by `FENCEPOST_LOG`. Call it once per process.
pub fn start_logging() -> Logging {
    let filter = tracing_subscriber::EnvFilter::try_from_env("FENCEPOST_LOG")
        .unwrap_or_else(|_| tracing_subscriber::EnvFilter::new("info"));
    let colours = std::io::stderr().is_terminal();
    let queue = NonBlockingBuilder::default().lossy(true).buffered_lines_limit(LINES_MAX);
    let (writer, writing) = queue.thread_name("log").finish(std::io::stderr());
    let _ = DROPPED.set(writer.error_counter());
    let fields = debug_fn(write_field).delimited(" ");
    let lines = tracing_subscriber::fmt().with_env_filter(filter).with_writer(writer);
    // Do not report write errors, because the report would go to stderr too.
    lines.fmt_fields(fields).with_ansi(colours).with_target(false).log_internal_errors(false).init();
    Logging { _writing: writing }
}

/// How many lines were dropped since the start.
pub fn log_lines_dropped() -> u64 {
    DROPPED.get().map_or(0, |counter| counter.dropped_lines() as u64)
}

/// Periodically logs how many lines were dropped.
pub(crate) fn tell_dropped() -> JoinHandle<()> {
    tokio::spawn(async {
        let mut told = 0;
        loop {
            tokio::time::sleep(TELL_DROPPED).await;
            let dropped = log_lines_dropped();
            if dropped > told {
                tracing::warn!(lines = dropped - told, "log lines were dropped because stderr was blocked");
                told = dropped;
            }
        }
    })
}

/// Writes a field as `name=value`, or only the value for the message.
fn write_field(writer: &mut Writer<'_>, field: &Field, value: &dyn fmt::Debug) -> fmt::Result {
    if field.name() != "message" {
        write!(writer, "{}=", field.name())?;
    }
    write!(Escaping { writer, left: FIELD_CHARACTERS_MAX }, "{value:?}")
}

/// Writes untrusted text. Control characters are escaped, as in `\u{1b}`, so that the text cannot start a new
/// line or move the cursor. Long text is truncated.
struct Escaping<'a, 'w> {
    writer: &'a mut Writer<'w>,
    left: usize,
}

impl fmt::Write for Escaping<'_, '_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        for character in text.chars() {
            match self.left {
                0 => return Ok(()),
                1 => self.writer.write_char('…')?,
                _ if is_harmful(character) => write!(self.writer, "{}", character.escape_unicode())?,
                _ => self.writer.write_char(character)?,
            }
            self.left -= 1;
        }
        Ok(())
    }
}

/// Control characters, bidirectional overrides and Unicode line separators.
fn is_harmful(character: char) -> bool {
    character.is_control()
        || matches!(character, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{2028}' | '\u{2029}')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn escaped(text: &str) -> String {
        let mut line = String::new();
        write!(Escaping { writer: &mut Writer::new(&mut line), left: FIELD_CHARACTERS_MAX }, "{text}")
            .unwrap();
        line
    }

    /// Client-supplied text cannot start a new line, move the cursor or fill the log.
    #[test]
    fn text_of_clients_is_escaped_and_cut() {
        assert_eq!(escaped("grüße 漢字"), "grüße 漢字");
        assert_eq!(
            escaped("a\nWARN forged\r\x1b[2J\0\u{202e}"),
            "a\\u{a}WARN forged\\u{d}\\u{1b}[2J\\u{0}\\u{202e}"
        );
        let long = escaped(&"x".repeat(100_000));
        assert_eq!((long.chars().count(), long.ends_with('…')), (FIELD_CHARACTERS_MAX, true));
    }
}
