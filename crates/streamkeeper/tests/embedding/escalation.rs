//! Calls that are in progress during an escalation.

use std::time::Duration;

use futures::{StreamExt, future};
use streamkeeper::supervisor::{OnExhausted, StandardPolicy};
use streamkeeper::{Streamkeeper, SupervisionEvent};
use streamkeeper_testkit::spawn;

use crate::kit::*;

const LOAD_TIME: Duration = Duration::from_secs(3);

#[tokio::test(start_paused = true)]
async fn a_stream_that_is_loaded_during_an_escalation_gets_one_task() {
    let policy = StandardPolicy::transient().intensity(0, LOAD_TIME);
    let builder = Streamkeeper::builder().policy(policy.on_exhausted(OnExhausted::Escalate));
    let storage = Scripted::new();
    let keeper = builder.shared_storage(storage.clone()).start().await.unwrap();
    keeper.create("fatal", stream()).await.unwrap();
    let events = keeper.events();
    let loads = storage.hold_loads().await;
    let creating = spawn(create(&keeper, &name("s"), stream()));
    settle().await;
    assert!(keeper.kill("fatal"));
    tokio::time::sleep(LOAD_TIME).await;
    drop(loads);
    creating.await.unwrap().unwrap();
    keeper.shutdown(LOAD_TIME).await;
    let starts = events.filter(|it| future::ready(matches!(it, SupervisionEvent::Started { .. })));
    assert_eq!(starts.count().await, 1);
}
