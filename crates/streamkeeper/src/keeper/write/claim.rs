//! The claim of a producer's next epoch.

use streamkeeper_protocol::header::MAX_PRODUCER_NUMBER;
use streamkeeper_protocol::stream::{ASKING_EPOCH, AppendRejection, StreamId};
use streamkeeper_protocol::{Producer, ProducerId, ProducerNote};

use crate::{AppendError, AppendRequest, Appended, IntoStreamName, Streamkeeper};

/// The result of [`Streamkeeper::claim_producer`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ProducerClaim {
    /// The incarnation of the stream, for [`bound_to`](Streamkeeper::bound_to).
    pub id: StreamId,
    /// The producer of the next append. Add 1 to its `seq` for each further one. `None` if the
    /// stream is closed.
    pub producer: Option<Producer>,
    /// The producer's last note. `None` if it has appended messages without one.
    pub note: Option<ProducerNote>,
}

impl Streamkeeper {
    /// Starts the next epoch of a producer without appending, and returns the producer's last
    /// [note](AppendRequest::note). A job that stores its progress there can continue after a
    /// restart. If the stream does not know the producer, its note is `first_note`.
    ///
    /// Returns when the claim is durable. Appends of earlier epochs then fail with
    /// [`AppendRejection::StaleEpoch`], and so does this call if a later claim overtakes it. Not
    /// cancel safe: a call that is dropped may still be done.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::prelude::*;
    /// use streamkeeper::protocol::{ProducerId, ProducerNote};
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// keeper.create("log", CreateRequest::text()).await?;
    /// let job = ProducerId::parse(b"import")?;
    /// let claim = keeper.claim_producer("log", &job, ProducerNote::parse(b"0")?).await?;
    /// let producer = claim.producer.ok_or("the stream is closed")?;
    /// let line = AppendRequest::text("one\n").producer(producer).note(ProducerNote::parse(b"1")?);
    /// keeper.append("log", line).await?;
    ///
    /// let restarted = keeper.claim_producer("log", &job, ProducerNote::parse(b"0")?).await?;
    /// assert_eq!(restarted.note, Some(ProducerNote::parse(b"1")?));
    /// # Ok(())
    /// # }
    /// ```
    pub async fn claim_producer(
        &self,
        name: impl IntoStreamName,
        id: &ProducerId,
        first_note: ProducerNote,
    ) -> Result<ProducerClaim, AppendError> {
        let name = &name.into_stream_name()?;
        let step = |epoch, seq| {
            let producer = Producer { id: id.clone(), epoch, seq };
            let claim = AppendRequest { claim: true, ..AppendRequest::default() };
            claim.producer(producer).note(first_note.clone())
        };
        loop {
            let offered = self.append(name, step(ASKING_EPOCH, 0)).await?;
            let Some(offer) = offered.producer else { return Ok(ProducerClaim::of(id, offered)) };
            let take = step(offer.epoch, self.next_random() >> 32);
            match self.bound_to(offered.id).append(name, take).await {
                // A rival has received the same offer, and was first.
                Err(AppendError::Rejected(AppendRejection::StaleEpoch { current }))
                    if current == offer.epoch && current < MAX_PRODUCER_NUMBER => {}
                taken => return Ok(ProducerClaim::of(id, taken?)),
            }
        }
    }
}

impl ProducerClaim {
    fn of(id: &ProducerId, answer: Appended) -> Self {
        let producer = answer.producer.map(|taken| Producer {
            id: id.clone(),
            epoch: taken.epoch,
            seq: taken.last_seq + 1,
        });
        Self { id: answer.id, producer, note: answer.note }
    }
}
