//! Kills actors through the admin API, as an operator would.

use std::time::Duration;

use serde_json::Value;
use tokio::time::sleep;

use super::Run;
use super::site::{FRAGILE, SUBSCRIPTION, Site};
use crate::terminal::exit::{Code, Failure};

/// Number of steps after which the schedule repeats.
const CYCLE: usize = 30;

/// Pause between the kills that lead to a quarantine.
const PAUSE: Duration = Duration::from_millis(20);

/// Maximum number of those kills.
const ATTEMPTS: usize = 500;

/// One step of the schedule.
enum Step {
    KillStream,
    /// Kills the node with this path, and prints its consequence.
    KillNode(String, &'static str),
    Quarantine,
    Release,
}

/// Returns a step of the schedule. The stream supervisor is killed outside of the quarantine,
/// because its restart would end that.
fn step(number: usize) -> Step {
    match number % CYCLE {
        4 => Step::Quarantine,
        9 => Step::KillNode(
            "retention_supervisor".to_owned(),
            "rest_for_one also restarts the three children after it",
        ),
        15 => Step::Release,
        19 => Step::KillNode(
            format!("subscription_supervisor/{SUBSCRIPTION}"),
            "one_for_one restarts only this subscription",
        ),
        25 => Step::KillNode(
            "stream_supervisor".to_owned(),
            "all streams end with it, and rest_for_one restarts the rest of the tree",
        ),
        _ => Step::KillStream,
    }
}

/// Carries out the schedule.
pub(super) struct Killer<'a> {
    site: &'a Site,
    run: &'a Run,
}

impl<'a> Killer<'a> {
    pub(super) fn new(site: &'a Site, run: &'a Run) -> Self {
        Self { site, run }
    }

    /// Takes one step after each `interval` until `end`. Leaves no stream in quarantine.
    pub(super) async fn run(&self, interval: Duration, mut end: impl Future<Output = ()> + Unpin) {
        let mut streams = self.site.robust.iter().cycle();
        for number in 0.. {
            tokio::select! {
                biased;
                () = &mut end => break,
                () = sleep(interval) => {}
            }
            let done = match step(number) {
                Step::KillStream => self.kill(streams.next().map_or(FRAGILE, String::as_str)).await,
                Step::KillNode(path, consequence) => self.kill_node(&path, consequence).await,
                Step::Quarantine => self.quarantine().await,
                Step::Release => self.release().await,
            };
            done.unwrap_or_else(|failure| self.run.fail(&failure));
        }
        self.release().await.unwrap_or_else(|failure| self.run.fail(&failure));
    }

    async fn kill(&self, stream: &str) -> Result<(), Failure> {
        if had_effect(self.site.admin.kill(stream).await)? {
            self.run.count(|tally| tally.kills += 1);
        }
        Ok(())
    }

    async fn kill_node(&self, path: &str, consequence: &str) -> Result<(), Failure> {
        if had_effect(self.site.admin.kill_node(path).await)? {
            self.run.count(|tally| tally.kills += 1);
            self.run.say(format_args!("killed {path}: {consequence}"));
        }
        Ok(())
    }

    /// Kills the fragile stream until its policy quarantines it.
    async fn quarantine(&self) -> Result<(), Failure> {
        for _ in 0..ATTEMPTS {
            self.kill(FRAGILE).await?;
            sleep(PAUSE).await;
            if self.is_quarantined().await? {
                self.run.count(|tally| tally.quarantines += 1);
                self.run.say(format_args!(
                    "killed {FRAGILE} until it was quarantined: it refuses appends, and its reader waits"
                ));
                return Ok(());
            }
        }
        Err(Failure::general(format!("{FRAGILE} is not quarantined after {ATTEMPTS} kills")))
    }

    async fn is_quarantined(&self) -> Result<bool, Failure> {
        let list: Value = self.site.admin.get("quarantine").await?;
        let mut streams = list["streams"].as_array().into_iter().flatten();
        Ok(streams.any(|stream| stream["name"] == FRAGILE))
    }

    async fn release(&self) -> Result<(), Failure> {
        if had_effect(self.site.admin.release(FRAGILE).await)? {
            self.run.say(format_args!("released {FRAGILE}: its writer and its reader continue"));
        }
        Ok(())
    }
}

/// Whether a request has changed something. A conflict is no error: the actor may be restarting, or
/// a visitor of the observer may have been quicker.
fn had_effect(result: Result<(), Failure>) -> Result<bool, Failure> {
    match result {
        Ok(()) => Ok(true),
        Err(failure) if failure.code == Code::Conflict => Ok(false),
        Err(failure) => Err(failure),
    }
}
