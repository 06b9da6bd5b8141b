//! The calendar of a run, and the processes of the server that follow each other.
//!
//! Each process has its own runtime. Dropping the runtime ends every task at once, as a power loss
//! does. That includes the clients, which the next shift starts again from their models.

use std::future::pending;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::rc::Rc;

use rand::RngExt;
use rand::rngs::SmallRng;
use tokio::runtime::{Builder, Runtime};
use tokio::time::sleep;

use super::cost::Costs;
use super::faults::{self, Ending};
use super::heap::{self, Heap};
use super::plan::{Feature, Plan, pick};
use super::server::Server;
use super::state::{BEGINNING, DAY, HOUR, Millis, RECOVERY, SECOND, Simulation, Trouble};
use super::{audit, clients, crashes, crowd, hooks, rules, storm};
use crate::storm::kit::prepare;

/// The faults that happen on any day.
const REPEATED: [Feature; 6] = [
    Feature::Kills,
    Feature::Crashes,
    Feature::PowerLoss,
    Feature::Restarts,
    Feature::FullDisk,
    Feature::BrokenDisk,
];

/// A disk that is full or broken until the shift of a day.
#[derive(Debug, Clone, Copy)]
struct Outage {
    trouble: Trouble,
    last_day: u32,
}

struct Calendar {
    sim: Rc<Simulation>,
    rng: SmallRng,
    /// The day of the next shift.
    day: u32,
    /// The faults that happen once, with their days.
    once: Vec<(u32, Feature)>,
    outage: Option<Outage>,
    costs: Costs,
}

/// Runs a plan, and returns the transcript.
///
/// # Panics
///
/// If the server breaks a rule.
pub(super) fn run(plan: Plan) -> Vec<String> {
    prepare();
    let sim = Simulation::new(plan);
    let mut calendar = Calendar::new(&sim);
    if let Err(panic) = catch_unwind(AssertUnwindSafe(|| calendar.run())) {
        eprintln!("the last operations:\n{}", sim.last_operations(""));
        eprintln!("the disk: {}", sim.disk.dump());
        eprintln!("{:?}\nto replay it: STREAMKEEPER_SEED={}", sim.plan, sim.plan.seed);
        resume_unwind(panic);
    }
    sim.take_transcript()
}

impl Calendar {
    fn new(sim: &Rc<Simulation>) -> Self {
        let mut rng = sim.rng();
        let once = [Feature::Storm, Feature::Crowd].into_iter();
        let once = once.filter(|feature| sim.plan.has(*feature));
        // Early, because they leave traces in the costs.
        let once = once.map(|feature| (rng.random_range(0..sim.plan.days.min(25)), feature));
        let once = once.collect();
        Self { sim: sim.clone(), rng, day: 0, once, outage: None, costs: Costs::default() }
    }

    fn run(&mut self) {
        let sim = self.sim.clone();
        loop {
            let runtime = Builder::new_current_thread().enable_time().start_paused(true).build();
            let runtime = runtime.expect("a runtime starts");
            let ending = self.run_process(&runtime);
            let _inside = runtime.enter();
            sim.note(format!("the process ends: {ending:?}"));
            match ending {
                Some(Ending::PowerLoss) => sim.disk.crash(),
                _ => sim.disk.restart(),
            }
            let downtime = pick(&mut self.rng, &[0, SECOND, 30 * SECOND, HOUR]);
            sim.stop_clock(rules::prolong_during_accident(&sim, downtime));
            sim.set_server(None);
            if ending.is_none() {
                return;
            }
        }
    }

    /// Runs shifts until a fault ends the process. Returns `None` at the end of the run.
    fn run_process(&mut self, runtime: &Runtime) -> Option<Ending> {
        let sim = self.sim.clone();
        let mut heap = Heap::default();
        heap.count(|| runtime.block_on(self.start()));
        while self.day < sim.plan.days || self.outage.is_some() {
            if let Some(ending) = heap.count(|| runtime.block_on(self.shift())) {
                return Some(ending);
            }
            heap.sample(&sim);
        }
        heap.check_growth(&sim);
        self.costs.check_growth(&sim);
        runtime.block_on(async {
            rules::end_accident(&sim).await;
            audit::delete_everything(&sim).await;
            sim.server().shut_down(&sim).await;
        });
        None
    }

    async fn start(&mut self) {
        let sim = self.sim.clone();
        rules::start_by_accident_sometimes(&sim);
        sim.set_server(Some(Rc::new(Server::start(&sim).await)));
        if self.day == 0 {
            clients::set_up(&sim).await;
            hooks::set_up(&sim).await;
        } else if self.outage.is_none() {
            audit::after_fault(&sim).await;
        }
    }

    async fn shift(&mut self) -> Option<Ending> {
        let sim = self.sim.clone();
        rules::end_accident(&sim).await;
        sim.skip_to(BEGINNING + Millis::from(self.day) * DAY + HOUR).await;
        self.day += 1;
        // The server cannot note a step on a disk that takes no writes.
        let has_stepped = self.outage.is_none() && faults::step_clock_sometimes(&sim).await;
        // Only the next process can mistake a step for elapsed time.
        let fault = if has_stepped && self.rng.random() {
            Some(pick(&mut self.rng, &[Feature::Restarts, Feature::PowerLoss]))
        } else {
            self.draw_fault()
        };
        sim.note(format!("a shift begins, with {fault:?}"));
        hooks::choose_failures(&sim, &mut self.rng);
        let mut rng = sim.rng();
        let ends_process = async {
            match fault {
                Some(Feature::PowerLoss) => faults::cut_power(&sim).await,
                Some(Feature::Restarts) => {
                    faults::some_time(&mut rng).await;
                    faults::shut_down(&sim).await
                }
                _ => pending().await,
            }
        };
        let works = async {
            let changes_rules = rules::change_sometimes(&sim);
            tokio::join!(biased; clients::work(&sim), changes_rules, self.disturb(fault));
            if matches!(fault, Some(Feature::PowerLoss | Feature::Restarts)) {
                pending::<()>().await;
            }
        };
        tokio::select! {
            biased;
            ending = ends_process => return Some(ending),
            () = works => {}
        }
        match fault {
            Some(Feature::Storm) => storm::run(&sim).await,
            Some(Feature::Crowd) => crowd::fill_and_delete(&sim).await,
            _ => {}
        }
        self.end_shift(fault.is_some()).await
    }

    fn draw_fault(&mut self) -> Option<Feature> {
        let due = self.once.iter().position(|(day, _)| *day < self.day);
        let plan = &self.sim.plan;
        // Long runs need calm periods, in which whatever only grows has the time to show.
        let odds = if plan.days > 60 { 4 } else { 1 };
        let fault = pick(&mut self.rng, &REPEATED);
        let is_possible = match self.outage.map(|outage| outage.trouble) {
            None => match due {
                Some(index) => return Some(self.once.remove(index).1),
                None => self.rng.random_ratio(1, odds),
            },
            Some(Trouble::FullDisk) => {
                matches!(fault, Feature::Kills | Feature::PowerLoss | Feature::Restarts)
            }
            // A log does not open on a broken disk.
            Some(_) => fault == Feature::Kills,
        };
        (is_possible && plan.has(fault)).then_some(fault)
    }

    /// Causes a fault that the process survives.
    async fn disturb(&mut self, fault: Option<Feature>) {
        let trouble = match fault {
            Some(Feature::Kills) => {
                if self.outage.is_some_and(|outage| outage.trouble == Trouble::BrokenDisk) {
                    self.sim.begin(Trouble::StalledRestarts);
                }
                return faults::kill_nodes(&self.sim).await;
            }
            Some(Feature::Crashes) => return crashes::run(&self.sim).await,
            Some(Feature::FullDisk) => Trouble::FullDisk,
            Some(Feature::BrokenDisk) => Trouble::BrokenDisk,
            _ => return,
        };
        faults::some_time(&mut self.rng).await;
        let days = pick(&mut self.rng, &[0, 0, 0, 1, 4]);
        self.outage = Some(Outage { trouble, last_day: self.day + days });
        faults::begin_outage(&self.sim, trouble).await;
        if days == 0 {
            faults::some_time(&mut self.rng).await;
            faults::repair_disk(&self.sim);
        }
    }

    /// Ends an outage on its last day, and checks the server unless an outage continues.
    async fn end_shift(&mut self, had_fault: bool) -> Option<Ending> {
        let sim = self.sim.clone();
        let ended = self.outage.take_if(|outage| outage.last_day <= self.day);
        if self.outage.is_some() {
            return None;
        }
        if let Some(Outage { trouble, .. }) = ended {
            faults::repair_disk(&sim);
            if trouble == Trouble::BrokenDisk {
                // After a failed write or sync, the manual asks for a restart.
                let ending = faults::shut_down(&sim).await;
                sim.end(trouble);
                sim.end(Trouble::StalledRestarts);
                return Some(ending);
            }
            sleep(RECOVERY).await;
            sim.end(trouble);
        }
        if had_fault || ended.is_some() || self.day.is_multiple_of(7) {
            audit::after_fault(&sim).await;
        }
        hooks::remove_failing(&sim, self.day).await;
        rules::remember(&sim).await;
        if sim.plan.is_uninterrupted() {
            heap::churn(&sim).await;
        }
        self.costs.sample(&sim, self.day).await;
        None
    }
}
