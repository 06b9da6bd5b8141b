//! The messages that our crates log in the test's own thread.

use std::fmt::Debug;
use std::sync::Arc;

use parking_lot::Mutex;
use tracing::field::{Field, Visit};
use tracing::subscriber::{self, DefaultGuard};
use tracing::{Dispatch, Event, Level, Metadata, Subscriber, span};

/// Collects messages until it is dropped.
pub struct Log {
    messages: Messages,
    _guard: DefaultGuard,
    /// With a single subscriber, `tracing` caches the interest in an event on the thread that first
    /// emits it. Other tests run in parallel without a subscriber, so a second one is needed.
    _another: Dispatch,
}

impl Log {
    /// Begins to collect. Use a single-threaded runtime, so that its tasks are included.
    pub fn of_this_thread() -> Self {
        let messages = Messages::default();
        let _another = Dispatch::new(Messages::default());
        Self { _guard: subscriber::set_default(messages.clone()), messages, _another }
    }

    /// The messages so far, without their fields.
    pub fn messages(&self) -> Vec<String> {
        self.messages.0.lock().iter().map(|line| line.message.clone()).collect()
    }

    /// The warnings and errors so far, with their fields.
    pub fn warnings(&self) -> Vec<String> {
        let lines = self.messages.0.lock();
        let warnings = lines.iter().filter(|line| line.level <= Level::WARN);
        warnings.map(|line| format!("{} {}", line.message, line.fields.join(" "))).collect()
    }
}

#[derive(Clone, Default)]
struct Messages(Arc<Mutex<Vec<Line>>>);

struct Line {
    level: Level,
    message: String,
    fields: Vec<String>,
}

impl Visit for Line {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        match field.name() {
            "message" => self.message = format!("{value:?}"),
            name => self.fields.push(format!("{name}={value:?}")),
        }
    }
}

impl Subscriber for Messages {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.target().starts_with("streamkeeper")
    }

    fn event(&self, event: &Event<'_>) {
        let level = *event.metadata().level();
        let mut line = Line { level, message: String::new(), fields: Vec::new() };
        event.record(&mut line);
        self.0.lock().push(line);
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}
    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}
    fn enter(&self, _: &span::Id) {}
    fn exit(&self, _: &span::Id) {}
}
