//! Lists the streams of a shard: reads its last checkpoint, the headers of all later messages, and
//! the journal.
//!
//! The headers come from two replicas, so a message that one of them has lost still counts. A
//! checkpoint only saves time: without one that can be used, all headers of the shard are read.

use async_nats::HeaderMap;
use streamkeeper_storage::StorageError;

use crate::format::label::{Kind, Label};
use crate::format::{CHECKPOINTS, CHECKPOINTS_HEADER, VERIFIED};
use crate::nats::answer::number;
use crate::nats::limit::Lane;
use crate::nats::scan::{Part, Scan, ScanError, ScanRequest, Scanned};
use crate::replicas::Servers;
use crate::streams::fetch::Source;
use crate::streams::listing::Listing;
use crate::streams::replay::{Replayed, replay};

/// The reason why the streams of a shard cannot be listed.
pub(crate) type Failure = Box<dyn std::error::Error + Send + Sync>;

/// The replicas whose headers are read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Replicas {
    /// One of two is intact if only one server is damaged.
    Two,
    /// All that keep up, for a backup and before a deletion. Several servers may be damaged.
    All,
}

/// Number of requests for the last checkpoint. An outdated answer only costs time.
const LOOKUPS: usize = 3;

/// Lists the streams of a shard for the owner that has announced itself at `term`.
pub(crate) async fn take_over(
    source: &Source,
    shard: u32,
    term: u64,
) -> Result<(Listing, Replayed), Failure> {
    let (mut listing, journal) = list(source, shard, term, Replicas::Two, Lane::Small).await?;
    if listing.last > term {
        // The shard has another owner already.
        return Ok((listing, journal));
    }
    for (stream, reason) in &listing.inferred_ends {
        tracing::warn!(shard, %stream, reason, "the takeover ends a stream");
    }
    for stream in &listing.doubtful {
        tracing::warn!(
            shard,
            %stream,
            "keeping a stream that looks deleted, because an absent NATS server may have it; the \
             next takeover checks it again"
        );
    }
    if !listing.incomplete.is_empty() {
        tracing::warn!(shard, "dropping an incomplete group of records");
        if source.drop_messages(shard, listing.incomplete.clone()).await.is_err() {
            // The sweeper tries again, and reports it if that fails too.
            listing.garbage.append(&mut listing.incomplete);
        }
    }
    Ok((listing, journal))
}

/// Lists the streams of a shard with all their acknowledged records, without writing to it.
pub(crate) async fn look(
    source: &Source,
    shard: u32,
    replicas: Replicas,
) -> Result<Listing, Failure> {
    // A leader that reports no message may have lost them all, so the shard is read in any case.
    let last = source.latest(source.names.stream(shard), &source.names.all(shard)).await?;
    Ok(list(source, shard, last.unwrap_or(0), replicas, Lane::Bulk).await?.0)
}

/// Lists a shard as of the sequence number `until` or later.
async fn list(
    source: &Source,
    shard: u32,
    until: u64,
    replicas: Replicas,
    lane: Lane,
) -> Result<(Listing, Replayed), Failure> {
    let owned = source.clone();
    let listed = async move {
        let listing = Lister { source: &owned, shard, until, replicas, failed: None }.run().await?;
        let journal = replay(&owned, shard, &listing).await?;
        Ok((listing, journal))
    };
    source.link.scans.run(lane, 1, listed).await?
}

pub(super) struct Lister<'a> {
    pub(super) source: &'a Source,
    pub(super) shard: u32,
    pub(super) until: u64,
    replicas: Replicas,
    /// A server whose scan has failed, with the error.
    failed: Option<(String, String)>,
}

/// The result of reading the headers that follow a checkpoint.
enum Tail {
    Complete,
    /// There is a later checkpoint, which ends at this sequence number.
    Superseded(u64),
    /// An older release has owned the shard, which purges the ends of streams at once.
    Unusable,
}

impl Lister<'_> {
    async fn run(mut self) -> Result<Listing, Failure> {
        let mut latest = self.last_checkpoint().await?;
        let mut is_usable = latest > 0;
        loop {
            let stored = if is_usable { self.read_checkpoint(latest).await? } else { None };
            if is_usable && stored.is_none() {
                // The owner deletes a checkpoint as soon as the next one is complete.
                let later = self.last_checkpoint().await?;
                is_usable = later > latest;
                latest = later.max(latest);
                continue;
            }
            let mut listing = stored.unwrap_or_else(|| Listing::empty(self.shard));
            match self.read_tail(&mut listing, latest).await {
                Ok(Tail::Complete) => return Ok(listing),
                Ok(Tail::Superseded(later)) => {
                    latest = later;
                    is_usable = true;
                }
                Ok(Tail::Unusable) => is_usable = false,
                Err(error) => match (error.downcast_ref(), &self.failed) {
                    (Some(ScanError::Server { server, .. }), None) => {
                        tracing::warn!(self.shard, %error, "reading other replicas of a shard");
                        self.failed = Some((server.clone(), error.to_string()));
                    }
                    (_, Some((_, first))) => return Err(format!("{first}; {error}").into()),
                    (_, None) => return Err(error),
                },
            }
        }
    }

    /// The sequence number at which the last complete checkpoint ends, or 0.
    async fn last_checkpoint(&self) -> Result<u64, StorageError> {
        let Source { link, names, .. } = self.source;
        let stream = names.stream(self.shard);
        let last = link.newest(&stream, &names.checkpoint(self.shard), LOOKUPS).await?;
        let label = last.and_then(|message| Label::of(&message.headers?));
        Ok(label.map_or(0, |label| label.base))
    }

    /// Reads the checkpoint that ends at a sequence number; `None` if it is damaged.
    async fn read_checkpoint(&self, last: u64) -> Result<Option<Listing>, StorageError> {
        let mut messages = Vec::new();
        let mut bodies = Vec::new();
        let mut is_verified = false;
        let mut next = last;
        while next > 0 {
            let part = match self.source.message(self.shard, next).await {
                Ok(part) if part.label.kind == Kind::Checkpoint && part.label.position < next => {
                    part
                }
                Ok(_) | Err(StorageError::Corrupt(_)) => return Ok(None),
                Err(error) => return Err(error),
            };
            is_verified = part.label.name.as_str() == VERIFIED;
            messages.insert(0, next);
            bodies.insert(0, part.payload);
            next = part.label.position;
        }
        let Ok(mut listing) = Listing::of(self.shard, messages, &bodies.concat()) else {
            return Ok(None);
        };
        listing.is_verified = is_verified;
        Ok(Some(listing))
    }

    /// Applies all headers that follow the checkpoint of a listing. Checkpoints up to the sequence
    /// number `latest` were tried.
    async fn read_tail(&self, listing: &mut Listing, latest: u64) -> Result<Tail, Failure> {
        let announcements = self.source.names.owner(self.shard);
        let mut scan =
            self.open_scan(self.replicas, Part::From(listing.summary.begin), self.until).await?;
        while let Some(Scanned { sequence, message, .. }) = scan.next().await? {
            let headers = message.headers.unwrap_or_default();
            let label = Label::of(&headers);
            let ends_checkpoint = |it: &Label| it.kind == Kind::Checkpoint && it.base == sequence;
            if label.as_ref().is_some_and(ends_checkpoint)
                && (latest + 1..=self.until).contains(&sequence)
            {
                return Ok(Tail::Superseded(sequence));
            }
            if listing.checkpoint.last() > 0
                && *message.subject == *announcements
                && !keeps_checkpoints(&headers)
            {
                return Ok(Tail::Unusable);
            }
            let bytes = number(&headers, "Nats-Msg-Size").unwrap_or(0);
            listing.add(sequence, &message.subject, label, bytes);
        }
        listing.finish();
        listing.end_superseded();
        if !listing.is_verified {
            self.end_purged(listing, &scan.servers()).await?;
        }
        Ok(Tail::Complete)
    }

    pub(super) async fn open_scan(
        &self,
        replicas: Replicas,
        part: Part<'_>,
        until: u64,
    ) -> Result<Scan, Failure> {
        let stream = self.source.names.stream(self.shard);
        let servers = Servers::of(&self.source.info(self.shard).await?);
        let least = servers.witnesses();
        let Servers { mut current, behind, leader } = servers;
        current.retain(|server| self.failed.as_ref().is_none_or(|failed| failed.0 != *server));
        if current.len() < least {
            let behind = behind.join(", ");
            return Err(format!("too few replicas can be read (away or behind: {behind})").into());
        }
        let wanted = if replicas == Replicas::All { current.len() } else { least };
        // If a scan of the whole shard misses a purged message, the leader must know of that purge.
        let is_whole = matches!(part, Part::From(0));
        let required = current.iter().find(|server| is_whole && **server == leader);
        let request =
            ScanRequest { stream: &stream, servers: &current, wanted, required, part, until };
        Ok(Scan::open(&self.source.link.client, request).await?)
    }
}

fn keeps_checkpoints(announcement: &HeaderMap) -> bool {
    announcement.get(CHECKPOINTS_HEADER).is_some_and(|version| version.as_str() == CHECKPOINTS)
}
