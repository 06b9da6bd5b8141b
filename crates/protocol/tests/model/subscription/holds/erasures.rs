//! Which holds an erasure ends.

use streamkeeper_protocol::subscription::Erasure;
use streamkeeper_protocol::subscription::Outcome::Done;

use super::server::Server;
use crate::subscription::model::name;

impl Server {
    pub(super) fn erase(&mut self, erasure: &Erasure) {
        self.tracker.erased(erasure);
        self.settle();
    }
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Step {
    /// Deletes the stream, and creates another of its name.
    Replace,
    EraseMessages,
    EraseName,
    ErasePrefix,
    EraseOthers,
    Restart,
}

const STEPS: [Step; 6] = [
    Step::Replace,
    Step::EraseMessages,
    Step::EraseName,
    Step::ErasePrefix,
    Step::EraseOthers,
    Step::Restart,
];

fn perform(server: &mut Server, step: Step) {
    match step {
        Step::Replace => {
            server.delete("e/ada");
            server.append("e/ada", 1);
        }
        Step::EraseMessages => server.erase(&Erasure::Messages(name("e/ada"))),
        Step::EraseName => server.erase(&Erasure::Deleted(name("e/ada"))),
        Step::ErasePrefix => server.erase(&Erasure::DeletedBelow("e/a".to_owned())),
        Step::EraseOthers => {
            server.erase(&Erasure::Messages(name("e/ad")));
            server.erase(&Erasure::Deleted(name("e/ad")));
            server.erase(&Erasure::DeletedBelow("e/ada/".to_owned()));
        }
        Step::Restart => server.restart(),
    }
}

#[test]
fn a_hold_ends_exactly_when_its_stream_is_both_deleted_and_erased() {
    for number in 0..STEPS.len().pow(4) {
        let steps = [0, 1, 2, 3].map(|at| STEPS[number / STEPS.len().pow(at) % STEPS.len()]);
        let mut server = Server::new();
        server.append("e/ada", 1);
        let hold = server.take("w", 1).remove(0);
        let mut is_deleted = false;
        let mut is_erased = false;
        for step in steps {
            perform(&mut server, step);
            is_deleted |= step == Step::Replace;
            is_erased |= step == Step::EraseMessages
                || (is_deleted && matches!(step, Step::EraseName | Step::ErasePrefix));
            let is_held = server.take("w", 0).iter().any(|it| it.fence == hold.fence);
            assert_eq!(is_held, !(is_deleted && is_erased), "{steps:?} at {step:?}");
            server.check_backlog();
        }
    }
}

#[test]
fn an_erased_batch_is_reported_and_the_next_stream_of_its_name_is_handled() {
    let mut server = Server::new();
    server.append("e/ada", 2);
    let end = server.offset("e/ada", 2);
    let hold = server.take("w", 1).remove(0);
    perform(&mut server, Step::Replace);
    perform(&mut server, Step::ErasePrefix);
    server.finish("w", &hold, Done(end));

    let notice = server.take("w", 1).remove(0);
    assert_eq!((notice.offset, notice.removed), (hold.offset, Some(end)));
    perform(&mut server, Step::ErasePrefix);
    server.finish("w", &notice, Done(end));

    let new = server.take("w", 1).remove(0);
    assert_eq!((new.removed, new.attempt), (None, 1));
    perform(&mut server, Step::ErasePrefix);
    perform(&mut server, Step::EraseMessages);
    server.finish("w", &new, Done(server.offset("e/ada", 1)));
    assert!(!server.tracker.has_work());
}
