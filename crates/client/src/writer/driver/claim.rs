//! The claim of a writer: obtains its epoch, and the note of its predecessor.
//!
//! The first request asks for an epoch, and changes nothing. The second takes it, with a random
//! sequence number by which the server tells a retry from a rival. A temporary producer has no
//! rival, and only asks.
//!
//! A fenced writer confirms its hold between the two requests. Any successor receives its hold
//! after that, so it asks later, and its epoch is higher.
//!
//! A strict replay only asks until it has compared its input with all that is stored. So a run with
//! other input does not supersede the job that is running under its name.

use http::StatusCode;

use super::{Options, Shared, not_sent};
use crate::random::Random;
use crate::stream::Attempts;
use crate::writer::WriterError;
use crate::writer::machine::{Epoch, MAX_NUMBER};
use crate::writer::notes::{self, Progress, Replay};
use crate::{AppendError, Appended, Stream, clock};

/// Maximum number of offers that rivals may take first.
const MAX_OFFERS: u32 = 10;

/// What a writer knows about its predecessors.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Claim {
    /// Their progress. `None` if it is unknown, and the writer then sends no notes.
    pub(super) stored: Option<Progress>,
    /// Whether the stream was closed, so that no epoch has begun.
    pub(super) is_closed: bool,
}

/// The response to one request of a claim.
struct Reply {
    appended: Appended,
    note: Option<String>,
}

impl Shared {
    /// Claims the producer, unless that is done. Cancel safe: another call asks for a later epoch.
    pub(super) async fn claim(&self) -> Result<Claim, WriterError> {
        self.claim.get_or_try_init(|| self.new_claim(None)).await.copied()
    }

    /// Like [`claim`](Self::claim), in the task of a handle. Its requests may be retried without a
    /// limit, but not beyond the end of the writer.
    pub(super) async fn claim_for_handle(&self) -> Result<Claim, WriterError> {
        tokio::select! {
            biased;
            // Boxed, because the future of a request would enlarge that of every append.
            claim = Box::pin(self.claim()) => claim,
            error = self.until_ended() => Err(error),
        }
    }

    #[cfg(feature = "json")]
    pub(in crate::writer) async fn claim_now(&self) -> Result<(), WriterError> {
        self.claim_for_handle().await.map(drop)
    }

    /// Asks for the stored progress, and claims the producer if the input so far equals it.
    pub(super) async fn claim_if_compared(&self) -> Result<Progress, WriterError> {
        let compare =
            |claim: Claim| self.core.lock().compare_with(claim.stored.unwrap_or_default());
        let claiming = async {
            let offer = self.send_claim(0, 0).await.map_err(not_sent)?;
            let offer = offer.ok_or(WriterError::UnknownCount)?;
            let stored = compare(self.claim_of(&offer)?)?;
            if stored != self.core.lock().machine.received() {
                return Ok(stored);
            }
            compare(*self.claim.get_or_try_init(|| self.new_claim(Some(offer))).await?)
        };
        tokio::select! {
            biased;
            stored = claiming => stored,
            error = self.until_ended() => Err(error),
        }
    }

    /// Begins an epoch. `asked` is the reply to the first request, if that was sent already.
    async fn new_claim(&self, mut asked: Option<Reply>) -> Result<Claim, WriterError> {
        let options = &self.options;
        if !options.auto_claim && options.replay == Replay::Nothing {
            return Ok(Claim::default());
        }
        let mut offers = 0;
        loop {
            offers += 1;
            if asked.is_none() {
                asked = self.send_claim(0, 0).await.map_err(not_sent)?;
            }
            let Some(offer) = asked.take() else { return self.without_claims() };
            // A writer that cannot replay is refused before it supersedes another.
            let claim = self.claim_of(&offer)?;
            let Some(offered) = offer.appended.producer_epoch else { return Ok(claim) };
            if let Some(fence) = &options.fence
                && !(fence.is_held)().await
            {
                return Err(WriterError::Unfenced("the attempt has ended"));
            }
            let least = options.epoch.unwrap_or(0);
            let epoch = if options.auto_claim { offered.max(least) } else { least };
            // A claim of this epoch would only ask. The first batch begins it.
            if epoch == 0 {
                return Ok(claim);
            }
            if options.is_temporary {
                self.core.lock().machine.begin(Epoch::Offered(epoch));
                return Ok(claim);
            }
            // Not the client's generator: two clients may have the same seed.
            let seq = Random::unpredictable().next() % u64::from(u32::MAX) + 1;
            match self.send_claim(epoch, seq).await {
                Ok(Some(taken)) => {
                    let claim = self.claim_of(&taken)?;
                    self.core.lock().machine.begin(Epoch::Taken { epoch, seq });
                    return Ok(claim);
                }
                Ok(None) => return self.without_claims(),
                // A rival has received the same offer.
                Err(AppendError::StaleEpoch { current, .. })
                    if current == offered && options.auto_claim && offers < MAX_OFFERS => {}
                Err(error) => return Err(not_sent(error)),
            }
        }
    }

    fn claim_of(&self, reply: &Reply) -> Result<Claim, WriterError> {
        let Options { replay, is_temporary, .. } = self.options;
        let note = reply.note.as_deref();
        let stored = match &self.options.fence {
            Some(fence) => Some(notes::stored_for(fence.input_end.as_str(), note)),
            None => replay.stored(note).filter(|_| !is_temporary),
        };
        if stored.is_none() && replay != Replay::Nothing {
            return Err(WriterError::UnknownCount);
        }
        let is_closed = reply.appended.closed;
        if is_closed {
            self.core.lock().last_offset.clone_from(&reply.appended.next_offset);
        }
        Ok(Claim { stored, is_closed })
    }

    /// Begins with a server that has no claims. The time is an epoch that no earlier writer has
    /// used, so a lost response leaves no doubt about whose batch the server has.
    fn without_claims(&self) -> Result<Claim, WriterError> {
        if self.options.replay != Replay::Nothing {
            return Err(WriterError::UnknownCount);
        }
        if self.options.fence.is_some() {
            return Err(WriterError::Unfenced("its server does not support claims"));
        }
        if self.options.auto_claim {
            let epoch = self.options.epoch.unwrap_or_else(|| clock::unix_millis().min(MAX_NUMBER));
            self.core.lock().machine.begin(Epoch::Guessed(epoch));
        }
        Ok(Claim::default())
    }

    /// Begins a new epoch if the stream has forgotten this temporary producer. Only then does the
    /// claim's own note return. Unlike a batch, this question may lose its response.
    pub(super) async fn renew_if_forgotten(&self) -> Result<(), WriterError> {
        let offer = self.send_claim(0, 0).await.map_err(not_sent)?;
        if let Some(Reply {
            appended: Appended { producer_epoch: Some(epoch), .. },
            note: Some(_),
        }) = offer
        {
            self.core.lock().machine.begin(Epoch::Offered(epoch));
        }
        Ok(())
    }

    /// Sends one request of a claim. `None` if the server has no claims, and refuses the empty
    /// body.
    async fn send_claim(&self, epoch: u64, seq: u64) -> Result<Option<Reply>, AppendError> {
        let claim = self.bound_stream().await?.append("");
        let claim =
            claim.producer(&self.options.producer_id, epoch, seq).claim().note(notes::FIRST);
        let mut attempts = Attempts::default();
        match claim.send_recording(&mut attempts).await {
            Err(AppendError::Request(error)) if error.status() == Some(StatusCode::BAD_REQUEST) => {
                Ok(None)
            }
            appended => {
                let reply = Reply { appended: appended?, note: attempts.note };
                let mut core = self.core.lock();
                core.incarnation = core.incarnation.take().or(attempts.incarnation);
                Ok(Some(reply))
            }
        }
    }

    /// The stream, bound by a HEAD or else by an earlier response.
    pub(super) async fn bound_stream(&self) -> Result<Stream, AppendError> {
        let stream = self.bind().await?;
        Ok(stream.bound_to(self.core.lock().incarnation.clone()))
    }
}
