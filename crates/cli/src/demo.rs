//! `streamkeeper demo`: kills the actors of a temporary server, and verifies that no client
//! notices.
//!
//! ```text
//! site      the server, its streams, and its temporary directory
//! clients   for each stream a plain writer and a live reader, neither of which retries
//! killer    kills actors through the admin API, and drives one stream into quarantine
//! tally     the figures, and the check of what a reader receives
//! ```

mod clients;
mod killer;
mod site;
mod tally;

use std::cell::RefCell;
use std::pin::pin;
use std::time::Duration;

use clap::Args;
use futures::future::join_all;
use indicatif::{ProgressBar, ProgressStyle};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::sleep;

use self::clients::Clients;
use self::killer::Killer;
use self::site::Site;
use self::tally::Tally;
use crate::remote::connection::Format;
use crate::terminal::block_on;
use crate::terminal::exit::Failure;
use crate::terminal::notes::note;
use crate::terminal::output::Output;

/// The shortest `--kill-every`. More kills would exceed the restart policy of the streams.
const MIN_KILL_INTERVAL: Duration = Duration::from_millis(10);

/// Interval of the running line on a terminal.
const REDRAW: Duration = Duration::from_millis(100);

/// Interval of the running line elsewhere, where each one remains.
const REPRINT: Duration = Duration::from_secs(5);

/// Watch actors crash while no client notices
///
/// Starts a temporary server with the observer on a loopback address. Each stream has a writer and
/// a live reader, and none of them retries a request. The demo kills the actors of the streams, and
/// now and then a supervisor. Each message contains the hash of all earlier ones, so the readers
/// detect a lost, repeated or changed message. One further stream is killed until it is
/// quarantined, and is released later; its refusals are counted apart.
///
/// The demo ends after --duration or at Ctrl-C, and leaves no file behind. Exit status: 0 if no
/// client saw an error and no message was lost or repeated, 1 otherwise.
#[derive(Debug, Args)]
pub(crate) struct Demo {
    /// Time after which the demo ends
    #[arg(long, value_name = "TIME", default_value = "1m")]
    duration: humantime::Duration,

    /// Time between two kills, at least 10ms
    #[arg(long, value_name = "TIME", default_value = "1s")]
    kill_every: humantime::Duration,

    /// Number of streams, besides the one that is quarantined
    #[arg(
        long,
        value_name = "COUNT",
        default_value_t = 5,
        value_parser = clap::value_parser!(u8).range(1..=100)
    )]
    streams: u8,

    /// Output format of the result
    #[arg(long, value_name = "FORMAT", default_value = "text")]
    output: Format,
}

/// The state that the parts of a run share. They all run in one task.
struct Run {
    tally: RefCell<Tally>,
    /// The running line. It is hidden unless standard error is a terminal.
    line: ProgressBar,
}

impl Run {
    fn count(&self, change: impl FnOnce(&mut Tally)) {
        change(&mut self.tally.borrow_mut());
    }

    /// Prints a message above the running line.
    fn say(&self, text: impl std::fmt::Display) {
        self.line.suspend(|| note(text));
    }

    fn fail(&self, failure: &Failure) {
        self.count(|tally| tally.errors += 1);
        self.say(format_args!("error: {failure}"));
    }

    /// Updates the running line, without an end.
    async fn show_progress(&self) {
        loop {
            if self.line.is_hidden() {
                sleep(REPRINT).await;
                note(self.tally.borrow());
            } else {
                self.line.set_message(self.tally.borrow().to_string());
                sleep(REDRAW).await;
            }
        }
    }
}

impl Demo {
    pub(crate) fn run(self) -> Result<(), Failure> {
        if *self.kill_every < MIN_KILL_INTERVAL {
            return Err(Failure::usage("--kill-every: expected at least 10ms"));
        }
        let tally = block_on(async {
            // Before the directory exists, so that no signal leaves it behind.
            let interrupted = stop_signal()?;
            let site = Site::start(self.streams).await?;
            let tally = self.run_on(&site, interrupted).await;
            site.stop().await?;
            tally
        })?;
        self.print_result(&tally)?;
        if tally.is_clean() {
            Ok(())
        } else {
            Err(Failure::general("the demo has failed: a client has noticed a crash"))
        }
    }

    async fn run_on(
        &self,
        site: &Site,
        interrupted: impl Future<Output = ()>,
    ) -> Result<Tally, Failure> {
        site.create_streams().await?;
        self.introduce(site)?;
        let style = ProgressStyle::with_template("{wide_msg}").map_err(Failure::general)?;
        let line = ProgressBar::no_length().with_style(style);
        let run = Run { tally: RefCell::default(), line };
        let clients = Clients::new(&run);
        let kill = async {
            let end = async {
                tokio::select! {
                    () = sleep(*self.duration) => {}
                    () = interrupted => {}
                }
            };
            Killer::new(site, &run).run(*self.kill_every, pin!(end)).await;
            clients.stop();
        };
        let use_streams = join_all(site.streams().map(|stream| clients.use_stream(stream)));
        tokio::select! {
            _ = async { tokio::join!(kill, use_streams) } => {}
            () = run.show_progress() => {}
        }
        run.line.finish_and_clear();
        Ok(run.tally.take())
    }

    fn introduce(&self, site: &Site) -> Result<(), Failure> {
        let address = format!("Watch the supervision tree at {}", site.tree_url());
        if self.output == Format::Json {
            note(address);
        } else {
            let mut out = Output::stdout();
            out.line(address)?;
            out.finish()?;
        }
        let Self { duration, kill_every, .. } = self;
        note(format_args!(
            "For {duration}, an actor is killed every {kill_every} while clients write and read without retries. Ctrl-C ends it."
        ));
        Ok(())
    }

    fn print_result(&self, tally: &Tally) -> Result<(), Failure> {
        let mut out = Output::stdout();
        match self.output {
            Format::Text => {
                out.line(tally.to_string())?;
                out.line(tally.describe_quarantines())?;
            }
            Format::Json => out.json(format!("{}\n", serde_json::json!(tally)).as_bytes())?,
        }
        out.finish()?;
        if self.output == Format::Text && tally.refusals > 0 {
            note("One stream was put in quarantine on purpose. Only its writer had to try again.");
        }
        Ok(())
    }
}

/// Handles Ctrl-C, SIGTERM and a closed terminal from now on. The future waits for the first.
fn stop_signal() -> Result<impl Future<Output = ()>, Failure> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut hangup = signal(SignalKind::hangup())?;
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
            _ = hangup.recv() => {}
        }
    })
}
