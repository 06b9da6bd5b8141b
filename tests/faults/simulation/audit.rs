//! The checks of a server that has had time to recover and to do its background work.

use std::rc::Rc;

use futures::future::join_all;
use streamkeeper::storage::NamePages;
use streamkeeper::supervisor::ExitReason;
use tokio::time::sleep;

use super::client::Client;
use super::model::{Change, Expiry};
use super::reads::{Mode, Start};
use super::rules::Rules;
use super::state::{DAY, RECOVERY, Simulation};
use super::writes::Outcome;
use super::{cost, hooks, rules};
use crate::storm::kit::INJECTED;

/// Checks that every write in doubt succeeds at once, and that expiry, retention and deliveries
/// then catch up.
pub(super) async fn after_fault(sim: &Rc<Simulation>) {
    sim.note("an audit begins");
    join_all(sim.names().iter().map(async |name| {
        let outcome = Client::reliable(sim).settle(name).await;
        if !matches!(outcome, Outcome::Written | Outcome::Gone) {
            sim.fail(name, format!("without any fault, a write ends as {outcome:?}"));
        }
    }))
    .await;
    sleep(RECOVERY).await;
    let mut client = Client::reliable(sim);
    for name in sim.names() {
        inspect(&mut client, &name).await;
    }
    hooks::expect_all_deliveries(sim);
    let keeper = &sim.server().keeper;
    assert_eq!(keeper.health(), Ok(()));
    for report in keeper.crash_reports() {
        let was_caused =
            report.cause == ExitReason::Killed || report.cause.to_string().contains(INJECTED);
        assert!(was_caused, "an actor has crashed by itself: {report:?}");
    }
}

async fn inspect(client: &mut Client, name: &str) {
    let sim = client.sim.clone();
    let asked = sim.now();
    client.read(name, Start::Beginning, Mode::Head).await;
    let Some(stream) = sim.stream(name) else { return };
    // A date is compared with the machine's clock, which earlier steps have left wrong.
    let delay = match stream.expiry {
        Expiry::At(_) => sim.allowed_delay(),
        Expiry::Never | Expiry::Ttl(_) => sim.allowed_delay_since(stream.oldest_time()),
    };
    let began = asked - delay;
    let calm_since = sim.calm_since().expect("an audit has no faults");
    if stream.must_have_expired(began, calm_since) {
        sim.fail(name, format!("it has not expired: {}", stream.describe_deadline()));
    }
    let overdue = stream.overdue(began);
    if stream.earliest() < overdue {
        sim.fail(name, format!("retention has not dropped the messages before {overdue}"));
    }
}

/// Reads every stream once more and deletes it. Then nothing may remain.
pub(super) async fn delete_everything(sim: &Rc<Simulation>) {
    after_fault(sim).await;
    hooks::unsubscribe(sim).await;
    rules::set(sim, Rules::default()).await;
    let mut client = Client::reliable(sim);
    for name in sim.names() {
        client.read(&name, Start::Beginning, Mode::Page).await;
        client.write(&name, |_, _| Change::Delete).await;
    }
    // A stream that a client saw expire during an outage may have got a new TTL at a restart.
    sim.skip_to(sim.now() + 10 * DAY + sim.allowed_delay()).await;
    sleep(RECOVERY).await;
    let server = sim.server();
    let left = NamePages::below(&*server.log, "", None).next(100).await.expect("the log lists");
    assert_eq!(left, None, "these streams remain");
    cost::check_empty_disk(sim);
}
