//! Finds the streams of a listing that a release before 0.1.6 has purged.
//!
//! Such a node purges all messages of an ended stream at once, and continues after it has handed
//! the shard over. A scan may therefore see the first groups of a stream, and miss its end. Release
//! 0.1.6 has stored such streams in its checkpoints.
//!
//! The leader's list of subjects costs NATS no file, but the leader may be damaged. So a stream
//! counts as purged only if two replicas confirm it.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};

use crate::format::label::{Kind, Label};
use crate::nats::scan::{Part, Scanned};
use crate::streams::index::Incarnation;
use crate::streams::listing::Listing;
use crate::streams::takeover::{Failure, Lister};

/// Timeout for one page of the subjects, for which NATS sorts all of them.
const TIMEOUT: Duration = Duration::from_secs(15);
/// Number of subjects in one scan. Its request must fit into the smallest message.
const SCANNED_SUBJECTS: usize = 160;

/// Streams that may be purged, by their subjects.
type Suspects = HashMap<String, Arc<Incarnation>>;

/// Whether a stream with this number of remaining messages may have been purged. That is so with
/// none, and with a single group without a state, which 0.1.6 may have written from the journal
/// after the purge.
fn looks_purged(incarnation: &Incarnation, messages: u64) -> bool {
    let held = incarnation.held();
    messages == 0
        || (messages == 1 && held.base < held.last && incarnation.replacements.get().is_none())
}

impl Lister<'_> {
    /// Ends the purged streams of a listing.
    pub(super) async fn end_purged(&self, listing: &Listing) -> Result<(), Failure> {
        // A stream with an outline existed when an owner read its state. If its messages are
        // missing, that is damage and not a purge.
        let is_suspect = |it: &&Arc<Incarnation>| !it.has_ended() && it.held().outline.is_none();
        let with_subject =
            |it: &Arc<Incarnation>| (self.source.names.subject(self.shard, it.id), it.clone());
        let mut suspects: Suspects =
            listing.streams.values().filter(is_suspect).map(with_subject).collect();
        self.clear_at_leader(&mut suspects).await?;
        let subjects: Vec<String> = suspects.keys().cloned().collect();
        let mut living = HashSet::new();
        for subjects in subjects.chunks(SCANNED_SUBJECTS) {
            let mut scan = self.open_scan(Part::Subjects(subjects), 0).await?;
            let mut counts: HashMap<String, u64> = HashMap::new();
            while let Some(Scanned { sequence, message, .. }) = scan.next().await? {
                let subject = message.subject.as_str();
                let Some(suspect) = suspects.get(subject) else { continue };
                let count = counts.entry(subject.to_owned()).or_default();
                *count += 1;
                let label = message.headers.as_ref().and_then(Label::of);
                if label.is_some_and(|label| label.kind == Kind::Ended) {
                    // This replica has not applied the purge yet.
                    suspect.end();
                } else if sequence > suspect.last() || !looks_purged(suspect, *count) {
                    living.insert(suspect.id);
                }
            }
        }
        suspects.retain(|_, suspect| !living.contains(&suspect.id));
        suspects.values().for_each(|incarnation| incarnation.end());
        Ok(())
    }

    /// Removes the suspects whose messages the leader has.
    async fn clear_at_leader(&self, suspects: &mut Suspects) -> Result<(), Failure> {
        let names = &self.source.names;
        let subject = format!("STREAM.INFO.{}", names.stream(self.shard));
        let jetstream = self.source.jetstream(TIMEOUT);
        let mut offset = 0;
        while !suspects.is_empty() {
            let question = json!({ "subjects_filter": names.all(self.shard), "offset": offset });
            let info: Value = jetstream.request(subject.clone(), &question).await?;
            if let Some(reason) = info["error"]["description"].as_str() {
                return Err(reason.into());
            }
            let Some(page) = info["state"]["subjects"].as_object() else { break };
            for (subject, count) in page {
                let count = count.as_u64().unwrap_or(0);
                if suspects.get(subject).is_some_and(|suspect| !looks_purged(suspect, count)) {
                    suspects.remove(subject);
                }
            }
            offset += page.len() as u64;
            if page.is_empty() || info["total"].as_u64().is_none_or(|total| offset >= total) {
                break;
            }
        }
        Ok(())
    }
}
