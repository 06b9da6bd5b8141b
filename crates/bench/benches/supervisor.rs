//! The rate of starting children from several threads: one dynamic supervisor and four partitions,
//! with actors and tasks.
#![allow(deprecated, reason = "the partitions are measured for comparison")]

use std::sync::Arc;

use divan::Bencher;
use divan::counter::ItemsCount;
use futures::future::join_all;
use ractor::{Actor, ActorProcessingErr, ActorRef};
use streamkeeper_supervisor::{
    ChildSpec, DynamicSupervisor, NoObserver, PartitionFlags, PartitionedSupervisor, StandardPolicy,
};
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
macro_rules! start_all {
    ($supervisor:expr, $spec:expr) => {
        join_all((0..CALLERS).map(|caller| {
            let supervisor = $supervisor.clone();
            tokio::spawn(async move {
                for child in 0..CHILDREN {
                    let key = caller * CHILDREN + child;
                    supervisor.start_child(key, $spec()).await.expect("it starts");
                }
            })
        }))
        .await
    };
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
            runtime.block_on(async { start_all!(supervisor, spec) });
            supervisor.cell()
        });
}

#[divan::bench(args = ["actor", "task"])]
fn four_partitions(bencher: Bencher<'_, '_>, kind: &str) {
    let runtime = runtime();
    let spec = if kind == "actor" { actor } else { task };
    bencher
        .counter(ItemsCount::new(CALLERS * CHILDREN))
        .with_inputs(|| {
            let flags = PartitionFlags::default();
            let started = PartitionedSupervisor::start(flags, Arc::new(NoObserver), None);
            runtime.block_on(started).expect("it starts")
        })
        .bench_values(|supervisor| {
            runtime.block_on(async { start_all!(supervisor, spec) });
            supervisor.cell()
        });
}
