//! The checks at the end of a storm.

use streamkeeper::supervisor::Verdict as Decided;
use streamkeeper_protocol::stream::Record;

use super::brief::{self, ShortLivedClient};
use super::lasting::{self, Producer, Reader};
use crate::simulation::state::Simulation;
use crate::storm::kit::{Call, CallResult, DOOMED_RESTARTS, Durable, Fate, check, name};

/// Checks the results that clients got against the durable records.
pub(super) fn check_all(
    sim: &Simulation,
    producers: &[Producer],
    readers: &[Reader],
    briefs: &[ShortLivedClient],
) {
    let journal = sim.server().storage.journal();
    let of = |wanted: &str| -> Vec<&Durable> {
        let wanted = name(wanted);
        journal.iter().filter(|durable| durable.entry.name == wanted).collect()
    };
    for lasting in lasting::NAMES {
        let entries = of(lasting);
        let producers = producers.iter().filter(|p| p.name == lasting);
        let readers = readers.iter().filter(|reader| reader.name == lasting);
        let calls: Vec<Call> = producers
            .flat_map(|producer| producer.calls.clone())
            .chain(readers.clone().flat_map(|reader| reader.calls.clone()))
            .collect();
        check(None, &entries, &calls);
        let content = content(&entries);
        for reader in readers {
            assert_eq!(reader.content, content, "{lasting}: a reader has missed something");
        }
        let written =
            calls.iter().filter(|call| matches!(call.result, CallResult::Wrote(..))).count();
        assert_eq!(content.matches(';').count(), written, "{lasting}: more than was sent");
        check_book(sim, lasting);
    }
    for (brief, ttl) in brief::NAMES {
        let clients = briefs.iter().filter(|client| client.name == brief);
        let calls: Vec<Call> = clients.flat_map(|client| client.calls.clone()).collect();
        check(ttl, &of(brief), &calls);
    }
}

fn content(entries: &[&Durable]) -> String {
    let batches = entries.iter().filter_map(|durable| durable.entry.record.batch());
    let bytes = batches.flat_map(|batch| batch.payload().to_vec()).collect();
    let deleted = entries.iter().any(|durable| matches!(durable.entry.record, Record::Deleted));
    assert!(!deleted, "these are never deleted");
    String::from_utf8(bytes).expect("texts are written")
}

/// Checks that the policy was asked only about streams with faults, and that its verdicts match the
/// fates.
fn check_book(sim: &Simulation, name: &str) {
    for line in sim.book.lines(name) {
        let restart = |verdict| matches!(verdict, Some(Decided::Restart { .. }));
        let as_configured = match Fate::of_text(name) {
            Fate::Calm => false,
            Fate::Cursed => line.verdict.is_none(),
            Fate::Stops => line.verdict == Some(Decided::Stop),
            Fate::Doomed if line.restarts == DOOMED_RESTARTS => {
                line.verdict == Some(Decided::Quarantine)
            }
            _ => restart(line.verdict),
        };
        assert!(as_configured, "{name}: {line:?}");
    }
}
