//! Log output, either as plain text or as one JSON object per line with etcd's fields (`level`,
//! `ts`, `caller`, `msg` and the event's own fields).
//!
//! It installs the process-wide subscriber once. The log level can change at runtime.
//!
//! Must not know: what is logged.

mod file;

use crate::flags::{LogConfig, LogOutput};
use file::LogFile;
use std::sync::{Mutex, OnceLock};
use std::{fmt, io};
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::EnvFilter;
use tracing_subscriber::fmt::FmtContext;
use tracing_subscriber::fmt::format::{FormatEvent, FormatFields, Writer};
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::fmt::writer::{BoxMakeWriter, MakeWriterExt as _};
use tracing_subscriber::layer::{Layer as _, SubscriberExt as _};
use tracing_subscriber::registry::{LookupSpan, Registry};
use tracing_subscriber::reload;
use tracing_subscriber::util::SubscriberInitExt as _;

static FILTER: OnceLock<reload::Handle<EnvFilter, Registry>> = OnceLock::new();

/// Installs the subscriber of this process.
///
/// # Errors
/// The log file cannot be opened, or a subscriber is installed already.
pub fn init(config: &LogConfig) -> io::Result<()> {
    let (filter, handle) = reload::Layer::new(filter(config.level));
    let mut writer = BoxMakeWriter::new(io::sink);
    for output in &config.outputs {
        writer = match output {
            LogOutput::Stderr => BoxMakeWriter::new(writer.and(io::stderr)),
            LogOutput::Stdout => BoxMakeWriter::new(writer.and(io::stdout)),
            LogOutput::File(path) => {
                let file = LogFile::open(path, config.rotation)?;
                BoxMakeWriter::new(writer.and(Mutex::new(file)))
            }
        };
    }
    let lines = tracing_subscriber::fmt::layer()
        .with_ansi(false)
        .with_writer(writer);
    let lines = if config.json {
        lines.event_format(JsonLines).boxed()
    } else {
        lines.with_target(false).boxed()
    };
    let subscriber = tracing_subscriber::registry().with(filter).with(lines);
    subscriber.try_init().map_err(io::Error::other)?;
    // This cannot fail, because `try_init` above has already rejected a second call of `init`.
    let _ = FILTER.set(handle);
    for warning in &config.warnings {
        tracing::warn!("{warning}");
    }
    Ok(())
}

/// Sets the minimum level that is logged. It has no effect if [`init`] was not called, as in an
/// embedding program that has its own subscriber.
pub fn set_level(level: &str) {
    if let Some(handle) = FILTER.get() {
        // This fails only if the subscriber has been dropped.
        let _ = handle.reload(filter(level));
    }
}

fn filter(level: &str) -> EnvFilter {
    // Messages of the HTTP stack below the warning level are noise to an administrator.
    EnvFilter::new(format!("{level},h2=warn,hyper=warn,tower=warn"))
}

struct JsonLines;

impl<S, N> FormatEvent<S, N> for JsonLines
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        _context: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let metadata = event.metadata();
        let mut time = String::new();
        SystemTime.format_time(&mut Writer::new(&mut time))?;
        let mut fields = serde_json::Map::new();
        fields.insert("level".into(), level(*metadata.level()).into());
        fields.insert("ts".into(), time.into());
        let line = metadata.line().unwrap_or_default();
        let file = metadata.file().unwrap_or_default();
        let caller = format!("{}:{line}", short_path(file));
        fields.insert("caller".into(), caller.into());
        event.record(&mut Fields(&mut fields));
        writeln!(writer, "{}", serde_json::Value::Object(fields))
    }
}

/// Shortens the path of a source file. A crate inside `node` keeps its name: `kv/store.rs`.
fn short_path(file: &str) -> String {
    match file.strip_prefix("node/") {
        Some(inside) => inside.replacen("src/", "", 1),
        None => file.rsplit("src/").next().unwrap_or(file).to_owned(),
    }
}

fn level(level: Level) -> &'static str {
    match level {
        Level::ERROR => "error",
        Level::WARN => "warn",
        Level::INFO => "info",
        Level::DEBUG | Level::TRACE => "debug",
    }
}

struct Fields<'a>(&'a mut serde_json::Map<String, serde_json::Value>);

impl Fields<'_> {
    fn insert(&mut self, field: &Field, value: serde_json::Value) {
        let name = if field.name() == "message" {
            "msg"
        } else {
            field.name()
        };
        self.0.insert(name.to_owned(), value);
    }
}

impl Visit for Fields<'_> {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.insert(field, format!("{value:?}").into());
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.insert(field, value.into());
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.insert(field, value.into());
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.insert(field, value.into());
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.insert(field, value.into());
    }
}

#[cfg(test)]
mod tests {
    use super::short_path;

    #[test]
    fn logged_source_path_is_shortened_to_crate_or_module_and_file() {
        assert_eq!(short_path("node/kv/src/store.rs"), "kv/store.rs");
        assert_eq!(short_path("node/src/server/mod.rs"), "server/mod.rs");
        assert_eq!(short_path("/cargo/src/h2/src/proto/go.rs"), "proto/go.rs");
    }
}
