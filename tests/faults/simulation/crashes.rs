//! One stream crashes again and again. Its policy must do what the manual says: restarts below the
//! limit go unnoticed, the limit can be reached, and a quarantine lasts as long as announced.

use std::rc::Rc;
use std::time::Duration;

use rand::RngExt;
use streamkeeper::supervisor::{Backoff, OnExhausted, StandardPolicy};
use streamkeeper::{Builder, CrashVerdict, Streamkeeper};
use tokio::time::sleep;

use super::client::Client;
use super::model::{Change, Expiry, Form, StreamModel};
use super::plan::pick;
use super::state::{Millis, SECOND, Simulation, Trouble, duration, time};
use super::writes::Outcome;

const MINUTE: Millis = 60 * SECOND;

/// The policy of `fragile/`: no restart, and this quarantine and period.
const FRAGILE_QUARANTINE: Millis = 8 * SECOND;
const FRAGILE_PERIOD: Millis = 3 * SECOND;
/// The delay of each restart of `slow/`. The server shortens it at random by up to half.
const DELAY: Millis = 2 * SECOND;

/// The time that a request may take beyond a delay.
const TRAVEL: Millis = 200;

/// Adds the policies of the README and of the manual's examples.
pub(super) fn with_policies(builder: Builder) -> Builder {
    let hundred = || StandardPolicy::transient().intensity(100, duration(MINUTE));
    let delay = Backoff { initial: duration(DELAY), max: duration(DELAY), ..Backoff::default() };
    builder
        .policy_for("tolerant/", hundred())
        .policy_for("orders/", hundred().on_exhausted(OnExhausted::Escalate))
        .policy_for("slow/", StandardPolicy::transient().backoff(delay))
        .policy_for("fragile/", StandardPolicy::transient().intensity(0, duration(FRAGILE_PERIOD)))
        .quarantine_time_for("fragile/", duration(FRAGILE_QUARANTINE))
}

/// A stream with a short TTL, which its client writes to all the time.
struct Victim {
    client: Client,
    keeper: Streamkeeper,
    name: String,
}

pub(super) async fn run(sim: &Rc<Simulation>) {
    let mut client = Client::reliable(sim);
    let prefix = pick(&mut client.rng, &["default", "tolerant", "orders", "slow", "fragile"]);
    let name = format!("{prefix}/{}", sim.tick());
    let expiry = if client.rng.random() { Expiry::Ttl(5 * SECOND) } else { Expiry::Never };
    client.create(StreamModel { expiry, ..StreamModel::new(name.clone(), false) }, None).await;
    let is_frequent = client.rng.random();
    let mut victim = Victim { client, keeper: sim.server().keeper.clone(), name };
    match prefix {
        "fragile" => victim.go_through_quarantines().await,
        "slow" => victim.wait_for_delays().await,
        "default" if is_frequent => victim.reach_limit(5, CrashVerdict::Quarantine).await,
        "tolerant" if is_frequent => victim.reach_limit(100, CrashVerdict::Quarantine).await,
        "orders" if is_frequent => victim.reach_limit(100, CrashVerdict::Escalate).await,
        _ => victim.stay_below_limit().await,
    }
    victim.client.write(&victim.name, |_, _| Change::Delete).await;
}

impl Victim {
    fn now(&self) -> Millis {
        self.client.sim.now()
    }

    fn ensure(&self, holds: bool, reason: String) {
        if !holds {
            self.client.sim.fail(&self.name, reason);
        }
    }

    async fn append(&mut self) -> Outcome {
        let change = Change::Append { text: ".".into(), closes: false, form: Form::Plain };
        self.client.write(&self.name, |_, _| change).await
    }

    async fn expect_append(&mut self) {
        let outcome = self.append().await;
        self.ensure(outcome == Outcome::Written, format!("an append ends as {outcome:?}"));
    }

    /// Kills the actor, and waits for the verdict.
    async fn kill(&mut self) {
        // The stream may be dormant.
        while !self.keeper.kill(self.name.as_str()) {
            self.expect_append().await;
        }
        self.client.sim.note(format!("kill {} ", self.name));
        sleep(Duration::from_millis(1)).await;
    }

    /// Appends every two seconds.
    async fn stay_healthy(&mut self, time: Millis) {
        let end = self.now() + time;
        while self.now() < end {
            self.expect_append().await;
            sleep(duration((end - self.now()).min(2 * SECOND))).await;
        }
    }

    /// Fewer than five crashes a minute never lead to a refusal, however long they continue.
    async fn stay_below_limit(&mut self) {
        for _ in 0..16 {
            self.kill().await;
            self.stay_healthy(13 * SECOND).await;
        }
    }

    async fn reach_limit(&mut self, restarts: u32, verdict: CrashVerdict) {
        let began = self.now();
        for _ in 0..restarts {
            self.kill().await;
            self.expect_append().await;
        }
        let took = self.now() - began;
        self.ensure(took < MINUTE, format!("{restarts} restarts in 60 s took {took} ms"));
        self.client.sim.receivers.allow_repeats();
        self.kill().await;
        let reports = self.keeper.crash_reports_of(self.name.as_str());
        let last = reports.iter().max_by_key(|report| report.at).map(|report| report.verdict);
        self.ensure(last == Some(verdict), format!("the verdict is {last:?}, not {verdict:?}"));
        if verdict == CrashVerdict::Quarantine {
            let until = self.announced_end(&[MINUTE]);
            self.expect_refusals(until).await;
        }
        self.expect_append().await;
    }

    async fn wait_for_delays(&mut self) {
        for _ in 0..3 {
            self.kill().await;
            let killed = self.now();
            self.expect_append().await;
            let waited = self.now() - killed;
            let is_as_set = (DELAY / 2 - TRAVEL..=DELAY + TRAVEL).contains(&waited);
            self.ensure(is_as_set, format!("a delay of {DELAY} ms took {waited} ms"));
        }
    }

    /// Consecutive quarantines double. One that follows a healthy time has the first length again.
    async fn go_through_quarantines(&mut self) {
        let mut lengths = vec![FRAGILE_QUARANTINE];
        for _ in 0..4 {
            self.kill().await;
            let began = self.now();
            let until = self.announced_end(&lengths);
            let length = (until - began + TRAVEL) / SECOND * SECOND;
            if self.client.rng.random_ratio(1, 3) {
                self.expect_refusals(began + length / 2).await;
                assert_eq!(self.keeper.lift_quarantine(self.name.as_str()).await, Ok(true));
                lengths = vec![FRAGILE_QUARANTINE, 2 * length];
            } else {
                self.expect_refusals(until).await;
                lengths = vec![2 * length];
            }
            self.expect_append().await;
            if self.client.rng.random() {
                self.stay_healthy(10 * FRAGILE_PERIOD).await;
                lengths = vec![FRAGILE_QUARANTINE];
            }
        }
    }

    /// Returns the end of the quarantine that has just begun, which must have one of the lengths.
    fn announced_end(&self, lengths: &[Millis]) -> Millis {
        let quarantined = self.keeper.quarantined();
        let found = quarantined.iter().find(|stream| stream.name.as_str() == self.name);
        let until = found.and_then(|stream| stream.until).map_or(0, |until| until.as_millis());
        let length = until - self.now();
        let is_expected = lengths.iter().any(|expected| (expected - length).abs() <= TRAVEL);
        self.ensure(is_expected, format!("a quarantine of {length} ms, not of {lengths:?}"));
        until
    }

    /// Appends every two seconds until a time, and once just before it.
    async fn expect_refusals(&mut self, until: Millis) {
        let sim = self.client.sim.clone();
        sim.quarantined.replace(Some(self.name.clone()));
        sim.begin(Trouble::Crashes);
        while self.now() < until - TRAVEL {
            sleep(duration((until - TRAVEL - self.now()).min(2 * SECOND))).await;
            let outcome = self.append().await;
            let is_refused = outcome == Outcome::Refused("quarantined".into());
            self.ensure(is_refused, format!("{outcome:?} in a quarantine until {}", time(until)));
        }
        sleep(duration(until + 1 - self.now())).await;
        sim.end(Trouble::Crashes);
    }
}
