//! Injects a fault at each step of the types that read and write streams for a program.
//!
//! A *subject* is such a type in use. A *step* is a request, a call of a handler, or a save of an
//! offset. Each *case* runs one subject in paused time, with one [`Fault`] at one step. The seed
//! selects the subject's options, and adds a second fault to half of the cases. The rules:
//!
//! * No message is skipped without a report to the caller.
//! * Finished work is repeated only if the program died before it could record that. A handler that
//!   stores its offset with its result sees each effect once.
//! * Two handlers never run at once for one stream.
//! * One failing stream delays no other. Its own retries back off.
//! * A temporary failure never ends a loop, no loop spins, and `stop` returns.
//! * A writer stores each item once, and sends no batch that it could know to be refused. A bad
//!   item fails alone, when it is given.
//! * Background work is not a use: a stream that only a projection or a worker looks at expires.
//! * A stop interrupts every wait ([`stops`]).
//! * Old work does not delay live work ([`neighbours`]).
//!
//! `STREAMKEEPER_SEED` is the first seed. `STREAMKEEPER_LONG=1` runs 30 seeds instead of one.

mod consumer;
mod environment;
mod faults;
mod group;
mod ledger;
mod listener;
mod neighbours;
mod network;
mod projection;
mod stops;
mod worker;
mod writer;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures::future::LocalBoxFuture;
use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use streamkeeper_testkit::rig;

use self::faults::{Fault, Faults, Plan};
use self::network::Link;

/// The time in which a subject must recover from its faults and finish.
const DEADLINE: Duration = Duration::from_secs(1200);

/// One run of a subject.
#[derive(Debug, Clone)]
struct Case {
    link: Link,
    plan: Plan,
    /// The seed of the subject's options and of all jitter.
    seed: u64,
}

impl Case {
    fn random(&self) -> SmallRng {
        SmallRng::seed_from_u64(self.seed)
    }
}

/// Runs a subject to its end. It reports the rules that it finds broken to the [`Faults`].
type Subject = fn(Case, Arc<Faults>) -> LocalBoxFuture<'static, ()>;

/// The cases of one subject.
struct Sweep {
    subject: Subject,
    links: &'static [Link],
    faults: Vec<Fault>,
    /// The cases take the pairs of a link and a fault in turn, so this may be less than all pairs.
    cases_per_step: usize,
}

impl Sweep {
    /// Each fault at each step, on each link.
    fn new(subject: Subject, links: &'static [Link], faults: Vec<Fault>) -> Self {
        Self { subject, links, cases_per_step: links.len() * faults.len(), faults }
    }

    /// Fails with one case for each broken rule.
    fn check(&self) {
        let mut broken = BTreeMap::new();
        for seed in seeds() {
            self.run_seed(seed, &mut broken);
        }
        assert!(broken.is_empty(), "\n{}", Vec::from_iter(broken.into_values()).join("\n"));
    }

    fn run_seed(&self, seed: u64, broken: &mut BTreeMap<&'static str, String>) {
        let mut random = SmallRng::seed_from_u64(seed);
        let with_faults = |link| self.faults.iter().map(move |fault| (link, *fault));
        let mut pairs: Vec<_> = self.links.iter().copied().flat_map(with_faults).collect();
        pairs.shuffle(&mut random);
        let mut pairs = pairs.into_iter().cycle();
        let mut step = 0;
        let mut last_reached = 0;
        // A subject that breaks a rule may never run out of steps.
        while step <= last_reached + 1 && (broken.is_empty() || step < 30) {
            for (link, fault) in pairs.by_ref().take(self.cases_per_step) {
                let plan = self.plan(step, fault, &mut random);
                let case = Case { link, plan, seed: random.random() };
                let outcome = run(self.subject, &case);
                if outcome.steps() > step {
                    last_reached = step;
                }
                for (rule, detail) in outcome.broken_rules() {
                    broken.entry(rule).or_insert(format!("{rule}: {detail}\n    in {case:?}"));
                }
            }
            step += 1;
        }
        assert!(last_reached > 2 || !broken.is_empty(), "the subject took only {step} steps");
    }

    fn plan(&self, step: usize, fault: Fault, random: &mut SmallRng) -> Plan {
        let mut at_steps = BTreeMap::from([(step, fault)]);
        if random.random() {
            let later = step + random.random_range(1..6);
            at_steps.insert(later, *self.faults.choose(random).unwrap());
        }
        Plan { at_steps, delay: Duration::from_millis(*[0, 5, 15].choose(random).unwrap()) }
    }
}

fn seeds() -> Range<u64> {
    let count = if rig::is_long() { 30 } else { 1 };
    rig::seed()..rig::seed() + count
}

/// Runs a case in a runtime of its own, so that none of its tasks outlives it.
fn in_paused_time<T>(case: impl Future<Output = T>) -> T {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_time().start_paused(true).build().unwrap().block_on(case)
}

fn run(subject: Subject, case: &Case) -> Arc<Faults> {
    in_paused_time(async {
        let faults = Faults::new(case.plan.clone());
        tokio::select! {
            () = subject(case.clone(), faults.clone()) => {}
            () = faults.until_broken() => {}
            () = tokio::time::sleep(2 * DEADLINE) => faults.report("it ends", "it still runs"),
        }
        faults
    })
}
