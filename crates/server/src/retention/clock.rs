//! Steps of the machine's clock: notices those that happen while the server is down, and warns.
//!
//! To a server that starts, a step looks like a long downtime. But until the machine is rebooted,
//! its time since boot continues. So the server keeps the relation between its clock and that time
//! in the name of an empty file, which needs no space on a full disk.
//!
//! After a reboot, only a step back can be noticed: the clock is earlier than at the end of the
//! previous server. If a later reboot undoes that step, its downtime is unknown, and counts as 0.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use streamkeeper::{Clock, ClockStatus, Streamkeeper, SystemClock, Timestamp};
use tokio::time::sleep;

use crate::platform;

/// The beginning of the file's name, with the version of its form.
const PREFIX: &str = "CLOCK-1_";

/// Interval at which the file is checked.
const INTERVAL: Duration = Duration::from_secs(1);

/// Largest error of the file that is not corrected, in milliseconds.
const TOLERANCE: u64 = 500;

/// Smallest difference between the clocks that causes a warning.
const NOTICEABLE: Duration = Duration::from_secs(60);

/// Interval at which the file receives the present time, in milliseconds.
const SEEN_INTERVAL: i64 = 10 * 60 * 1000;

/// Longest time for which a step back causes a warning. The clock may have been wrong before it.
const WARNING_TIME: Duration = Duration::from_secs(24 * 60 * 60);

/// The relation between the clock of a process and the machine's time since boot. All times are in
/// milliseconds since 1970.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Anchor {
    boot_id: String,
    /// The start of the process.
    began: i64,
    /// The time that the clock of the process would have shown at the boot.
    booted: i64,
    /// A recent time of that clock.
    seen: i64,
    /// The time from which the clock has gone back, if that step may still be undone.
    went_back_from: Option<i64>,
}

impl Anchor {
    fn parse(name: &str) -> Option<Self> {
        let (boot_id, times) = name.strip_prefix(PREFIX)?.split_once('_')?;
        let times: Vec<i64> = times.split('_').map(|it| it.parse().ok()).collect::<Option<_>>()?;
        let (&[began, booted, seen], rest) = times.split_first_chunk()?;
        let went_back_from = rest.first().copied();
        Some(Self { boot_id: boot_id.into(), began, booted, seen, went_back_from })
    }

    fn name(&self) -> String {
        let Self { boot_id, began, booted, seen, went_back_from } = self;
        let last = went_back_from.map(|time| format!("_{time}")).unwrap_or_default();
        format!("{PREFIX}{boot_id}_{began}_{booted}_{seen}{last}")
    }

    /// Compares the clock of this process with that of its successor, which starts `now`.
    fn compare(&self, boot_id: &str, since_boot: Duration, now: Timestamp) -> ClockStart {
        let is_rebooted = self.boot_id != boot_id;
        // After a reboot, this is only a lower bound.
        let continued = if is_rebooted {
            Timestamp::from_millis(self.seen)
        } else {
            Timestamp::from_millis(self.booted).plus(since_boot)
        };
        let earlier_step = self.went_back_from.map(Timestamp::from_millis);
        let may_have_stepped = is_rebooted || now.since(continued) >= NOTICEABLE;
        let is_undone = may_have_stepped && earlier_step.is_some_and(|from| now >= from);
        let step_back = (continued.since(now) >= NOTICEABLE).then_some((continued, now));
        let began = Timestamp::from_millis(self.began);
        ClockStart {
            previous: (!is_rebooted || is_undone).then_some((began, continued)),
            step_back,
            went_back_from: step_back.map(|(from, _)| from).or(earlier_step.filter(|_| !is_undone)),
        }
    }

    fn read(dir: &Path) -> Option<Self> {
        let mut entries = fs::read_dir(dir).ok()?.flatten();
        entries.find_map(|entry| Self::parse(entry.file_name().to_str()?))
    }

    /// Not synced: after a power loss, the previous name serves almost as well.
    fn write(&self, dir: &Path) -> io::Result<()> {
        let path = dir.join(self.name());
        match Self::read(dir) {
            Some(old) => fs::rename(dir.join(old.name()), path),
            None => File::create(path).map(drop),
        }
    }
}

/// The clock at the start of a server, compared with that of the previous one.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ClockStart {
    /// The start of the previous server, and the time that its clock would show now. `None` if the
    /// time in between counts as downtime.
    pub(crate) previous: Option<(Timestamp, Timestamp)>,
    /// The times before and after a step back since the previous server.
    step_back: Option<(Timestamp, Timestamp)>,
    /// The time before that step, or before an earlier one that has not been undone.
    went_back_from: Option<Timestamp>,
}

impl ClockStart {
    /// Reads the file of a data directory. `None` if it has none.
    pub(crate) fn of(dir: &Path) -> Option<Self> {
        let anchor = Anchor::read(dir)?;
        Some(anchor.compare(&platform::boot_id()?, platform::since_boot()?, SystemClock.now()))
    }

    /// Returns a warning for each step of the clock that still has an effect.
    pub(crate) fn warnings(&self, keeper: &Streamkeeper) -> Vec<String> {
        let mut warnings = step_warnings(keeper);
        let Some((from, to)) = self.step_back else { return warnings };
        if SystemClock.now() < from.min(to.plus(WARNING_TIME)) {
            let [from, to] = [from, to].map(Timestamp::to_rfc3339);
            warnings.push(format!(
                "the clock has gone back from {from} to {to} since the previous server. If the \
                 clock is wrong now, correct it, and restart the server"
            ));
        }
        warnings
    }
}

/// Keeps the file of a data directory up to date.
pub(crate) struct AnchorFile {
    dir: PathBuf,
    boot_id: String,
    went_back_from: Option<i64>,
    written: Option<Anchor>,
}

impl AnchorFile {
    /// `None` if the system does not identify its boots.
    pub(crate) fn new(dir: &Path, start: ClockStart) -> Option<Self> {
        let boot_id = platform::boot_id()?;
        let went_back_from = start.went_back_from.map(Timestamp::as_millis);
        Some(Self { dir: dir.to_owned(), boot_id, went_back_from, written: None })
    }

    /// Writes the file, unless it is correct. The previous one remains until the system has stored
    /// what it has learned from it.
    pub(crate) async fn update(&mut self, keeper: &Streamkeeper) {
        let Some(began) = keeper.clock_status().began else { return };
        let since_boot =
            platform::since_boot().and_then(|time| i64::try_from(time.as_millis()).ok());
        let Some(since_boot) = since_boot else { return };
        let seen = keeper.now().as_millis();
        let booted = seen.saturating_sub(since_boot);
        let is_correct = |old: &Anchor| {
            old.booted.abs_diff(booted) <= TOLERANCE && seen - old.seen < SEEN_INTERVAL
        };
        if self.written.as_ref().is_some_and(is_correct) {
            return;
        }
        let anchor = Anchor {
            boot_id: self.boot_id.clone(),
            began: began.as_millis(),
            booted,
            seen,
            went_back_from: self.went_back_from,
        };
        let dir = self.dir.clone();
        match tokio::task::spawn_blocking(move || anchor.write(&dir).map(|()| anchor)).await {
            Ok(Ok(anchor)) => self.written = Some(anchor),
            outcome => tracing::debug!(?outcome, "time since boot not saved; retrying"),
        }
    }
}

/// Updates the file regularly, if there is one. Never returns.
pub(crate) async fn keep_anchored(file: Option<AnchorFile>, keeper: &Streamkeeper) {
    let Some(mut file) = file else { return std::future::pending().await };
    loop {
        sleep(INTERVAL).await;
        file.update(keeper).await;
    }
}

/// Returns the warnings for the steps that the stream system knows.
fn step_warnings(keeper: &Streamkeeper) -> Vec<String> {
    let ClockStatus { lag_millis, doubts, .. } = keeper.clock_status();
    let mut warnings = Vec::new();
    let lag = Duration::from_secs(lag_millis.unsigned_abs() / 1000);
    if lag >= NOTICEABLE {
        let relation = if lag_millis > 0 { "ahead of" } else { "behind" };
        warnings.push(format!(
            "the machine's clock has stepped, and is {} {relation} the server's. If the machine's \
             clock is wrong, correct it. Otherwise restart the server, so that it uses that clock",
            humantime::format_duration(lag)
        ));
    }
    for doubt in doubts.iter().filter(|doubt| doubt.to.since(doubt.from) >= NOTICEABLE) {
        let [from, to, ends] = [doubt.from, doubt.to, doubt.ends].map(Timestamp::to_rfc3339);
        warnings.push(format!(
            "the clock has stepped from {from} to {to}, which does not count towards any age. \
             Streams with an expiry date in between are deleted at {ends}. If the clock is wrong, \
             correct it before then, and restart the server"
        ));
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: i64 = 3_600_000;

    /// A step of the clock in hours while no server runs, and whether the machine is rebooted.
    type Break = (i64, bool);

    /// Runs a server for `uptime` hours before each break of an hour. Returns the hours by which
    /// the last server overestimates the last break.
    fn overestimate(breaks: &[Break], uptime: i64) -> i64 {
        let mut now = 500_000 * HOUR;
        let mut boot = 0;
        let mut since_boot = 0;
        let mut start = ClockStart::default();
        for &(step, reboots) in breaks {
            let anchor = Anchor {
                boot_id: boot.to_string(),
                began: now,
                booted: now - since_boot,
                seen: now + uptime * HOUR,
                went_back_from: start.went_back_from.map(Timestamp::as_millis),
            };
            now += (uptime + 1 + step) * HOUR;
            boot += i32::from(reboots);
            since_boot = if reboots { 0 } else { since_boot + (uptime + 1) * HOUR };
            let since_boot = Duration::from_millis(since_boot.unsigned_abs());
            let anchor = Anchor::parse(&anchor.name()).expect("an anchor");
            start = anchor.compare(&boot.to_string(), since_boot, Timestamp::from_millis(now));
        }
        let lag = start.previous.map_or(0, |(_, continued)| now - continued.as_millis());
        breaks.last().map_or(0, |(step, _)| step - lag / HOUR)
    }

    #[test]
    fn the_correction_of_a_clock_that_has_gone_back_is_no_downtime() {
        for (behind, uptime) in [(3, 1), (3, 100), (720, 1), (400_000, 100)] {
            for (first, second) in [(false, false), (false, true), (true, false), (true, true)] {
                for restarts in 0..3 {
                    let mut breaks = vec![(-behind, first)];
                    breaks.extend(vec![(0, false); restarts]);
                    breaks.push((behind, second));
                    assert!(overestimate(&breaks, uptime) <= 0, "{breaks:?}, {uptime}");
                    breaks.push((0, true));
                    assert_eq!(overestimate(&breaks, uptime), 0, "later downtime counts");
                }
            }
        }
    }

    #[test]
    fn downtime_counts_after_a_clock_that_was_far_ahead_is_corrected() {
        assert_eq!(overestimate(&[(9000, false), (-9000, false), (0, true)], 1), 0);
    }

    #[test]
    fn the_stored_name_remains_readable() {
        let name = "CLOCK-1_9c4e0d2a-51f7-4b3e-8a60-0123456789ab_1800000000000_-5000_7";
        for (name, last) in [(name.to_owned(), None), (format!("{name}_9"), Some(9))] {
            let anchor = Anchor::parse(&name).expect("an anchor");
            assert_eq!((anchor.began, anchor.booted), (1_800_000_000_000, -5000));
            assert_eq!((anchor.seen, anchor.went_back_from), (7, last));
            assert_eq!(anchor.name(), name);
            assert_eq!(Anchor::parse(&name.replace("CLOCK-1", "CLOCK-2")), None);
        }
    }
}
