//! The workers of one scenario on our side, and the trace that they write.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use ractor::{Actor, ActorProcessingErr, ActorRef};
use streamkeeper_supervisor::{ChildFailure, ChildRef, ChildStartError, Parent};
use tokio::sync::{Notify, mpsc};
use tokio::time::sleep;

use crate::scenario::{Cause, Exit, Outcome, Stop};

/// The shutdown timeout of all workers.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy)]
pub(crate) enum Workers {
    Actors,
    Tasks,
}

#[derive(Default)]
pub(crate) struct World {
    state: Mutex<State>,
    release: Notify,
}

#[derive(Default)]
struct State {
    trace: Vec<String>,
    starts: Vec<(String, Outcome)>,
    is_holding: bool,
    /// The workers that are up and were not told to end by themselves.
    up: BTreeMap<String, Up>,
}

struct Up {
    child: ChildRef,
    /// The mailbox of a task.
    orders: Option<mpsc::UnboundedSender<Ending>>,
}

/// The result with which a worker is to end.
type Ending = Result<(), ChildFailure>;

impl World {
    /// Adds a word to the trace, after the workers that were killed since the last one.
    pub(crate) fn log(&self, word: String) {
        let State { trace, up, .. } = &mut *self.state.lock();
        up.retain(|path, worker| {
            let was_killed = worker.child.has_ended();
            trace.extend(was_killed.then(|| format!("x{path}")));
            !was_killed
        });
        trace.push(word);
    }

    pub(crate) fn trace(&self) -> String {
        self.state.lock().trace.join(" ")
    }

    pub(crate) fn set_starts(&self, starts: Vec<(String, Outcome)>) {
        self.state.lock().starts = starts;
    }

    pub(crate) fn is_holding(&self) -> bool {
        self.state.lock().is_holding
    }

    pub(crate) fn release(&self) {
        self.state.lock().is_holding = false;
        self.release.notify_waiters();
    }

    pub(crate) fn is_up(&self, path: &str, child: &ChildRef) -> bool {
        self.state.lock().up.get(path).is_some_and(|worker| worker.child.id() == child.id())
    }

    /// Ends a worker, if it is up.
    pub(crate) fn end(&self, exit: &Exit) {
        let Some(Up { child, orders }) = self.state.lock().up.remove(&exit.path) else { return };
        let ending: Ending = match exit.cause {
            Cause::Kill => return child.kill(),
            Cause::Shutdown => return child.drain(),
            Cause::Crash => Err(ChildFailure::new("on purpose")),
            Cause::Normal => Ok(()),
        };
        match orders {
            Some(orders) => orders.send(ending).expect("the task is up"),
            None => child.actor().expect("an actor").send_message(ending).expect("it is up"),
        }
    }

    fn next_outcome(&self, path: &str) -> Outcome {
        let starts = &mut self.state.lock().starts;
        let index = starts.iter().position(|(worker, _)| worker == path);
        index.map_or(Outcome::Ok, |index| starts.remove(index).1)
    }
}

#[derive(Clone)]
pub(crate) struct Worker {
    pub(crate) world: Arc<World>,
    pub(crate) path: String,
    pub(crate) stop: Stop,
}

impl Worker {
    pub(crate) async fn start(
        self,
        workers: Workers,
        parent: Parent,
    ) -> Result<ChildRef, ChildStartError> {
        self.init().await?;
        let up = match workers {
            Workers::Actors => {
                let (actor, _) = Actor::spawn_linked(None, self.clone(), (), parent.cell()).await?;
                Up { child: actor.get_cell().into(), orders: None }
            }
            Workers::Tasks => self.clone().spawn_task(&parent)?,
        };
        let child = up.child.clone();
        self.world.state.lock().up.insert(self.path, up);
        Ok(child)
    }

    fn spawn_task(self, parent: &Parent) -> Result<Up, ChildStartError> {
        let (orders, mut inbox) = mpsc::unbounded_channel();
        let task = parent.spawn(|context| async move {
            tokio::select! {
                Some(ending) = inbox.recv() => return ending,
                () = context.drain_requested() => self.terminate().await,
            }
            Ok(())
        })?;
        Ok(Up { child: task.into(), orders: Some(orders) })
    }

    async fn init(&self) -> Result<(), ChildStartError> {
        let outcome = self.world.next_outcome(&self.path);
        let (sign, result) = match outcome {
            Outcome::Ok => ('+', Ok(())),
            Outcome::Hold => ('~', Ok(())),
            Outcome::Fail => ('!', Err(ChildStartError::failed("refused"))),
            Outcome::Ignore => ('?', Err(ChildStartError::Ignored)),
        };
        self.world.log(format!("{sign}{}", self.path));
        if outcome == Outcome::Hold {
            self.world.state.lock().is_holding = true;
            self.world.release.notified().await;
        }
        result
    }

    async fn terminate(&self) {
        let ends_by_itself = !self.world.state.lock().up.contains_key(&self.path);
        if ends_by_itself {
            return;
        }
        self.world.log(format!("-{}", self.path));
        match self.stop {
            Stop::Quick | Stop::Brutal => {}
            Stop::Slow => sleep(TIMEOUT / 2).await,
            Stop::Late => sleep(TIMEOUT + Duration::from_millis(900)).await,
            Stop::Stuck => sleep(TIMEOUT + Duration::from_millis(1100)).await,
        }
        self.world.state.lock().up.remove(&self.path);
        self.world.log(format!(".{}", self.path));
    }
}

impl Actor for Worker {
    type Msg = Ending;
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<Ending>, (): ()) -> Result<(), ActorProcessingErr> {
        Ok(())
    }

    async fn handle(
        &self,
        myself: ActorRef<Ending>,
        ending: Ending,
        (): &mut (),
    ) -> Result<(), ActorProcessingErr> {
        ending?;
        myself.stop(None);
        Ok(())
    }

    async fn post_stop(&self, _: ActorRef<Ending>, (): &mut ()) -> Result<(), ActorProcessingErr> {
        self.terminate().await;
        Ok(())
    }
}
