//! Finds the streams of a listing that a release before 0.1.6 has purged.
//!
//! Such a node purges all messages of an ended stream at once, and continues after it has handed
//! the shard over. A scan may therefore see the first groups of a stream, and miss its end. Release
//! 0.1.6 has stored such streams in its checkpoints.
//!
//! The leader's list of subjects costs NATS no file, but the leader may be damaged. So a stream
//! counts as purged only if no server [may have](Servers::may_have) it, or if it has vanished from
//! the servers that have just listed it. Otherwise it remains, and the next takeover decides.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};

use crate::format::label::{Kind, Label};
use crate::nats::scan::{Part, Scan, Scanned};
use crate::replicas::Servers;
use crate::streams::index::Incarnation;
use crate::streams::listing::Listing;
use crate::streams::takeover::{Failure, Lister, Replicas};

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

/// The messages that the scanned servers still have of a stream that may be purged.
#[derive(Default)]
struct Remains {
    messages: u64,
    last: u64,
    /// Whether a replica that has not applied the purge yet has the end of the stream.
    has_end: bool,
}

/// Reads a scan to its end. Returns the remains by their subjects.
async fn remains(mut scan: Scan) -> Result<HashMap<String, Remains>, Failure> {
    let mut found: HashMap<String, Remains> = HashMap::new();
    while let Some(Scanned { sequence, message, .. }) = scan.next().await? {
        let label = message.headers.as_ref().and_then(Label::of);
        let remains = found.entry(message.subject.to_string()).or_default();
        remains.messages += 1;
        remains.last = sequence;
        remains.has_end |= label.is_some_and(|label| label.kind == Kind::Ended);
    }
    Ok(found)
}

impl Lister<'_> {
    /// Ends the purged streams of a listing, whose headers come from the servers `listed_by`.
    pub(super) async fn end_purged(
        &self,
        listing: &mut Listing,
        listed_by: &[String],
    ) -> Result<(), Failure> {
        // A stream with an outline existed when an owner read its state. If its messages are
        // missing, that is damage and not a purge.
        let is_suspect = |it: &&Arc<Incarnation>| !it.has_ended() && !listing.had_outline(it);
        let with_subject =
            |it: &Arc<Incarnation>| (self.source.names.subject(self.shard, it.id), it.clone());
        let mut suspects: Suspects =
            listing.streams.values().filter(is_suspect).map(with_subject).collect();
        self.clear_at_leader(&mut suspects).await?;
        if suspects.is_empty() {
            return Ok(());
        }
        // Wait for lagging replicas, which would show a deleted stream without its end.
        self.open_scan(Replicas::All, Part::From(self.until), self.until).await?.next().await?;
        let subjects: Vec<String> = suspects.keys().cloned().collect();
        for subjects in subjects.chunks(SCANNED_SUBJECTS) {
            let scan = self.open_scan(Replicas::All, Part::Subjects(subjects), 0).await?;
            let asked = scan.servers();
            let mut found = remains(scan).await?;
            let servers = Servers::of(&self.source.info(self.shard).await?);
            let is_confirmed = servers.may_have(&asked).is_empty();
            let were_there =
                listing.checkpoint.last() == 0 && listed_by.iter().all(|it| asked.contains(it));
            for subject in subjects {
                let suspect = &suspects[subject];
                let Remains { messages, last, has_end } = found.remove(subject).unwrap_or_default();
                if !has_end && (last > suspect.last() || !looks_purged(suspect, messages)) {
                    continue;
                }
                let reason = if has_end || (were_there && messages == 0) {
                    "an older release has deleted it"
                } else if is_confirmed {
                    "no NATS server has it: an older release has deleted it, or it is lost"
                } else {
                    listing.doubtful.push(suspect.name.clone());
                    continue;
                };
                suspect.end();
                listing.inferred_ends.push((suspect.name.clone(), reason));
            }
        }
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
