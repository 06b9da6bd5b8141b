//! Additional operations of a [`Streamkeeper`] for programs that serve streams over a network.
//!
//! The crate `streamkeeper-http` is built on this module. Programs that only use streams do not
//! need it.

use std::future::Future;
use std::sync::Weak;

use streamkeeper_protocol::stream::StreamId;
use streamkeeper_protocol::{Offset, ReadFrom, StreamName};

pub use crate::keeper::PendingAppend;
#[doc(hidden)]
pub use crate::keeper::{ReadAccount, ReadMemory, SMALL_PAGE_BYTES, Stamp};
#[doc(hidden)]
pub use crate::reservation::Reservation;
pub use crate::runtime::MessageCache;
use crate::{
    AppendError, AppendRequest, Appended, CreateError, CreateRequest, Created, NumberedOffset,
    Page, Permit, ReadError, Streamkeeper, Unavailable,
};

/// Step-by-step variants of [`append`](Streamkeeper::append) and [`create`](Streamkeeper::create),
/// which count a request body against the system's limits from its first byte.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use streamkeeper::prelude::*;
/// use streamkeeper::server::ServerExt;
///
/// let keeper = Streamkeeper::builder().memory().start().await?;
/// let name = StreamName::new("orders")?;
/// keeper.create(&name, CreateRequest::text()).await?;
///
/// // Before the body is read; it grows as pieces of the body arrive.
/// let mut permit = keeper.permit(0)?;
/// permit.grow(5)?;
/// keeper.append_permitted(&name, AppendRequest::text("hello"), permit).await?;
/// # Ok(())
/// # }
/// ```
///
/// The trait is sealed: it cannot be implemented elsewhere, and methods may be added.
pub trait ServerExt: sealed::Sealed {
    /// Acquires a permit for a request with a body of `bytes` bytes, before the body is read.
    /// Dropping the permit releases it.
    ///
    /// # Errors
    ///
    /// [`Unavailable::Overloaded`] if the limit on waiting requests is reached, and
    /// [`TooLarge`](crate::storage::StorageError::TooLarge) if this request alone exceeds it.
    fn permit(&self, bytes: usize) -> Result<Permit, Unavailable>;

    /// Like [`append`](Streamkeeper::append), with a permit acquired before the body was read.
    fn append_permitted(
        &self,
        name: &StreamName,
        request: AppendRequest,
        permit: Permit,
    ) -> impl Future<Output = Result<Appended, AppendError>> + Send;

    /// Performs the first step of [`append_permitted`](Self::append_permitted): gives the append
    /// its place in the order of its stream. Appends that you submit afterwards cannot overtake it.
    /// The result is a future for its outcome.
    ///
    /// `incarnation` restricts the append like [`bound_to`](Streamkeeper::bound_to). The append may
    /// be submitted before the first poll.
    fn submit_append<'a>(
        &'a self,
        name: &StreamName,
        request: AppendRequest,
        incarnation: Option<StreamId>,
        permit: Permit,
    ) -> impl Future<Output = Result<PendingAppend<'a>, AppendError>> + Send;

    /// Like [`create`](Streamkeeper::create), with a permit acquired before the body was read.
    fn create_permitted(
        &self,
        name: &StreamName,
        request: CreateRequest,
        permit: Permit,
    ) -> impl Future<Output = Result<Created, CreateError>> + Send;

    /// Returns the result of a read if it is available without waiting: the stream has an actor,
    /// and all data from `from` to the tail is in memory and has at most `max_bytes`. Otherwise
    /// `None`.
    ///
    /// # Errors
    ///
    /// The same as for [`Streamkeeper::read`].
    fn page_at_hand(
        &self,
        name: &StreamName,
        from: ReadFrom,
        max_bytes: u64,
    ) -> Option<Result<Page, ReadError>>;

    /// Returns the number of the message at an offset, like
    /// [`message_number`](Streamkeeper::message_number). Faster if it is near a known message
    /// before it.
    ///
    /// # Errors
    ///
    /// The same as for [`Streamkeeper::message_number`].
    fn message_number_after(
        &self,
        name: &StreamName,
        known: NumberedOffset,
        offset: Offset,
    ) -> impl Future<Output = Result<u64, ReadError>> + Send;

    /// Returns the number of live readers of a stream: long-polls, server-sent events and
    /// followers. Queries no actor.
    fn stream_readers(&self, name: &StreamName) -> usize;

    /// Returns a number from the system's random number generator, so that a simulation can repeat
    /// the server's random choices.
    fn random(&self) -> u64;

    /// Registers a cache that each [erasure](Streamkeeper::erase) empties before it returns.
    fn add_cache(&self, cache: Weak<dyn MessageCache>);

    /// Waits until live reads and live appends are asked to end, for a shutdown. Cancel safe.
    fn live_requests_end(&self) -> impl Future<Output = ()> + Send;

    /// Whether [`live_requests_end`](Self::live_requests_end) would complete. Takes no lock.
    fn ends_live_requests(&self) -> bool;
}

impl ServerExt for Streamkeeper {
    fn permit(&self, bytes: usize) -> Result<Permit, Unavailable> {
        self.take_permit(bytes)
    }

    async fn append_permitted(
        &self,
        name: &StreamName,
        request: AppendRequest,
        permit: Permit,
    ) -> Result<Appended, AppendError> {
        self.submit(name, request, self.incarnation(), permit).await?.await
    }

    fn submit_append<'a>(
        &'a self,
        name: &StreamName,
        request: AppendRequest,
        incarnation: Option<StreamId>,
        permit: Permit,
    ) -> impl Future<Output = Result<PendingAppend<'a>, AppendError>> + Send {
        self.submit(name, request, incarnation.or(self.incarnation()), permit.served())
    }

    async fn create_permitted(
        &self,
        name: &StreamName,
        request: CreateRequest,
        permit: Permit,
    ) -> Result<Created, CreateError> {
        self.create_with(name, request, permit).await
    }

    fn page_at_hand(
        &self,
        name: &StreamName,
        from: ReadFrom,
        max_bytes: u64,
    ) -> Option<Result<Page, ReadError>> {
        self.peek_page(name, from, max_bytes)
    }

    fn message_number_after(
        &self,
        name: &StreamName,
        known: NumberedOffset,
        offset: Offset,
    ) -> impl Future<Output = Result<u64, ReadError>> + Send {
        self.number_after(name, known, offset)
    }

    fn stream_readers(&self, name: &StreamName) -> usize {
        self.readers_of(name)
    }

    fn random(&self) -> u64 {
        self.next_random()
    }

    fn add_cache(&self, cache: Weak<dyn MessageCache>) {
        self.add_message_cache(cache);
    }

    async fn live_requests_end(&self) {
        self.closing().await;
    }

    fn ends_live_requests(&self) -> bool {
        self.is_closing()
    }
}

mod sealed {
    /// Prevents implementations outside this crate.
    pub trait Sealed {}

    impl Sealed for crate::Streamkeeper {}
}
