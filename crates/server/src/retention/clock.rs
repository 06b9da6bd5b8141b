//! Steps of the machine's clock: notices those that happen while the server is down, and warns.
//!
//! To a server that starts, a step looks like a long downtime. But until the machine is rebooted,
//! its time since boot continues. So the server keeps the relation between its clock and that time
//! in the name of an empty file, which needs no space on a full disk.
//!
//! After a reboot, only a step back can be noticed: the clock is earlier than at the end of the
//! previous server. A later reboot may undo a step back, so its downtime counts only as far as it
//! exceeds that step. If the length of the step is unknown, none of it counts.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use streamkeeper::server::{ClockStatus, ServerExt};
use streamkeeper::{Clock, Streamkeeper, SystemClock, Timestamp};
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

/// Interval at which the file receives the present time, in milliseconds. It must remain below
/// `UNRECORDED` in the `steps.rs` of the stream system.
const SEEN_INTERVAL: i64 = 10 * 60 * 1000;

/// The permissions of the log's files.
const FILE_MODE: u32 = 0o600;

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
    step_back: Option<StepBack>,
}

/// The steps back of the machine's clock, which a later reboot may still reverse.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct StepBack {
    /// The time that the clock showed just before the last of these steps.
    from: i64,
    /// Their total length; `None` if it is unknown, because one of them happened across a reboot.
    length: Option<i64>,
}

impl Anchor {
    fn parse(name: &str) -> Option<Self> {
        let (boot_id, times) = name.strip_prefix(PREFIX)?.split_once('_')?;
        let times: Vec<i64> = times.split('_').map(|it| it.parse().ok()).collect::<Option<_>>()?;
        let (&[began, booted, seen], rest) = times.split_first_chunk()?;
        let step_back = rest.first().map(|&from| StepBack { from, length: rest.get(1).copied() });
        Some(Self { boot_id: boot_id.into(), began, booted, seen, step_back })
    }

    fn name(&self) -> String {
        let Self { boot_id, began, booted, seen, step_back } = self;
        let rest = step_back.iter().flat_map(|step| [Some(step.from), step.length]).flatten();
        let name = format!("{PREFIX}{boot_id}_{began}_{booted}_{seen}");
        rest.fold(name, |name, time| format!("{name}_{time}"))
    }

    /// Compares the clock of this process with that of its successor, which starts `now`.
    fn compare(&self, boot_id: &str, since_boot: Duration, now: Timestamp) -> ClockStart {
        let is_rebooted = self.boot_id != boot_id;
        // The time that the old clock would show now. After a reboot, only a lower bound is known.
        let continued = if is_rebooted {
            Timestamp::from_millis(self.seen)
        } else {
            Timestamp::from_millis(self.booted).plus(since_boot)
        };
        let previous = |time| Some((Timestamp::from_millis(self.began), time));
        let measured = previous(continued).filter(|_| !is_rebooted);
        if continued.since(now) >= NOTICEABLE {
            let from = continued.as_millis();
            let earlier = self.step_back.map_or(Some(0), |step| step.length);
            let length = earlier.filter(|_| !is_rebooted).map(|it| it + from - now.as_millis());
            let step_back = Some(StepBack { from, length });
            return ClockStart { previous: previous(continued), step_back };
        }
        let may_have_stepped = is_rebooted || now.since(continued) >= NOTICEABLE;
        let Some(undone) =
            self.step_back.filter(|it| may_have_stepped && now.as_millis() >= it.from)
        else {
            return ClockStart { previous: measured, step_back: self.step_back };
        };
        let before_step = undone.length.map_or(i64::MIN, |length| now.as_millis() - length);
        let earliest = continued.max(Timestamp::from_millis(before_step));
        ClockStart { previous: measured.or(previous(earliest)), step_back: None }
    }

    fn read(dir: &Path) -> Option<Self> {
        let mut entries = fs::read_dir(dir).ok()?.flatten();
        entries.find_map(|entry| Self::parse(entry.file_name().to_str()?))
    }

    /// Not synced: after a power loss, the previous name serves almost as well.
    fn write(&self, dir: &Path) -> io::Result<()> {
        let path = dir.join(self.name());
        match Self::read(dir) {
            Some(old) => fs::rename(dir.join(old.name()), &path)?,
            None => drop(File::create(&path)?),
        }
        // Some file systems have no permissions, and the file is empty.
        _ = fs::set_permissions(path, Permissions::from_mode(FILE_MODE));
        Ok(())
    }
}

/// The clock at the start of a server, compared with that of the previous one.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ClockStart {
    /// The start time of the previous server, and the earliest time that its clock would show now.
    /// `None` if all the time between the two servers counts as downtime.
    pub(crate) previous: Option<(Timestamp, Timestamp)>,
    step_back: Option<StepBack>,
}

impl ClockStart {
    /// Reads the file of a data directory. `None` if it has none.
    pub(crate) fn of(dir: &Path) -> Option<Self> {
        let anchor = Anchor::read(dir)?;
        Some(anchor.compare(&platform::boot_id()?, platform::since_boot()?, SystemClock.now()))
    }
}

/// Keeps the file of a data directory up to date.
pub(crate) struct AnchorFile {
    dir: PathBuf,
    boot_id: String,
    step_back: Option<StepBack>,
    written: Option<Anchor>,
}

impl AnchorFile {
    /// `None` if the system does not identify its boots.
    pub(crate) fn new(dir: &Path, start: ClockStart) -> Option<Self> {
        let boot_id = platform::boot_id()?;
        Some(Self { dir: dir.to_owned(), boot_id, step_back: start.step_back, written: None })
    }

    /// Writes the file, unless it is still correct. The previous server's file is replaced only
    /// after the system has stored the steps that it reveals.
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
            step_back: self.step_back,
        };
        let dir = self.dir.clone();
        match tokio::task::spawn_blocking(move || anchor.write(&dir).map(|()| anchor)).await {
            Ok(Ok(anchor)) => self.written = Some(anchor),
            outcome => tracing::debug!(?outcome, "cannot write the clock file; retrying"),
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

/// Returns a warning for each step of the clock that still has an effect.
pub(crate) fn warnings(keeper: &Streamkeeper) -> Vec<String> {
    let ClockStatus { lag_millis, doubts, step_back, ages_began, .. } = keeper.clock_status();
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
    if let Some((from, to)) = step_back.filter(|(from, to)| from.since(*to) >= NOTICEABLE) {
        let [from, to] = [from, to].map(Timestamp::to_rfc3339);
        warnings.push(format!(
            "the clock has gone back from {from} to {to}, or another machine's clock was ahead. \
             Data from before may be kept longer, by up to the difference. If the clock is wrong \
             now, correct it, and restart the server"
        ));
    }
    if let Some(time) = ages_began.map(Timestamp::to_rfc3339) {
        warnings.push(format!(
            "the stored steps of the clock were unreadable, so older data is kept as if it had been \
             written at {time}. If that time changes with each start, run `streamkeeper log check \
             --repair`"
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
                step_back: start.step_back,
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
    fn a_reboot_after_a_measured_step_back_hides_no_more_downtime_than_that_step() {
        // The last break lasts for 101 hours, which the server cannot tell from a step of 100.
        assert_eq!(overestimate(&[(-3, false), (100, true)], 5), 97);
        assert_eq!(overestimate(&[(-3, false), (-4, false), (100, true)], 5), 93);
    }

    #[test]
    fn the_stored_name_remains_readable() {
        let start = "CLOCK-1_9c4e0d2a-51f7-4b3e-8a60-0123456789ab_1800000000000_-5000_7";
        for (name, last) in [("", None), ("_9", Some((9, None))), ("_9_2", Some((9, Some(2))))] {
            let name = format!("{start}{name}");
            let last = last.map(|(from, length)| StepBack { from, length });
            let anchor = Anchor::parse(&name).expect("an anchor");
            assert_eq!((anchor.began, anchor.booted), (1_800_000_000_000, -5000));
            assert_eq!((anchor.seen, anchor.step_back), (7, last));
            assert_eq!(anchor.name(), name);
            assert_eq!(Anchor::parse(&name.replace("CLOCK-1", "CLOCK-2")), None);
        }
    }
}
