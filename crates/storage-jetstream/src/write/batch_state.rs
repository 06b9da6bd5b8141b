//! The state machine of one batch: decides from each answer of JetStream on the next step. Pure, so
//! that each case can be tested.
//!
//! A batch contains the sequence number that it expects to follow, and such an expectation is met
//! only once. So a batch without an answer is sent again until it is accepted, or until something
//! else is found in its place. To abandon a batch, its place is taken by a proof: a message without
//! content, for which there is nearly always space.

use streamkeeper_storage::StorageError;

use crate::nats::errors::{ApiError, Meaning};
use crate::write::publish::Sent;

/// Maximum number of times that servers may refuse a batch for lack of space. A server that is full
/// makes another one the leader.
const MAX_REFUSALS: u32 = 5;

/// The next step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Next {
    /// Send the batch, after a pause if it was sent before.
    Send,
    /// Send a proof in its place.
    Prove,
    /// Read what the shard contains in the place of the batch.
    Inspect,
    Done(Outcome),
}

/// The outcome of a batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Outcome {
    Stored,
    /// Nothing of it is stored, and never will be.
    Refused(StorageError),
    /// Its first messages are stored, and no more will be: a server without a cluster stores them
    /// one by one.
    Partial(u64),
    /// A late announcement of this term has taken the place. The batch can be written after it.
    Behind,
    /// The maximum number of messages in a batch that the server accepts.
    TooManyMessages(usize),
    /// The term has ended.
    Lost(StorageError),
}

/// The content of a shard after the message that a batch follows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Found {
    /// Nothing yet.
    Nothing,
    /// The batch.
    Batch,
    /// Only this number of its first messages.
    Partial(u64),
    /// The beginning of the batch, followed by something else.
    Torn,
    /// A proof of this term.
    Proof,
    /// The announcement of this term, which was sent twice.
    OwnAnnouncement,
    /// A message of another owner.
    Foreign,
    /// A message that an owner has dropped since.
    Dropped,
    /// The leader does not answer.
    NoAnswer,
}

/// A batch in progress.
#[derive(Debug, Default)]
pub(crate) struct BatchState {
    /// Whether an attempt got no answer. It may still be stored.
    in_doubt: bool,
    refusals: u32,
    /// Whether to wait for the answer to each message. Without that, only a refusal of the last one
    /// is noticed.
    pub(crate) confirm_each: bool,
    /// The reason why the batch is abandoned.
    abandoned: Option<StorageError>,
    /// Whether a proof has taken the place of the batch.
    pub(crate) is_replaced: bool,
    /// The reason of the last retry.
    pub(crate) reason: String,
}

impl BatchState {
    /// Creates the state of a batch that cannot be written: only its proof is written.
    pub(crate) fn abandoned(why: StorageError) -> Self {
        let reason = "there is no space for the rest of a batch".to_owned();
        Self { in_doubt: true, abandoned: Some(why), reason, ..Self::default() }
    }

    /// Decides on the next step after the answer to the batch, or to a proof.
    pub(crate) fn sent(&mut self, sent: Sent) -> Next {
        match (sent, &self.abandoned) {
            (Sent::Stored, None) => Next::Done(Outcome::Stored),
            // This was the answer to the proof.
            (Sent::Stored, Some(why)) => {
                self.is_replaced = true;
                Next::Done(Outcome::Refused(why.clone()))
            }
            (Sent::Misplaced(sequence), _) => {
                let why = format!(
                    "JetStream stored a batch at an unexpected sequence number: {sequence}"
                );
                Next::Done(Outcome::Lost(StorageError::Unavailable(why)))
            }
            (Sent::Unanswered(reason), _) => {
                (self.in_doubt, self.reason) = (true, reason);
                self.retry()
            }
            (Sent::Refused(error), _) => self.refused(error),
        }
    }

    fn refused(&mut self, error: ApiError) -> Next {
        self.confirm_each |= error.is_incomplete_batch();
        let most = error.most_messages();
        self.reason = error.text;
        let why = match error.meaning {
            Meaning::Overtaken => return Next::Inspect,
            Meaning::Unknown => {
                self.in_doubt = true;
                return self.retry();
            }
            Meaning::Retry => return self.retry(),
            Meaning::Reject if self.refusals < MAX_REFUSALS => {
                self.refusals += 1;
                return self.retry();
            }
            Meaning::Reject => StorageError::Full,
            Meaning::Never => {
                if let Some(most) = most.filter(|_| !self.in_doubt && self.abandoned.is_none()) {
                    return Next::Done(Outcome::TooManyMessages(most));
                }
                StorageError::NotReady(format!("JetStream refuses the batch: {}", self.reason))
            }
        };
        self.abandoned.get_or_insert(why);
        // A server without a cluster may have stored a part before it refused the rest.
        Next::Inspect
    }

    /// Sends the batch again, or a proof if the batch is abandoned.
    pub(crate) fn retry(&self) -> Next {
        if self.abandoned.is_some() { Next::Prove } else { Next::Send }
    }

    /// Decides on the next step from the content of the shard.
    pub(crate) fn found(&mut self, found: Found) -> Next {
        let lost = |why: &str| Next::Done(Outcome::Lost(StorageError::Unavailable(why.to_owned())));
        match (found, &self.abandoned) {
            (Found::Nothing, Some(why)) if !self.in_doubt => {
                Next::Done(Outcome::Refused(why.clone()))
            }
            (Found::Nothing | Found::NoAnswer, _) => self.retry(),
            (Found::Batch, _) => Next::Done(Outcome::Stored),
            (Found::Partial(count), _) => Next::Done(Outcome::Partial(count)),
            (Found::Proof, Some(why)) => {
                self.is_replaced = true;
                Next::Done(Outcome::Refused(why.clone()))
            }
            (Found::OwnAnnouncement, _) => Next::Done(Outcome::Behind),
            (Found::Foreign | Found::Proof, _) => Next::Done(Outcome::Lost(StorageError::Fenced)),
            // It is no longer possible to find out whether that was this batch.
            (Found::Dropped, _) => lost("another owner has dropped what was written"),
            (Found::Torn, _) => lost("another owner took over in the middle of a batch"),
        }
    }

    /// Abandons the batch because the time for an answer has passed. Returns `Next::Prove` if the
    /// batch may have been written.
    pub(crate) fn abandon(&mut self) -> Next {
        let reason = format!("no answer from JetStream: {}", self.reason);
        let (why, next) = if self.in_doubt {
            (StorageError::Unavailable(reason), Next::Prove)
        } else {
            (StorageError::NotReady(reason), Next::Inspect)
        };
        self.abandoned.get_or_insert(why);
        next
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn refusal(code: u64, text: &str) -> Sent {
        let error = json!({ "err_code": code, "code": 400, "description": text });
        Sent::Refused(ApiError::read(&error))
    }

    fn silence() -> Sent {
        Sent::Unanswered("timed out".to_owned())
    }

    /// Refuses a batch for lack of space until that is its outcome.
    fn fill(batch: &mut BatchState) {
        (0..MAX_REFUSALS).for_each(|_| assert_eq!(batch.sent(refusal(10023, "full")), Next::Send));
        assert_eq!(batch.sent(refusal(10023, "full")), Next::Inspect);
    }

    #[test]
    fn a_batch_that_does_not_fit_is_refused_and_the_next_one_may_follow() {
        let mut batch = BatchState::default();
        fill(&mut batch);
        assert_eq!(batch.found(Found::Nothing), Next::Done(Outcome::Refused(StorageError::Full)));
    }

    #[test]
    fn a_refusal_that_was_not_seen_is_looked_for() {
        let mut batch = BatchState::default();
        assert_eq!(batch.sent(refusal(10176, "atomic publish batch is incomplete")), Next::Send);
        assert!(batch.confirm_each);
        fill(&mut batch);
        assert_eq!(batch.found(Found::Nothing), Next::Done(Outcome::Refused(StorageError::Full)));
    }

    #[test]
    fn doubt_ends_with_a_proof_though_there_is_no_space_for_the_batch() {
        let mut batch = BatchState::default();
        assert_eq!(batch.sent(silence()), Next::Send);
        fill(&mut batch);
        assert_eq!(batch.found(Found::Nothing), Next::Prove, "the first attempt may still come");
        assert_eq!(batch.sent(refusal(10023, "full")), Next::Inspect);
        assert_eq!(batch.found(Found::Nothing), Next::Prove, "not even a proof fits");
        assert_eq!(batch.sent(Sent::Stored), Next::Done(Outcome::Refused(StorageError::Full)));
    }

    #[test]
    fn whatever_has_the_place_decides() {
        let ends = |found: Found| {
            let mut batch = BatchState::default();
            assert_eq!(batch.sent(silence()), Next::Send);
            assert_eq!(batch.sent(refusal(10071, "wrong last sequence: 9")), Next::Inspect);
            batch.found(found)
        };
        assert_eq!(
            ends(Found::Batch),
            Next::Done(Outcome::Stored),
            "an earlier attempt has arrived"
        );
        assert_eq!(
            ends(Found::Partial(3)),
            Next::Done(Outcome::Partial(3)),
            "not all of it is there"
        );
        assert_eq!(ends(Found::OwnAnnouncement), Next::Done(Outcome::Behind));
        assert_eq!(ends(Found::Foreign), Next::Done(Outcome::Lost(StorageError::Fenced)));
        for unclear in [Found::Dropped, Found::Torn] {
            let Next::Done(Outcome::Lost(why)) = ends(unclear) else {
                panic!("the term continues")
            };
            assert!(why.outcome_unknown());
        }
        assert_eq!(ends(Found::NoAnswer), Next::Send);
    }

    #[test]
    fn what_always_fails_is_not_sent_for_ever() {
        for code in [10054, 10109, 10174] {
            let mut batch = BatchState::default();
            assert_eq!(batch.sent(refusal(code, "no")), Next::Inspect);
            let Next::Done(Outcome::Refused(why)) = batch.found(Found::Nothing) else {
                panic!("{code}")
            };
            assert!(!why.outcome_unknown(), "{why}");
        }
        let too_large = || refusal(10199, "atomic publish batch is too large: 10");
        assert_eq!(
            BatchState::default().sent(too_large()),
            Next::Done(Outcome::TooManyMessages(10))
        );
        let mut batch = BatchState::default();
        assert_eq!(batch.sent(silence()), Next::Send);
        assert_eq!(
            batch.sent(too_large()),
            Next::Inspect,
            "an earlier attempt may have come through"
        );
        assert_eq!(batch.found(Found::Nothing), Next::Prove);
    }

    #[test]
    fn a_batch_is_abandoned_after_its_timeout() {
        let mut batch = BatchState::default();
        assert_eq!(batch.sent(silence()), Next::Send);
        assert_eq!(batch.abandon(), Next::Prove, "it may have been written");
        assert_eq!(batch.sent(silence()), Next::Prove);
        assert_eq!(batch.sent(refusal(10071, "wrong last sequence: 9")), Next::Inspect);
        let Next::Done(Outcome::Refused(why)) = batch.found(Found::Proof) else { panic!("no end") };
        assert!(why.outcome_unknown(), "that was the answer already");

        let mut refused = BatchState::default();
        assert_eq!(refused.sent(refusal(10008, "temporarily unavailable")), Next::Send);
        assert_eq!(refused.abandon(), Next::Inspect, "nothing was written");
        let Next::Done(Outcome::Refused(why)) = refused.found(Found::Nothing) else {
            panic!("no end")
        };
        assert!(!why.outcome_unknown() && why.is_retryable(), "{why}");
    }
}
