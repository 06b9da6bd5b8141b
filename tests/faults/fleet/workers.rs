//! A worker as a process that can be paused, stopped and killed. Its handler is slow, fails, panics,
//! defers its batch and exceeds its time limit by chance.

use std::mem::DropGuard;
use std::num::NonZeroUsize;
use std::pin::pin;
use std::sync::Arc;
use std::task::ready;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, poll_fn};
use http::Request;
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use streamkeeper_client::subscriptions::{RetryAfter, WorkItem, WorkerEvent, WorkerExit};
use streamkeeper_client::transport::BoxError;
use streamkeeper_client::{Client, DataBatch, Transport, Worker};
use streamkeeper_testkit::spawn;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, sleep_until};

use super::ledger::{Ledger, TOKENS};
use super::network::{Network, Reply};
use super::{LEASE, SUBSCRIPTION, output_of};
use crate::storm::kit::INJECTED;

pub(super) struct Process {
    program: Arc<Program>,
    task: JoinHandle<()>,
}

struct Program {
    name: String,
    ledger: Arc<Ledger>,
    client: Client,
    rng: Mutex<SmallRng>,
    is_single: bool,
    pause: Pause,
    stop: Notify,
}

/// The time until which a process does not run.
#[derive(Clone)]
struct Pause(Arc<Mutex<Instant>>);

impl Pause {
    /// Runs `work`, but does not poll it during a pause.
    async fn around<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        let mut resumed = pin!(sleep(Duration::ZERO));
        poll_fn(|context| {
            let until = *self.0.lock();
            if until > Instant::now() {
                resumed.set(sleep_until(until));
                ready!(resumed.as_mut().poll(context));
            }
            work.as_mut().poll(context)
        })
        .await
    }
}

/// The connection of a process. A pause also holds the requests of its writers' tasks.
#[derive(Clone)]
struct Connection(Arc<Network>, Pause);

impl Transport for Connection {
    fn send(&self, request: Request<Bytes>) -> BoxFuture<'static, Reply> {
        let Self(network, pause) = self.clone();
        async move {
            pause.around(async {}).await;
            // In a task, because the network and the server continue during a pause.
            let mut sending = DropGuard::new(spawn(network.send(request)), |task| task.abort());
            pause.around(&mut *sending).await.unwrap()
        }
        .boxed()
    }
}

impl Process {
    pub(super) fn start(
        ledger: &Arc<Ledger>,
        network: &Arc<Network>,
        is_single: bool,
        seed: u64,
    ) -> Self {
        let pause = Pause(Arc::new(Mutex::new(Instant::now())));
        let connection = Connection(network.clone(), pause.clone());
        let client = Client::builder("http://localhost").transport(connection).seed(seed);
        let program = Arc::new(Program {
            name: format!("w{}", seed % 1000),
            ledger: ledger.clone(),
            client: client.build().unwrap(),
            rng: Mutex::new(SmallRng::seed_from_u64(seed)),
            is_single,
            pause,
            stop: Notify::new(),
        });
        Self { task: spawn(program.clone().run()), program }
    }

    pub(super) fn pause(&self, time: Duration) {
        self.program.note("pauses");
        *self.program.pause.0.lock() = Instant::now() + time;
    }

    pub(super) fn stop(self) {
        self.program.note("stops");
        self.program.stop.notify_one();
    }

    pub(super) fn kill(self) {
        self.program.note("is killed");
        self.task.abort();
    }
}

impl Program {
    async fn run(self: Arc<Self>) {
        let concurrency = NonZeroUsize::new(self.pick(&[1, 2, 4])).unwrap();
        let program = self.clone();
        let handle =
            async move |item: &WorkItem, batch: &DataBatch| program.call(item, batch).await;
        let working = self.worker().run_concurrently(concurrency, handle, self.stop.notified());
        let exit = self.pause.around(working).await;
        if !matches!(exit, WorkerExit::Stopped) {
            self.ledger.report(format!("{} has ended: {exit}", self.name));
        }
    }

    fn worker(self: &Arc<Self>) -> Worker {
        let worker = self.client.subscription(SUBSCRIPTION).worker(&self.name);
        let worker = if self.is_single { worker.single() } else { worker.page_size(8) };
        let worker = worker.lease(LEASE / self.pick(&[1, 2, 3])).grace(LEASE * self.pick(&[0, 1]));
        let worker = worker.timeout(self.pick(&[LEASE / 2, LEASE * 100]));
        let program = self.clone();
        worker.retry_pause(Duration::from_millis(100)).on_event(move |event| {
            program.note(&event.to_string());
            if let WorkerEvent::Skipped { path, from, to, .. } = event {
                program.ledger.skip(path, from, to);
            }
        })
    }

    /// Runs the handler, and checks at each of its polls that it has no successor.
    async fn call(&self, item: &WorkItem, batch: &DataBatch) -> Result<(), BoxError> {
        let ids = batch.items::<u64>()?;
        let call = self.ledger.begin(&item.path, &ids);
        self.note(&format!("{}: call {call} begins {ids:?}, attempt {}", item.path, item.attempt));
        let mut handling = pin!(self.handle(item, ids[0]));
        poll_fn(|context| {
            self.ledger.proceed(&item.path, call);
            handling.as_mut().poll(context)
        })
        .await?;
        self.note(&format!("{}: call {call} ends", item.path));
        self.ledger.finish(&item.path, &ids);
        Ok(())
    }

    async fn handle(&self, item: &WorkItem, id: u64) -> Result<(), BoxError> {
        self.think().await?;
        if !self.is_single {
            return Ok(());
        }
        let output = item.writer(&self.client.stream(&output_of(&item.path))).await?;
        let stored = output.count().await?.unwrap();
        self.note(&format!("{}: {id} has {stored} tokens", item.path));
        for token in stored..TOKENS {
            output.append_json(&(id, token)).await?;
            self.think().await?;
        }
        Ok(())
    }

    async fn think(&self) -> Result<(), BoxError> {
        let fate =
            if self.ledger.is_calm() { u32::MAX } else { self.rng.lock().random_range(0..100) };
        match fate {
            0 | 1 => return Err("no model".into()),
            2 => panic!("{INJECTED}"),
            3 => sleep(LEASE).await,
            4 | 5 => return Err(RetryAfter(self.pick(&[Duration::ZERO, LEASE / 10, LEASE])).into()),
            6..40 => sleep(Duration::from_millis(self.pick(&[3, 20, 300]))).await,
            _ => {}
        }
        Ok(())
    }

    fn pick<T: Copy>(&self, values: &[T]) -> T {
        *values.choose(&mut self.rng.lock()).unwrap()
    }

    fn note(&self, text: &str) {
        self.ledger.note(format_args!("{} {text}", self.name));
    }
}
