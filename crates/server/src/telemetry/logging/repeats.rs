//! Limits the log events from each place in the code: first a burst, then a few per second. Omitted
//! events are counted, and their number is logged.
//!
//! One place may log many kinds of error, which its field `code` names. Each kind has its own limit.

use std::collections::HashMap;
use std::fmt;
use std::time::Duration;

use parking_lot::Mutex;
use streamkeeper::server::SETTING_EVENT;
use tokio::time::Instant;
use tracing::callsite::Identifier;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Metadata};
use tracing_subscriber::layer::{Context, Filter};

use super::writer::LogWriter;
use crate::config::log_filter::ACCESS_LOG;

/// Maximum number of events from one place that are logged at once.
const BURST: u32 = 20;

/// Time after which a place may log another event.
const REFILL: Duration = Duration::from_secs(1);

/// The target of the changes that operators make.
const AUDIT_LOG: &str = "streamkeeper::audit";

/// A filter for events of the levels `info` and above. Events of `debug`, of the access log, of the
/// audit log and about single settings are not limited.
pub(super) struct RepeatLimit {
    writer: LogWriter,
    call_sites: Mutex<HashMap<(Identifier, Code), CallSite>>,
}

/// The field `code` of an event, or an empty text. Codes are constants, so their number is limited.
#[derive(Default, PartialEq, Eq, Hash)]
struct Code(String);

impl Visit for Code {
    fn record_str(&mut self, field: &Field, value: &str) {
        if field.name() == "code" {
            value.clone_into(&mut self.0);
        }
    }

    fn record_debug(&mut self, _: &Field, _: &dyn fmt::Debug) {}
}

/// A token bucket. There is one for each log statement in the program, and each of its codes.
#[derive(Debug)]
struct CallSite {
    left: u32,
    refilled: Instant,
    suppressed: u64,
}

#[derive(Debug, PartialEq, Eq)]
enum Decision {
    /// Log the event, and first the number of omitted ones.
    Log {
        suppressed: u64,
    },
    LeaveOut,
}

impl RepeatLimit {
    pub(super) fn new(writer: LogWriter) -> Self {
        Self { writer, call_sites: Mutex::default() }
    }
}

impl CallSite {
    fn new(now: Instant) -> Self {
        Self { left: BURST, refilled: now, suppressed: 0 }
    }

    fn decide(&mut self, now: Instant) -> Decision {
        let earned = now.saturating_duration_since(self.refilled).as_secs() / REFILL.as_secs();
        let earned = u32::try_from(earned).unwrap_or(u32::MAX);
        if earned > 0 {
            self.left = self.left.saturating_add(earned).min(BURST);
            self.refilled = now;
        }
        match self.left.checked_sub(1) {
            Some(left) => {
                self.left = left;
                Decision::Log { suppressed: std::mem::take(&mut self.suppressed) }
            }
            None => {
                self.suppressed += 1;
                Decision::LeaveOut
            }
        }
    }
}

impl<S> Filter<S> for RepeatLimit {
    fn enabled(&self, _: &Metadata<'_>, _: &Context<'_, S>) -> bool {
        true
    }

    fn event_enabled(&self, event: &Event<'_>, _: &Context<'_, S>) -> bool {
        let metadata = event.metadata();
        let is_exempt =
            matches!(metadata.target(), ACCESS_LOG | AUDIT_LOG) || metadata.name() == SETTING_EVENT;
        if *metadata.level() > Level::INFO || is_exempt {
            return true;
        }
        let now = Instant::now();
        let mut code = Code::default();
        event.record(&mut code);
        let key = (metadata.callsite(), code);
        let decision = {
            let mut call_sites = self.call_sites.lock();
            let call_site = call_sites.entry(key).or_insert_with(|| CallSite::new(now));
            call_site.decide(now)
        };
        match decision {
            Decision::Log { suppressed: 0 } => true,
            Decision::Log { suppressed } => {
                let line = metadata.line().unwrap_or_default();
                self.writer.suppressed(metadata.target(), line, suppressed);
                true
            }
            Decision::LeaveOut => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_passes_then_a_few_and_the_rest_is_counted() {
        let begun = Instant::now();
        let mut call_site = CallSite::new(begun);
        for _ in 0..BURST {
            assert_eq!(call_site.decide(begun), Decision::Log { suppressed: 0 });
        }
        for _ in 0..500 {
            assert_eq!(call_site.decide(begun + REFILL / 2), Decision::LeaveOut);
        }
        assert_eq!(call_site.decide(begun + REFILL), Decision::Log { suppressed: 500 });
        assert_eq!(call_site.decide(begun + REFILL), Decision::LeaveOut);
        let later = begun + 1000 * REFILL;
        assert_eq!(call_site.decide(later), Decision::Log { suppressed: 1 });
        for _ in 1..BURST {
            assert_eq!(call_site.decide(later), Decision::Log { suppressed: 0 });
        }
        assert_eq!(call_site.decide(later), Decision::LeaveOut);
    }
}
