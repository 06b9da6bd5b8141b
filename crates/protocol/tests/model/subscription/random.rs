//! Runs random steps on subscriptions. The model checks the guarantees after each step.

use proptest::prelude::*;
use streamkeeper_protocol::subscription::{Attempt, DeliveryOutcome, Phase, SubscriptionEffect};

use crate::subscription::model::{ReceivedWake, SubscriptionModel};

const PULL: &str = r#"{"type":"pull-wake","pattern":"e/*","streams":["x"],"wake_stream":"w",
    "lease_ttl_ms":1000}"#;
const WEBHOOK: &str = r#"{"type":"webhook","pattern":"e/*","streams":["x"],"lease_ttl_ms":1000,
    "webhook":{"url":"https://worker.example/"}}"#;

#[derive(Debug, Clone)]
enum Step {
    Append(&'static str, u64),
    Delete(&'static str),
    Pass(i64),
    Add(&'static str),
    Remove(&'static str),
    Claim,
    /// An ack by any worker that ever held the work.
    Ack(prop::sample::Index, u64, bool),
    Release(prop::sample::Index),
    Attempt,
    Answer(prop::sample::Index, DeliveryOutcome),
    Restart,
    Compact,
}

fn stream() -> impl Strategy<Value = &'static str> {
    prop::sample::select(&["e/1", "e/2", "e/3", "x", "y", "other"][..])
}

fn step() -> impl Strategy<Value = Step> {
    let who = any::<prop::sample::Index>;
    let outcome = prop::sample::select(
        &[DeliveryOutcome::Done, DeliveryOutcome::Accepted, DeliveryOutcome::Failed][..],
    );
    let part = prop::sample::select(&[0, 30, 70, 100, 100, 100, 101][..]);
    prop_oneof![
        6 => (stream(), 0..200u64).prop_map(|(stream, bytes)| Step::Append(stream, bytes)),
        1 => stream().prop_map(Step::Delete),
        4 => prop::sample::select(&[1, 400, 999, 1_000, 5_000][..]).prop_map(Step::Pass),
        1 => stream().prop_map(Step::Add),
        1 => stream().prop_map(Step::Remove),
        4 => Just(Step::Claim),
        5 => (who(), part, any::<bool>()).prop_map(|(who, part, done)| Step::Ack(who, part, done)),
        1 => who().prop_map(Step::Release),
        4 => Just(Step::Attempt),
        4 => (who(), outcome).prop_map(|(who, outcome)| Step::Answer(who, outcome)),
        1 => Just(Step::Restart),
        1 => Just(Step::Compact),
    ]
}

fn live(config: &str, steps: Vec<Step>) {
    let mut model = SubscriptionModel::new(config, &[("e/1", 100), ("other", 5)]);
    assert!(!model.has_work(), "the past is not replayed");
    let mut received: Vec<ReceivedWake> = Vec::new();
    let mut attempts: Vec<Attempt> = Vec::new();
    for step in steps {
        match step {
            Step::Append(stream, bytes) => model.append(stream, bytes),
            Step::Delete(stream) => model.delete(stream),
            Step::Pass(millis) => model.pass(millis),
            Step::Add(stream) => model.add(stream),
            Step::Remove(stream) => model.remove(stream),
            Step::Claim => received.extend(model.claim()),
            Step::Ack(who, part, done) if !received.is_empty() => {
                let _ = model.ack(&who.get(&received).clone(), part, done);
            }
            Step::Release(who) if !received.is_empty() => {
                let _ = model.release(&who.get(&received).clone());
            }
            // Only call the webhook when the subscription requests it, and only once at a time.
            Step::Attempt
                if model.tracker.effect(model.at(), None) == SubscriptionEffect::CallWebhook =>
            {
                if let Some((attempt, worker)) = model.attempt() {
                    attempts.push(attempt);
                    received.push(worker);
                }
            }
            Step::Answer(who, outcome) if !attempts.is_empty() => {
                model.delivered(&who.get(&attempts).clone(), outcome);
            }
            Step::Restart => model.restart(),
            Step::Compact => model.compact(),
            _ => {}
        }
        model.settle();
        assert_eq!(model.tracker.has_work(), model.has_work());
        let state = model.tracker.state();
        if model.has_work() && state.phase == Phase::Idle {
            assert!(state.retry_at.is_some_and(|at| at > model.at()), "work without a wake");
            assert!(model.tracker.deadline(model.at()).is_some(), "no deadline is set");
        }
    }
    all_is_processed_in_the_end(&mut model);
}

/// Checks that a working worker processes all pending work, whatever happened before.
fn all_is_processed_in_the_end(model: &mut SubscriptionModel) {
    for _ in 0..100 {
        if !model.has_work() && model.tracker.state().phase == Phase::Idle {
            return;
        }
        match model.tracker.effect(model.at(), None) {
            SubscriptionEffect::CallWebhook => {
                if let Some((attempt, _)) = model.attempt() {
                    model.delivered(&attempt, DeliveryOutcome::Done);
                }
            }
            SubscriptionEffect::WriteWakeEvent { .. } => {
                if let Ok(received) = model.claim() {
                    model.ack(&received, 100, true).expect("valid in this test");
                }
            }
            SubscriptionEffect::None => {
                let deadline = model.tracker.deadline(model.at()).expect("no deadline is set");
                model.pass(deadline.as_millis() - model.now);
            }
        }
    }
    panic!("work is left");
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, ..ProptestConfig::default() })]

    #[test]
    fn pull_wake_keeps_its_promises(steps in prop::collection::vec(step(), 1..80)) {
        live(PULL, steps);
    }

    #[test]
    fn webhooks_keep_their_promises(steps in prop::collection::vec(step(), 1..80)) {
        live(WEBHOOK, steps);
    }
}
