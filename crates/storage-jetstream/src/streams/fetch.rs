//! Reads the groups of a stream from JetStream, each message by its sequence number.
//!
//! Any replica may answer. It may lag behind the leader, or have lost the message. A caller knows
//! that the message exists, so it asks again until another replica answers.
//!
//! A message that two replicas lack is [`StorageError::Corrupt`]. Most such messages were deleted,
//! and the caller has another way to its result. A caller that reports or acts on the loss must
//! [confirm](Source::confirm_loss) it first.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use async_nats::jetstream::Context;
use async_nats::jetstream::context::ContextBuilder;
use async_nats::jetstream::message::StreamMessage;
use async_nats::jetstream::stream::Info;
use async_nats::{HeaderMap, Message};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use serde_json::json;
use streamkeeper_storage::{LoadGate, StorageError};
use tokio::time::{Instant, sleep};

use crate::format::group::{self, Group};
use crate::format::label::Label;
use crate::format::limits::SMALL_BYTES;
use crate::format::names::ClusterNames;
use crate::format::places::{Place, Places, Start};
use crate::nats::answer::ANSWER;
use crate::nats::direct;
use crate::nats::errors::failed;
use crate::nats::limit::Lane;
use crate::nats::link::NatsLink;
use crate::replicas::Servers;
use crate::streams::index::Incarnation;
use crate::streams::spool::Spool;

/// Maximum time to retry a read that gets no answer, and the pause between two attempts.
const TIMEOUT: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(20);
/// Number of answers without a message after which no replica is expected to have it. NATS chooses
/// the replica for each request at random.
pub(crate) const MAX_MISSES: u32 = 25;
/// The pause after an answer without the message grows by this time, because replicas may lag.
pub(crate) const MISS_PAUSE: Duration = Duration::from_millis(2);
/// Number of messages that one reader requests concurrently. NATS may have to load a file for each,
/// while the node's writes wait behind the requests.
const AT_ONCE: usize = 16;
/// Maximum number of messages in the answer to a request for several, and the number of bytes after
/// which the answer ends.
const BATCH: u32 = 1024;
const BATCH_BYTES: u64 = 4 << 20;

/// A cluster's streams in JetStream, and the connection to them.
#[derive(Debug, Clone)]
pub(crate) struct Source {
    pub(crate) link: Arc<NatsLink>,
    pub(crate) names: ClusterNames,
    /// The messages that a snapshot has fetched in advance.
    pub(crate) spool: Option<Arc<Spool>>,
    pub(crate) loads: LoadGate,
}

/// A message of a shard.
pub(crate) struct Stored {
    pub(crate) sequence: u64,
    pub(crate) label: Label,
    pub(crate) payload: Bytes,
}

/// A group and its location.
pub(crate) struct Located {
    /// The sequence number of its last message.
    pub(crate) sequence: u64,
    /// The same, unless it is a replacement: then the sequence number of that message's copy.
    pub(crate) stored_at: u64,
    pub(crate) label: Label,
    pub(crate) group: Group,
}

/// A message to be read.
#[derive(Clone, Copy)]
struct Wanted<'a> {
    shard: u32,
    sequence: u64,
    /// Its approximate size.
    bytes: u64,
    lane: Lane,
    /// The stream that it belongs to, which may have a replacement for it.
    stream: Option<&'a Incarnation>,
}

impl Source {
    /// The JetStream API with a timeout. Requests get lost while the servers elect a leader.
    pub(crate) fn jetstream(&self, timeout: Duration) -> Context {
        ContextBuilder::new().timeout(timeout).build(self.link.client.clone())
    }

    /// Reads the groups of a stream that begin between two sequence numbers, with replacements
    /// instead of their originals. Stops after `max_bytes`.
    ///
    /// Fails with [`StorageError::NotFound`] if the stream ends during the read.
    pub(crate) async fn groups(
        &self,
        incarnation: &Arc<Incarnation>,
        mut start: Start,
        until: u64,
        max_bytes: u64,
    ) -> Result<Vec<Located>, StorageError> {
        let mut groups = Vec::new();
        let mut bytes = 0;
        while bytes < max_bytes && groups.last().is_none_or(|it: &Located| it.sequence < until) {
            let mut places = self.places(incarnation, start).await?;
            places.retain(|place| {
                let is_wanted = place.sequence <= until && bytes < max_bytes;
                bytes += if is_wanted { place.bytes() } else { 0 };
                is_wanted
            });
            let Some(last) = places.last() else { break };
            start = Start::Sequence(last.messages().end() + 1);
            groups.extend(self.load(incarnation, places).await?);
        }
        if incarnation.has_ended() { Err(StorageError::NotFound) } else { Ok(groups) }
    }

    /// Reads the groups at some places. If they are large, it first waits for their memory.
    async fn load(
        &self,
        incarnation: &Arc<Incarnation>,
        places: Vec<Place>,
    ) -> Result<Vec<Located>, StorageError> {
        let bytes = places.iter().map(Place::bytes).sum();
        if bytes <= LoadGate::SMALL_BYTES {
            return self.groups_at(incarnation, &places).await;
        }
        let source = self.clone();
        let incarnation = incarnation.clone();
        let load = move |permit| async move {
            let _permit = permit;
            source.groups_at(&incarnation, &places).await
        };
        self.loads.run(bytes, load).await
    }

    async fn groups_at(
        &self,
        incarnation: &Incarnation,
        places: &[Place],
    ) -> Result<Vec<Located>, StorageError> {
        let is_large = incarnation.state().is_some_and(|state| state.stored_bytes() > SMALL_BYTES)
            || places.iter().map(Place::bytes).sum::<u64>() > SMALL_BYTES;
        let lane = if is_large { Lane::Bulk } else { Lane::Small };
        let shard = incarnation.shard;
        let mut wanted = Vec::new();
        for place in places {
            let bytes = place.bytes() / place.messages().count() as u64;
            let message =
                |sequence| Wanted { shard, sequence, bytes, lane, stream: Some(incarnation) };
            wanted.extend(place.messages().map(message));
        }
        'again: loop {
            let reads: Vec<_> = wanted.iter().map(|wanted| self.read(*wanted)).collect();
            let messages: Vec<Stored> = stream::iter(reads).buffered(AT_ONCE).try_collect().await?;
            let mut messages = messages.into_iter();
            let mut groups = Vec::new();
            for place in places {
                let parts: Vec<Stored> = messages.by_ref().take(place.messages().count()).collect();
                if !parts.is_sorted_by(|one, next| one.sequence + 1 == next.sequence) {
                    // The group was replaced between two of its parts.
                    continue 'again;
                }
                groups.push(join(incarnation, place, parts)?);
            }
            return Ok(groups);
        }
    }

    /// The sequence number at which the group with a position begins, or the first group.
    pub(crate) async fn locate(
        &self,
        incarnation: &Incarnation,
        position: u64,
    ) -> Result<u64, StorageError> {
        let places = self.places(incarnation, Start::Position(position)).await?;
        Ok(places.first().map_or(0, |place| place.sequence))
    }

    /// The places of some consecutive groups; empty if no group follows `start`.
    async fn places(
        &self,
        incarnation: &Incarnation,
        start: Start,
    ) -> Result<Vec<Place>, StorageError> {
        loop {
            let known = incarnation.layout().places.clone();
            match self.search(incarnation, &known, start).await {
                // A trim has removed an index page meanwhile.
                Err(StorageError::Corrupt(_))
                    if !incarnation.layout().places.encoded().starts_with(known.encoded()) => {}
                found => return found,
            }
        }
    }

    async fn search(
        &self,
        incarnation: &Incarnation,
        places: &Places,
        start: Start,
    ) -> Result<Vec<Place>, StorageError> {
        let mut list: Vec<Place> = places.iter().collect();
        // The place after the page that is searched.
        let mut following = None;
        loop {
            let rest = list.split_off(start.index_in(&list));
            list = match rest.first() {
                Some(first) if first.is_group() => {
                    return Ok(rest.into_iter().take_while(Place::is_group).collect());
                }
                Some(page) => {
                    following = rest.get(1).copied().or(following);
                    self.index_page(incarnation, page).await?.iter().collect()
                }
                None if following.is_none() => return Ok(rest),
                None => following.take().into_iter().collect(),
            };
        }
    }

    /// Reads an index page of a stream.
    pub(crate) async fn index_page(
        &self,
        incarnation: &Incarnation,
        page: &Place,
    ) -> Result<Places, StorageError> {
        let sequence = *page.messages().start();
        let body = self.message(incarnation.shard, sequence).await?.payload;
        let begins_alike = |places: &Places| {
            places.iter().next().is_some_and(|first| first.sequence == page.sequence)
        };
        let places = Places::decode(&body).ok().filter(begins_alike);
        places.ok_or_else(|| damaged(incarnation, sequence, "it is not its index page"))
    }

    /// Reads a message of up to [`SMALL_BYTES`]. Fails with [`StorageError::Corrupt`] if it is
    /// missing.
    pub(crate) async fn message(&self, shard: u32, sequence: u64) -> Result<Stored, StorageError> {
        self.read(Wanted { shard, sequence, bytes: SMALL_BYTES, lane: Lane::Small, stream: None })
            .await
    }

    async fn read(&self, wanted: Wanted<'_>) -> Result<Stored, StorageError> {
        let Wanted { shard, sequence, bytes, lane, stream } = wanted;
        let name = self.names.stream(shard);
        let mut deadline = None;
        let mut misses = 0;
        loop {
            // Looked up each time, because the original may be overwritten meanwhile.
            let sequence = stream.and_then(|it| it.copy_of(sequence)).unwrap_or(sequence);
            if let Some(spooled) = self.spool.as_ref().and_then(|it| it.read(shard, sequence)) {
                // The connection and the answers to nodes need their turns.
                tokio::task::coop::consume_budget().await;
                return Ok(spooled);
            }
            match direct::read_one(&self.link, lane, &name, sequence, bytes, misses == 0).await {
                Ok(Some((headers, payload))) => return stored(shard, sequence, &headers, payload),
                _ if stream.is_some_and(Incarnation::has_ended) => {
                    return Err(StorageError::NotFound);
                }
                Ok(None) if misses == MAX_MISSES => return self.last_resort(shard, sequence).await,
                Ok(None) => {
                    sleep(MISS_PAUSE * misses).await;
                    misses += 1;
                }
                Err(error) => {
                    if Instant::now() > *deadline.get_or_insert(Instant::now() + TIMEOUT) {
                        return Err(error);
                    }
                    sleep(PAUSE).await;
                }
            }
        }
    }

    /// Asks the leader for a message that no replica has returned. If it is missing there too, the
    /// error names the servers.
    async fn last_resort(&self, shard: u32, sequence: u64) -> Result<Stored, StorageError> {
        if let Some(found) = self.at_leader(shard, sequence).await? {
            return stored(shard, sequence, &found.headers, found.payload);
        }
        let servers = Servers::of(&self.info(shard).await?);
        let names = servers.current.join(", ");
        let place = if names.is_empty() { "in JetStream" } else { "on the NATS servers" };
        let missing = format!("message {sequence} of shard {shard} is missing {place} {names}");
        if servers.current.len() < servers.witnesses() {
            return Err(unconfirmed(&missing, &servers));
        }
        Err(StorageError::Corrupt(missing.trim_end().to_owned()))
    }

    /// Returns an error of a read, unless it reports lost data that an absent server may have.
    pub(crate) async fn confirm_loss(&self, shard: u32, error: StorageError) -> StorageError {
        let StorageError::Corrupt(loss) = &error else { return error };
        match self.info(shard).await.map(|info| Servers::of(&info)) {
            Ok(servers) if servers.may_have(&servers.current).is_empty() => error,
            Ok(servers) => unconfirmed(loss, &servers),
            Err(silence) => silence,
        }
    }

    /// The settings and the state of a shard, according to the leader.
    pub(crate) async fn info(&self, shard: u32) -> Result<Info, StorageError> {
        let stream = self.jetstream(ANSWER).get_stream(self.names.stream(shard)).await;
        Ok(stream.map_err(failed)?.cached_info().clone())
    }

    /// The message with a sequence number, according to the leader.
    pub(crate) async fn at_leader(
        &self,
        shard: u32,
        sequence: u64,
    ) -> Result<Option<StreamMessage>, StorageError> {
        direct::from_leader(&self.link.client, &self.names.stream(shard), sequence, ANSWER).await
    }

    /// Requests the messages on some subjects of a shard once, from a sequence number on. Unless
    /// these are all subjects, NATS may read all files from there to the end of the shard.
    pub(crate) async fn in_order(
        &self,
        shard: u32,
        subjects: &str,
        from: u64,
    ) -> Result<Vec<Message>, StorageError> {
        let question = json!({
            "seq": from, "next_by_subj": subjects, "batch": BATCH, "max_bytes": BATCH_BYTES,
        });
        let stream = self.names.stream(shard);
        Ok(direct::read(&self.link, Lane::Bulk, &stream, &question).await?.messages)
    }
}

fn unconfirmed(loss: &str, servers: &Servers) -> StorageError {
    failed(format!("{loss}, and {} is away or behind", servers.behind.join(", ")))
}

fn stored(
    shard: u32,
    sequence: u64,
    headers: &HeaderMap,
    payload: Bytes,
) -> Result<Stored, StorageError> {
    let unlabelled =
        || StorageError::Corrupt(format!("message {sequence} of shard {shard} has no label"));
    Ok(Stored { sequence, label: Label::of(headers).ok_or_else(unlabelled)?, payload })
}

/// Decodes the group at a place from its messages.
fn join(
    incarnation: &Incarnation,
    place: &Place,
    mut parts: Vec<Stored>,
) -> Result<Located, StorageError> {
    let sequence = *place.messages().end();
    let body = match &parts[..] {
        [only] => only.payload.clone(),
        all => all.iter().map(|part| &part.payload[..]).collect::<Vec<_>>().concat().into(),
    };
    let is_expected = |last: &Stored| {
        last.label.name == incarnation.name && last.label.position == place.position
    };
    let last = parts.pop().filter(is_expected);
    let last = last.ok_or_else(|| damaged(incarnation, sequence, "it is another group"))?;
    let group = group::decode(&body).map_err(|error| damaged(incarnation, sequence, error))?;
    Ok(Located { sequence, stored_at: last.sequence, label: last.label, group })
}

fn damaged(incarnation: &Incarnation, sequence: u64, error: impl Display) -> StorageError {
    let shard = incarnation.shard;
    let name = &incarnation.name;
    StorageError::Corrupt(format!("message {sequence} of shard {shard} ({name}): {error}"))
}
