//! Progress bars on standard error, if it is a terminal.

use std::io::{self, IsTerminal};
use std::pin::pin;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use tokio::time::timeout;

/// Time after which a bar appears.
const DELAY: Duration = Duration::from_secs(1);

/// Creates a progress bar for bytes.
pub(crate) fn bytes() -> ProgressBar {
    bar("{bar:40} {bytes} of {total_bytes} ({bytes_per_sec}, {eta} left)")
}

/// Runs work that reports its finished and total bytes, and shows them after a label.
pub(crate) fn with_bytes<T>(label: &str, work: impl FnOnce(&mut dyn FnMut(u64, u64)) -> T) -> T {
    let bar = labelled(label);
    let result = work(&mut |done, total| show(&bar, done, total));
    bar.finish_and_clear();
    result
}

/// Creates a progress bar for the bytes of one step of a command.
pub(crate) fn labelled(label: &str) -> ProgressBar {
    bar(&format!(
        "{label} {{bar:20}} {{bytes}} of {{total_bytes}} ({{bytes_per_sec}}, {{eta}} left)"
    ))
}

/// Waits for work of unknown size, and shows the elapsed time after a label.
pub(crate) async fn with_time<T>(label: &str, work: impl Future<Output = T>) -> T {
    let bar = bar(&format!("{label} ({{elapsed_precise}})"));
    let mut work = pin!(work);
    loop {
        if let Ok(result) = timeout(DELAY, &mut work).await {
            bar.finish_and_clear();
            return result;
        }
        show(&bar, 0, 0);
    }
}

/// Creates a progress bar for streams.
pub(crate) fn streams() -> ProgressBar {
    bar("{bar:40} {pos} of {len} streams ({eta} left)")
}

/// Creates a progress indicator for bytes whose total is not known.
pub(crate) fn transferred() -> ProgressBar {
    bar("{bytes} ({bytes_per_sec})")
}

/// Creates a bar that is hidden at first.
fn bar(template: &str) -> ProgressBar {
    let style = ProgressStyle::with_template(template);
    ProgressBar::with_draw_target(Some(0), ProgressDrawTarget::hidden())
        .with_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()))
}

/// Updates a progress bar. It appears after a second, if standard error is a terminal.
pub(crate) fn show(bar: &ProgressBar, done: u64, total: u64) {
    if bar.is_hidden() && bar.elapsed() >= DELAY && io::stderr().is_terminal() {
        bar.set_draw_target(ProgressDrawTarget::stderr());
    }
    bar.set_length(total);
    bar.set_position(done);
}
