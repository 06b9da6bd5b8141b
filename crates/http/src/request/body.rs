//! Request bodies: reads them within the limits, and refuses them in a way that lets the client
//! receive the response.

mod arriving;
mod batches;
mod connection;
pub(crate) mod encoding;
mod held_back;
mod order;
mod pace;
mod queue;

use bytes::{Bytes, BytesMut};
use futures::FutureExt;
use http::header::{CONNECTION, EXPECT, HeaderName};
use http::request::Parts;
use http::{Method, Version};
use http_body::Body;
use http_body_util::BodyExt;
use streamkeeper::Unavailable;
use streamkeeper::server::{Permit, ServerExt};
use streamkeeper_protocol::{ProducerId, header_name};
use tokio::time::timeout_at;

pub(crate) use self::arriving::{Arriving, Pool as ArrivingPool};
pub(crate) use self::batches::{ArrivingBatch, EarlierBatches};
pub use self::connection::ConnectionBodies;
pub(crate) use self::held_back::HeldBack;
pub(crate) use self::order::Ticket;

use self::pace::Pace;
use crate::fairness::budget::{Pacer, Work};
use crate::request::strict_headers;
use crate::request::target::Target;
use crate::{Api, Problem};

/// Maximum number of bytes of a refused body that are read anyway, so that the client is not cut
/// off while sending and receives the response.
const MAX_DISCARDED_BYTES: usize = 64 << 20;

/// Bodies smaller than this are copied out of the connection's read buffer.
const MIN_SHARED_BYTES: usize = 4096;

/// Maximum buffer size of a body that arrives in pieces, as a multiple of the received bytes. It is
/// in addition to these bytes.
const GROWTH: usize = 2;

/// Number of received bytes after which the buffer gets the full size of the body, because moving
/// it later would take milliseconds. Reserved space takes no memory before it is written.
const FULL_RESERVE_BYTES: usize = 512 << 10;

/// A body and the permit that it was read under.
pub(crate) struct ReadBody {
    pub(crate) bytes: Bytes,
    pub(crate) permit: Permit,
}

/// Reads the body of a write, and waits for its turn. The body is read while the request waits, so
/// that it does not block the other bodies of its connection.
pub(crate) async fn read_in_turn<B>(
    api: &Api,
    target: &Target,
    body: B,
    ticket: Option<&Ticket>,
) -> Result<ReadBody, Problem>
where
    B: Body<Data = Bytes, Error: ToString> + Unpin,
{
    let parts = &target.request;
    // From now on, later appends of the producer wait for this one.
    let announced = producer(parts).map(|producer| api.keeper.announce(&producer));
    let mut read = read(api, target, body, ticket).await?;
    if let Some(ticket) = ticket {
        if !ticket.is_ready() {
            // Until its turn, the body counts as still arriving.
            let mut arriving = Arriving::new(&api.arriving, parts.extensions.get());
            arriving.grow(read.bytes.len())?;
            ticket.wait(api.options.max_body_time).await?;
            target.authorization.check_valid(api)?;
        }
        read.permit.hold((announced, ticket.submission_guard()));
    } else if announced.is_some() {
        read.permit.hold(announced);
    }
    Ok(read)
}

/// The producer of an append, if the headers are valid.
pub(crate) fn producer(parts: &Parts) -> Option<ProducerId> {
    const PRODUCER_ID: HeaderName = HeaderName::from_static(header_name::PRODUCER_ID);
    // Most appends have no producer. A scan of the headers is faster than a lookup.
    if parts.method != Method::POST || !parts.headers.keys().any(|name| name == PRODUCER_ID) {
        return None;
    }
    let id = parts.headers.get(PRODUCER_ID)?;
    ProducerId::from_header(id.as_bytes()).ok()
}

/// Reads and decompresses a request body. If it is refused, the ticket is released before the rest
/// of the body arrives.
pub(crate) async fn read<B>(
    api: &Api,
    target: &Target,
    mut body: B,
    ticket: Option<&Ticket>,
) -> Result<ReadBody, Problem>
where
    B: Body<Data = Bytes, Error: ToString> + Unpin,
{
    let refused = match take(api, target, &mut body).await {
        Ok(read) => return Ok(read),
        Err(refused) => refused,
    };
    ticket.into_iter().for_each(Ticket::release);
    match refused {
        Refused::Unread(problem) => refuse(api, &target.request, body, problem).await,
        Refused::InPart(problem) => {
            Box::pin(discard(api, body)).await;
            Err(problem)
        }
        Refused::Ended(problem) => Err(problem),
    }
}

/// The reason why a body is refused, and whether more of it can be read.
enum Refused {
    Unread(Problem),
    InPart(Problem),
    /// The body has ended.
    Ended(Problem),
}

async fn take<B>(api: &Api, target: &Target, body: &mut B) -> Result<ReadBody, Refused>
where
    B: Body<Data = Bytes, Error: ToString> + Unpin,
{
    let limit = api.options.max_body_bytes;
    let checked = strict_headers::check(target.headers());
    let coding = checked.and_then(|()| encoding::of(target.headers())).map_err(Refused::Unread)?;
    // The size that the client has announced, if any.
    if body.size_hint().lower() > limit as u64 {
        return Err(Refused::Unread(Problem::body_too_large(limit)));
    }
    let mut read = collect(api, target, body, limit).await?;
    if let Some(coding) = coding.filter(|_| !read.bytes.is_empty()) {
        let windows = &api.budget.windows;
        let decoded = encoding::decode(coding, read.bytes, limit, &mut read.permit, windows);
        read.bytes = Box::pin(decoded).await.map_err(Refused::Ended)?;
    }
    Ok(read)
}

/// Refuses a request before its body is read.
pub(crate) async fn refuse<B, T>(
    api: &Api,
    parts: &Parts,
    body: B,
    problem: Problem,
) -> Result<T, Problem>
where
    B: Body<Data = Bytes, Error: ToString> + Unpin,
{
    if !parts.headers.contains_key(EXPECT) {
        Box::pin(discard(api, body)).await;
        return Err(problem);
    }
    // A client that waits for permission to send will not send the body. HTTP/1.1 then needs a new
    // connection.
    Err(match parts.version {
        Version::HTTP_2 => problem,
        _ => problem.with(CONNECTION, "close"),
    })
}

async fn collect<B>(
    api: &Api,
    target: &Target,
    body: &mut B,
    limit: usize,
) -> Result<ReadBody, Refused>
where
    B: Body<Data = Bytes, Error: ToString> + Unpin,
{
    let mut permit = api.keeper.permit(0).map_err(overloaded)?;
    let mut pace = None;
    let mut arriving: Option<Arriving<'_>> = None;
    let mut first = Bytes::new();
    let mut joined = BytesMut::new();
    let mut pacer = Pacer::default();
    while !body.is_end_stream()
        && let Some(data) = next(api, body, &mut pace).await.map_err(Refused::Ended)?
    {
        let length = first.len() + joined.len();
        if length + data.len() > limit {
            return Err(Refused::InPart(Problem::body_too_large(limit)));
        }
        permit.grow(data.len()).map_err(overloaded)?;
        pacer.spend(&api.budget, Work::Move, data.len()).await;
        // Only bodies that arrive in several parts count against the limit for incomplete bodies.
        if !body.is_end_stream() {
            target.authorization.check_valid(api).map_err(Refused::Ended)?;
            let connection = target.request.extensions.get();
            let arriving = arriving.get_or_insert_with(|| Arriving::new(&api.arriving, connection));
            arriving.grow_incomplete(length + data.len()).map_err(Refused::InPart)?;
        }
        if length == 0 {
            first = data;
        } else {
            let first = std::mem::take(&mut first);
            reserve_space(&mut joined, first.len() + data.len(), body.size_hint().exact());
            joined.extend_from_slice(&first);
            joined.extend_from_slice(&data);
        }
    }
    if !body.is_end_stream() {
        confirm_end().await;
    }
    target.authorization.check_valid(api).map_err(Refused::Ended)?;
    // Most bodies arrive in one piece, which is a part of the connection's read buffer. A large one
    // is not copied. A small one is, because it would keep the whole buffer in memory.
    let bytes = if joined.is_empty() {
        if first.len() < MIN_SHARED_BYTES { Bytes::copy_from_slice(&first) } else { first }
    } else if joined.capacity() > joined.len() + joined.len() / 8 {
        Bytes::copy_from_slice(&joined)
    } else {
        joined.freeze()
    };
    Ok(ReadBody { bytes, permit })
}

/// Never completes if the body that has just ended was reset by its client.
///
/// An application may use a hyper before 1.13.1, which reports an HTTP/2 reset with `NO_ERROR` as
/// the end of the body. But hyper drops the future of a reset request as soon as that future is
/// pending, so yielding once is enough.
pub(crate) async fn confirm_end() {
    streamkeeper_scheduling::yield_once().await;
}

fn overloaded(why: Unavailable) -> Refused {
    Refused::InPart(why.into())
}

/// Reserves space for the next bytes of a body, and for the following ones if the length is known.
/// Most bodies are then copied only once. The space is limited, because a client may announce bytes
/// that it never sends.
fn reserve_space(joined: &mut BytesMut, next: usize, announced: Option<u64>) {
    if joined.capacity() - joined.len() < next {
        let arrived = joined.len() + next;
        let announced = announced.and_then(|bytes| usize::try_from(bytes).ok());
        let most = if arrived < FULL_RESERVE_BYTES { GROWTH * arrived } else { usize::MAX };
        joined.reserve(next + announced.map_or(0, |bytes| bytes.min(most)));
    }
}

async fn next<B>(api: &Api, body: &mut B, pace: &mut Option<Pace>) -> Result<Option<Bytes>, Problem>
where
    B: Body<Data = Bytes, Error: ToString> + Unpin,
{
    loop {
        // Most bodies have already arrived, and a timer would cost more than reading them.
        let frame = match body.frame().now_or_never() {
            Some(frame) => frame,
            None => wait(api, body, pace).await?,
        };
        match frame {
            None => return Ok(None),
            Some(Ok(frame)) => match frame.into_data() {
                Ok(data) if !data.is_empty() => {
                    if let Some(pace) = pace {
                        pace.received(data.len());
                    }
                    return Ok(Some(data));
                }
                // Trailers, or nothing.
                _ => {}
            },
            Some(Err(error)) => return Err(Problem::invalid("incomplete_body", error)),
        }
    }
}

type Frame<B> = Result<http_body::Frame<Bytes>, <B as Body>::Error>;

async fn wait<B>(
    api: &Api,
    body: &mut B,
    pace: &mut Option<Pace>,
) -> Result<Option<Frame<B>>, Problem>
where
    B: Body<Data = Bytes> + Unpin,
{
    let deadline = pace.get_or_insert_with(|| Pace::begin(&api.options)).deadline();
    let Some(deadline) = deadline else { return Err(timed_out()) };
    // Boxed, so that requests without a timer need no memory for it.
    let frame = Box::pin(timeout_at(deadline, body.frame()));
    frame.await.map_err(|_| timed_out())
}

fn timed_out() -> Problem {
    metrics::counter!("streamkeeper_body_timeouts_total").increment(1);
    Problem::body_timeout()
}

async fn discard<B>(api: &Api, mut body: B)
where
    B: Body<Data = Bytes, Error: ToString> + Unpin,
{
    let mut discarded = 0;
    let mut pace = None;
    while let Ok(Some(data)) = next(api, &mut body, &mut pace).await {
        discarded += data.len();
        if discarded > MAX_DISCARDED_BYTES {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The buffer sizes of a body while it arrives.
    fn capacities(pieces: &[usize], announced: bool) -> Vec<usize> {
        let mut left: usize = pieces.iter().sum();
        let mut joined = BytesMut::new();
        let mut capacities = Vec::new();
        for piece in pieces {
            left -= piece;
            reserve_space(&mut joined, *piece, announced.then_some(left as u64));
            joined.resize(joined.len() + piece, 0);
            capacities.push(joined.capacity());
        }
        capacities.dedup();
        capacities
    }

    #[test]
    fn the_full_size_is_reserved_unless_little_of_the_body_has_arrived() {
        assert_eq!(capacities(&[24 << 10, 32 << 10, 8 << 10], true), [64 << 10]);
        assert_eq!(capacities(&[10, 1 << 20], true)[0], 30);
        let large = capacities(&[64 << 10; 128], true);
        assert_eq!(large, [192 << 10, 768 << 10, 8 << 20]);
        assert_eq!(capacities(&[24 << 10, 8 << 10], false)[0], 24 << 10);
    }
}
