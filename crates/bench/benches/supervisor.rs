//! The rate at which a dynamic supervisor starts actors and tasks for several threads.

use std::sync::Arc;

use divan::Bencher;
use divan::counter::ItemsCount;
use futures::future::join_all;
use ractor::{Actor, ActorProcessingErr, ActorRef};
use streamkeeper_supervisor::{ChildSpec, DynamicSupervisor, NoObserver, StandardPolicy};
use tokio::runtime::{Builder, Runtime};

const CALLERS: u32 = 8;
const CHILDREN: u32 = 200;

fn main() {
    divan::main();
}

struct Idle;

impl Actor for Idle {
    type Msg = ();
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<()>, (): ()) -> Result<(), ActorProcessingErr> {
        Ok(())
    }
}

fn actor() -> ChildSpec {
    ChildSpec::actor("idle", StandardPolicy::transient(), || (Idle, ()))
}

fn task() -> ChildSpec {
    ChildSpec::task("idle", StandardPolicy::transient(), |context| async move {
        context.drain_requested().await;
        Ok(())
    })
}

fn runtime() -> Runtime {
    Builder::new_multi_thread().worker_threads(4).enable_all().build().expect("a runtime")
}

/// Each caller starts its share of the children, one after the other.
async fn start_all(supervisor: &DynamicSupervisor<u32>, spec: fn() -> ChildSpec) {
    join_all((0..CALLERS).map(|caller| {
        let supervisor = supervisor.clone();
        tokio::spawn(async move {
            for child in 0..CHILDREN {
                let key = caller * CHILDREN + child;
                supervisor.start_child(key, spec()).await.expect("it starts");
            }
        })
    }))
    .await;
}

#[divan::bench(args = ["actor", "task"])]
fn one_supervisor(bencher: Bencher<'_, '_>, kind: &str) {
    let runtime = runtime();
    let spec = if kind == "actor" { actor } else { task };
    bencher
        .counter(ItemsCount::new(CALLERS * CHILDREN))
        .with_inputs(|| {
            let started = DynamicSupervisor::start(Arc::new(NoObserver), 1, None);
            runtime.block_on(started).expect("it starts")
        })
        .bench_values(|supervisor| {
            runtime.block_on(start_all(&supervisor, spec));
            supervisor.cell()
        });
}
