//! A static supervisor as the child of another.

use std::time::Duration;

use streamkeeper_supervisor::{ChildSpec, Intensity, Shutdown, Supervisor, SupervisorFlags};
use tokio::time::{Instant, sleep};

use crate::probe::{Command, eager, named, ping, send_command, settle};

const MINUTE: Duration = Duration::from_secs(60);

#[tokio::test(start_paused = true)]
async fn a_nested_supervisor_restarts_with_its_children_and_grants_them_their_timeouts() {
    let slow = ChildSpec::task("slow", eager(), async |context| {
        context.drain_requested().await;
        sleep(MINUTE).await;
        Ok(())
    });
    let children = [slow.shutdown(Shutdown::Drain { timeout: 2 * MINUTE }), named("a", eager())];
    let flags = SupervisorFlags { intensity: Intensity::new(0, MINUTE), ..Default::default() };
    let (child, nested) = Supervisor::child_spec("nested", flags, children);
    assert!(nested.current().is_none());
    let tree = Supervisor::start_children([child]).await.unwrap();

    let first = nested.current().unwrap();
    send_command(&first.child("a").await.unwrap(), Command::Panic);
    assert!(first.stopped().await.is_abnormal());
    settle().await;
    assert_eq!(ping(&nested.current().unwrap().child("a").await.unwrap()).await, 1);

    let began = Instant::now();
    assert!(tree.shutdown(10 * MINUTE).await.is_clean());
    assert!(began.elapsed() >= MINUTE);
}
