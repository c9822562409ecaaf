//! A `tracing` layer that copies a handler's events into the log of its attempt.

use std::fmt::{self, Write as _};

use tracing::field::{Field, Visit};
use tracing::level_filters::LevelFilter;
use tracing::subscriber::Interest;
use tracing::{Event, Level, Metadata, Span, Subscriber};
use tracing_subscriber::layer::{self, Filter, Layer};
use tracing_subscriber::registry::{LookupSpan, Registry};

use super::context::Context;

/// A `tracing` layer that stores each handler's events in the log of its attempt, as [`Context::log`] does.
///
/// ```
/// use muster_client::{JobLogFilter, LogLayer};
/// use tracing_subscriber::prelude::*;
///
/// let subscriber = tracing_subscriber::registry()
///     .with(tracing_subscriber::fmt::layer())
///     .with(LogLayer::new().with_filter(JobLogFilter::new()));
/// # drop(subscriber);
/// ```
///
/// An event belongs to the attempt in whose span it occurs, so tasks that a handler spawns need `.in_current_span()`.
/// That span has the level `INFO`, and no events are stored if a filter disables it. The subscriber must be built on a
/// [`Registry`]. Events from a group handler are not stored, because they do not belong to a single attempt.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct LogLayer;

impl LogLayer {
    /// Creates the layer. Add it to the application's subscriber.
    pub fn new() -> Self {
        Self
    }
}

/// A filter for [`LogLayer`] that passes events at `INFO` and above, and also `DEBUG` events of jobs in debug mode.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct JobLogFilter;

impl JobLogFilter {
    /// Creates the filter. Pass it to the layer's `with_filter` method.
    pub fn new() -> Self {
        Self
    }
}

impl<S: Subscriber + for<'a> LookupSpan<'a>> Filter<S> for JobLogFilter {
    fn enabled(&self, metadata: &Metadata<'_>, context: &layer::Context<'_, S>) -> bool {
        if *metadata.level() != Level::DEBUG {
            return *metadata.level() <= Level::INFO;
        }
        context.lookup_current().is_some_and(|current| {
            current.scope().any(|span| {
                span.extensions()
                    .get::<Attempt>()
                    .is_some_and(|attempt| attempt.0.is_debug())
            })
        })
    }

    fn callsite_enabled(&self, metadata: &'static Metadata<'static>) -> Interest {
        match *metadata.level() {
            Level::TRACE => Interest::never(),
            Level::DEBUG => Interest::sometimes(),
            _ => Interest::always(),
        }
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(LevelFilter::DEBUG)
    }
}

/// The span extension that holds the context of the span's attempt.
struct Attempt(Context);

/// Stores the attempt's context in its span, if the subscriber has a `LogLayer`.
pub(super) fn attach(span: &Span, context: &Context) {
    span.with_subscriber(|(id, subscriber)| {
        if subscriber.downcast_ref::<LogLayer>().is_some()
            && let Some(registry) = subscriber.downcast_ref::<Registry>()
            && let Some(span) = registry.span(id)
        {
            span.extensions_mut().insert(Attempt(context.clone()));
        }
    });
}

impl<S: Subscriber + for<'a> LookupSpan<'a>> Layer<S> for LogLayer {
    fn on_event(&self, event: &Event<'_>, context: layer::Context<'_, S>) {
        let mut spans = context.event_scope(event).into_iter().flatten();
        let attempt = spans.find_map(|span| Some(span.extensions().get::<Attempt>()?.0.clone()));
        if let Some(attempt) = attempt {
            let mut line = Line::default();
            event.record(&mut line);
            attempt.log(format!("{} {}{}", event.metadata().level(), line.message, line.fields));
        }
    }
}

#[derive(Default)]
struct Line {
    message: String,
    fields: String,
}

impl Visit for Line {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        // Writing to a `String` cannot fail.
        let _ = match field.name() {
            "message" => write!(self.message, "{value:?}"),
            name => write!(self.fields, " {name}={value:?}"),
        };
    }
}
