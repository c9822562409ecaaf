//! Configures logging to standard error.

use std::io::{self, Write};

use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, Registry, fmt, reload};

use crate::LogFormat;

/// A handle for changing the log filter when the process shuts down.
pub struct Logs(reload::Handle<EnvFilter, Registry>);

/// Starts logging with the filter in `RUST_LOG`, or else `default`. A second call has no effect.
pub fn start(format: LogFormat, default: &str) -> Logs {
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new(default));
    let filter = with_service(filter);
    let (filter, handle) = reload::Layer::new(filter);
    let lines = fmt::layer()
        .with_writer(|| Escaped(io::stderr()))
        // Otherwise the subscriber would report a closed standard error on standard error, and panic, as with
        // `muster server 2>&1 | head`.
        .log_internal_errors(false)
        // `Escaped` would also escape the colour codes.
        .with_ansi(false);
    let lines = match format {
        LogFormat::Text => lines.boxed(),
        LogFormat::Json => lines.json().boxed(),
    };
    // This fails only if a subscriber has already been installed, for example by an application that embeds the server.
    let _ = tracing_subscriber::registry().with(filter).with(lines).try_init();
    Logs(handle)
}

impl Logs {
    /// Silences openraft before a graceful shutdown. Other nodes keep sending messages until this node has exited, and
    /// openraft logs an error for each message that arrives after it has stopped.
    pub(crate) fn stopping(&self) {
        let quieter = |filter: &mut EnvFilter| *filter = without_openraft(filter);
        // This fails only if this subscriber was not installed, in which case there is nothing to silence.
        let _ = self.0.modify(quieter);
    }

    /// Turns the log off, so that running nodes do not report the removal of their data just before the process exits.
    pub(crate) fn silence(&self) {
        let _ = self.0.reload(EnvFilter::new("off"));
    }
}

/// Escapes log records, which contain names and messages from callers. The subscriber writes each record with a single call.
struct Escaped<W>(W);

impl<W: Write> Write for Escaped<W> {
    fn write(&mut self, record: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(record);
        let line = muster_print::escape_line(text.strip_suffix('\n').unwrap_or(&text));
        self.0.write_all(format!("{line}\n").as_bytes())?;
        Ok(record.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// Applies each directive for `muster_api` to `muster_service` too, because `muster_api` is the target that operators use for the
/// whole API. An explicit directive for the same target in `muster_service` comes later, and so takes precedence.
fn with_service(original: EnvFilter) -> EnvFilter {
    let filter = original.to_string();
    let for_api = filter
        .split(',')
        .filter_map(|directive| directive.strip_prefix("muster_api"));
    let mut directives: Vec<String> = for_api.map(|rest| format!("muster_service{rest}")).collect();
    if directives.is_empty() {
        return original;
    }
    directives.push(filter);
    EnvFilter::new(directives.join(","))
}

fn without_openraft(filter: &EnvFilter) -> EnvFilter {
    EnvFilter::new(format!("{filter},openraft=off"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_for_the_api_also_selects_the_service() {
        for (filter, expected) in [
            ("warn,muster_api=debug", true),
            ("warn,muster_api::errors=debug", true),
            ("debug,muster_api=off", false),
            ("muster_api=debug,muster_service=warn", false),
            ("info,openraft=error", false),
        ] {
            let subscriber = tracing_subscriber::registry().with(with_service(EnvFilter::new(filter)));
            let enabled = tracing::subscriber::with_default(
                subscriber,
                || tracing::enabled!(target: "muster_service::errors", tracing::Level::DEBUG),
            );
            assert_eq!(enabled, expected, "{filter}");
        }
    }

    #[test]
    fn shutdown_silences_only_openraft() {
        for filter in ["info,openraft=error", "info"] {
            let quieter = without_openraft(&EnvFilter::new(filter)).to_string();
            assert!(
                quieter.contains("openraft=off") && quieter.contains("info"),
                "{quieter}"
            );
            assert!(!quieter.contains("openraft=error"), "{quieter}");
        }
    }

    #[test]
    fn field_cannot_control_terminal_or_forge_record() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let handle = file.reopen().unwrap();
        let subscriber = fmt()
            .with_ansi(false)
            .with_writer(move || Escaped(handle.try_clone().unwrap()));
        tracing::subscriber::with_default(subscriber.finish(), || {
            tracing::warn!(worker = %"a\x1b]0;T\x07\nERROR forged", "left");
        });
        let log = std::fs::read_to_string(file.path()).unwrap();
        assert!(log.ends_with("worker=a\\u001b]0;T\\u0007\\nERROR forged\n"), "{log:?}");
    }
}
