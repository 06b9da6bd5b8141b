//! The clients of a shift. Each stream has one client, and its name says how that client uses it.
//!
//! The churn is steady: every kind of stream has a bounded number and size.

use std::rc::Rc;
use std::time::Duration;

use futures::future::join_all;
use rand::RngExt;
use tokio::time::sleep;

use super::client::Client;
use super::hooks;
use super::model::{Change, Expiry, Form, Limits, StreamModel};
use super::plan::{Feature, pick};
use super::reads::{Mode, Start};
use super::state::{BEGINNING, DAY, HOUR, Millis, SECOND, Simulation};
use super::writes::Outcome;

/// The stream to which producers come once.
pub(super) const CRON: &str = "cron/log";

/// A large stream that never changes.
pub(super) const OLD: &str = "archive/old";

/// The number of short-lived streams that each shift creates.
const ANSWERS: usize = 8;
/// The number of messages that the owner of a permanent stream keeps.
const JOURNAL_LENGTH: usize = 30;
/// The number of forks that may exist at once.
const FORKS: usize = 6;
/// The time for which the clients of a shift work, if the server lets them.
pub(super) const SHIFT: Duration = Duration::from_secs(15);

/// Creates the streams that last for the whole run.
pub(super) async fn set_up(sim: &Rc<Simulation>) {
    let mut client = Client::reliable(sim);
    // Old files that are too large to be merged with others.
    client.create(StreamModel::new(OLD.into(), false), None).await;
    while sim.stream(OLD).is_some_and(|old| old.tail < sim.plan.log.max_filed_bytes * 3 / 2) {
        client.append(OLD, 8_000, false).await;
    }
    let age = |age| Limits { age: Some(age), ..Limits::default() };
    let messages = |count| Limits { messages: Some(count), ..Limits::default() };
    let bytes = |bytes| Limits { bytes: Some(bytes), ..Limits::default() };
    let lasting = [
        (Feature::Rings, "rings/age", age(3 * DAY)),
        (Feature::Rings, "rings/messages", messages(12)),
        (Feature::Rings, "rings/bytes", bytes(4_000)),
        (Feature::Journals, "journals/0", Limits::default()),
        (Feature::Journals, "journals/1", Limits::default()),
        (Feature::Journals, "journals/roomy", bytes(1_000_000_000)),
        (Feature::Cron, CRON, messages(10)),
    ];
    for (_, name, limits) in lasting.into_iter().filter(|(feature, ..)| sim.plan.has(*feature)) {
        let stream = StreamModel { limits, ..StreamModel::new(name.into(), client.rng.random()) };
        let first = message(&mut client, &stream, 10);
        client.create(stream, Some(first)).await;
        if sim.plan.has(Feature::Forks) && name == "rings/bytes" {
            let fork = |_: &mut Client, source: &StreamModel| {
                Change::Fork(Box::new(source.fork("archive/fork".into())))
            };
            client.write(name, fork).await;
        }
    }
}

/// Runs the clients of one shift.
pub(super) async fn work(sim: &Rc<Simulation>) {
    let mut names = sim.names();
    let mut add = |feature, count, prefix: &str| {
        if sim.plan.has(feature) {
            names.extend((0..count).map(|_| format!("{prefix}/{}", sim.tick())));
        }
    };
    add(Feature::Answers, ANSWERS, "answers");
    add(Feature::Webhooks, 2, "jobs");
    add(Feature::Watched, 1, "presence");
    add(Feature::Watched, usize::from(sim.stream("dashboard/0").is_none()), "dashboard");
    join_all(names.iter().map(|name| visit(Client::new(sim), name))).await;
}

async fn visit(mut client: Client, name: &str) {
    client.pause(3_000).await;
    let is_new = client.sim.stream(name).is_none();
    match name.split('/').next().unwrap_or_default() {
        "answers" if is_new => answer(&mut client, name).await,
        "jobs" if is_new => job(&mut client, name).await,
        "presence" if is_new => watch(&mut client, name).await,
        "dashboard" => keep_dashboard(&mut client).await,
        "rings" => fill_ring(&mut client, name).await,
        "journals" => keep_journal(&mut client, name).await,
        "forks" => use_fork(&mut client, name).await,
        "cron" => run_cron(&mut client).await,
        "filler" if client.sim.calm_since().is_some() => {
            client.write(name, |_, _| Change::Delete).await;
        }
        // Reading would keep it alive.
        _ if !client.rng.random_ratio(1, 6) => {}
        "archive" => client.read(name, Start::Last(2), Mode::Page).await,
        _ => client.read(name, Start::Beginning, Mode::Head).await,
    }
}

/// Writes a short stream that expires, and sometimes deletes it before that.
async fn answer(client: &mut Client, name: &str) {
    let date = Expiry::At(client.sim.now() + pick(&mut client.rng, &[HOUR, 3 * DAY]));
    let ttls = [5 * SECOND, HOUR, 2 * DAY, 5 * DAY].map(Expiry::Ttl);
    let has_date = client.rng.random_ratio(1, 4) && !client.sim.plan.has(Feature::ClockSteps);
    let expiry = if has_date { date } else { pick(&mut client.rng, &ttls) };
    let stream = StreamModel { expiry, ..StreamModel::new(name.into(), client.rng.random()) };
    let first = message(client, &stream, 1_500);
    client.create(stream, Some(first)).await;
    client.pause(4_000).await;
    match client.rng.random_range(0..8) {
        0 => client.append_while_followed(name).await,
        1 => drop(client.write(name, |_, _| Change::Delete).await),
        2..5 => {
            client.append(name, 20, true).await;
            client.read_somehow(name).await;
        }
        _ => {}
    }
}

/// Writes a stream for the subscriptions, which should deliver it at once.
async fn job(client: &mut Client, name: &str) {
    let stream =
        StreamModel { expiry: Expiry::Ttl(3 * DAY), ..StreamModel::new(name.into(), true) };
    client.create(stream, None).await;
    if client.append(name, 20, true).await == Outcome::Written {
        hooks::expect_prompt_delivery(&client.sim, name).await;
    }
}

/// Keeps a stream with a short TTL alive for the whole shift, mostly by reading.
async fn watch(client: &mut Client, name: &str) {
    let expiry = Expiry::Ttl(4 * SECOND);
    client.create(StreamModel { expiry, ..StreamModel::new(name.into(), false) }, None).await;
    let writes = client.rng.random_ratio(1, 3);
    for _ in 0..SHIFT.as_secs() / 2 {
        sleep(Duration::from_secs(2)).await;
        if writes {
            client.append(name, 10, false).await;
        } else {
            client.read(name, Start::Beginning, Mode::Page).await;
        }
    }
}

/// Keeps a stream with a TTL of days alive by reading it once a day.
async fn keep_dashboard(client: &mut Client) {
    let name = "dashboard/0";
    if client.sim.stream(name).is_none() {
        let expiry = Expiry::Ttl(2 * DAY);
        let stream = StreamModel { expiry, ..StreamModel::new(name.into(), false) };
        client.create(stream, Some("figures".into())).await;
    }
    client.settle(name).await;
    client.read(name, Start::Beginning, Mode::Page).await;
}

async fn fill_ring(client: &mut Client, name: &str) {
    for _ in 0..3 {
        client.append(name, 600, false).await;
        client.pause(3_000).await;
    }
    client.read_somehow(name).await;
    fork_sometimes(client, name).await;
}

async fn keep_journal(client: &mut Client, name: &str) {
    if client.rng.random_ratio(1, 4) {
        client.append_while_followed(name).await;
    } else {
        client.append(name, 60, false).await;
    }
    client.pause(8_000).await;
    client.read_somehow(name).await;
    let Some(stream) = client.sim.stream(name) else { return };
    if stream.messages.len() > JOURNAL_LENGTH {
        let before = stream.messages[JOURNAL_LENGTH / 3].start;
        client.write(name, |_, _| Change::Trim { before }).await;
    } else if name == "journals/0" {
        // An erasure would change the forks, too.
        fork_sometimes(client, name).await;
    } else if client.rng.random_ratio(1, 20) && stream.count > 0 {
        // The newest message, which no rule drops before the erasure is settled.
        let number = stream.count - 1;
        client.write(name, |_, _| Change::Erase { number }).await;
    }
}

/// Forks live for about a week, and have forks themselves.
async fn use_fork(client: &mut Client, name: &str) {
    client.read_somehow(name).await;
    match client.rng.random_range(0..7) {
        0 => drop(client.write(name, |_, _| Change::Delete).await),
        1..4 => drop(client.append(name, 60, false).await),
        // A chain keeps its deleted sources, so its length must be bounded.
        _ if name.matches('/').count() < 3 => fork_sometimes(client, name).await,
        _ => {}
    }
}

async fn fork_sometimes(client: &mut Client, name: &str) {
    let sim = client.sim.clone();
    let forks = sim.names().iter().filter(|name| name.starts_with("forks/")).count();
    if sim.plan.has(Feature::Forks) && forks < FORKS && client.rng.random_ratio(1, 4) {
        let parent = if name.starts_with("forks/") { name } else { "forks" };
        let fork = format!("{parent}/{}", sim.tick());
        client.write(name, |_, source| Change::Fork(Box::new(source.fork(fork)))).await;
    }
}

/// Appends as the command line does: each time with a new producer id.
async fn run_cron(client: &mut Client) {
    // A stream always keeps 1,000 such ids. The second month brings them, so that the costs are
    // steady within the first three.
    let day = (client.sim.now() - BEGINNING) / DAY;
    let runs = if (30..60).contains(&day) { 45 } else { 3 };
    for _ in 0..runs {
        let append = |client: &mut Client, stream: &StreamModel| {
            let id = format!("sk-temporary-{:016x}", client.rng.random::<u64>());
            let form = Form::Once { id, epoch: client.sim.now().unsigned_abs() + 1 };
            Change::Append { text: message(client, stream, 20), closes: false, form }
        };
        client.write(CRON, append).await;
        client.pause(SHIFT.as_millis() as u64 / runs).await;
    }
}

/// Makes a unique message of up to about `size` bytes.
fn message(client: &mut Client, stream: &StreamModel, size: usize) -> String {
    let padding = "x".repeat(client.rng.random_range(size / 2..=size));
    let text = format!("{}{padding};", client.sim.tick());
    if stream.is_json { format!("\"{text}\"") } else { text }
}

impl Client {
    /// Appends a message in one of the possible forms.
    pub(super) async fn append(&mut self, name: &str, size: usize, closes: bool) -> Outcome {
        self.write(name, |client, stream| {
            let form = match client.rng.random_range(0..8) {
                0 => Form::IfMatch,
                1 => Form::StreamSeq,
                2 => Form::Batch,
                // A live append closes its stream in a second write.
                3 if !closes => Form::Live,
                4 | 5 => Form::Producer,
                _ => Form::Plain,
            };
            Change::Append { text: message(client, stream, size), closes, form }
        })
        .await
    }

    /// Appends while a second client waits at the tail, which must then receive the message.
    async fn append_while_followed(&mut self, name: &str) {
        let Some(before) = self.sim.stream(name).filter(|stream| stream.doubt.is_none()) else {
            self.settle(name).await;
            return;
        };
        let mut follower = Client::new(&self.sim);
        let mode = pick(&mut self.rng, &[Mode::LongPoll, Mode::Sse]);
        let began = self.sim.now();
        let write = async {
            self.pause(200).await;
            let outcome = self.append(name, 40, false).await;
            outcome == Outcome::Written && self.sim.now() - began < SECOND * 9 / 10
        };
        let follow = follower.fetch(name, Start::Offset(before.tail), mode);
        let (read, was_in_time) = tokio::join!(biased; follow, write);
        if !read.is_empty() {
            follower.check(name, &read);
        } else if was_in_time && self.sim.calm_since().is_some() {
            self.sim.fail(name, "a live reader has missed an append");
        }
    }

    /// Reads from a random position in a random mode.
    pub(super) async fn read_somehow(&mut self, name: &str) {
        let Some(stream) = self.sim.stream(name) else { return };
        let index = self.rng.random_range(0..=stream.messages.len());
        let message = stream.messages.get(index);
        let start = match (message, self.rng.random_range(0..6)) {
            (Some(message), 0) => Start::Offset(message.start),
            (Some(message), 1) => Start::Number(message.number),
            (Some(message), 2 | 3) if stream.forked_at.is_none() && !stream.may_drift => {
                Start::Time(message.sent + pick::<Millis>(&mut self.rng, &[0, -HOUR, DAY / 2]))
            }
            (_, 4) => Start::Last(self.rng.random_range(1..5)),
            _ => Start::Beginning,
        };
        let mode = match (start, self.rng.random_range(0..6)) {
            (Start::Beginning | Start::Offset(_), 0) => Mode::SmallPage(1_024),
            (Start::Beginning | Start::Offset(_), 1) if stream.closed && !stream.is_json => {
                Mode::Raw
            }
            (_, 2) if stream.closed => Mode::Sse,
            (_, 3) => Mode::LongPoll,
            _ => Mode::Page,
        };
        self.read(name, start, mode).await;
    }
}
