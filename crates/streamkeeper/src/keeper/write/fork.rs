//! Creating a fork.

use async_trait::async_trait;
use bytes::Bytes;
use streamkeeper_protocol::stream::CreateRejection::{NotGranted, OtherStorage};
use streamkeeper_protocol::stream::{
    Create, Fork, ForkGrant, ForkRejection, ForkRequest, Origin, StreamConfig, StreamId,
    SubOffsetRejection, resolve_sub_offset,
};
use streamkeeper_protocol::{ContentType, Offset, ReadFrom, StreamName};
use streamkeeper_storage::StorageError;

use crate::Streamkeeper;
use crate::error::{CreateError, ReadError, Unavailable};
use crate::fork_sources::{ForkPoint, ForkReference, ForkSources};
use crate::page::Page;
use crate::registry::CallError;
use crate::request::{CreateRequest, Created, ForkFrom};
use crate::runtime::Permit;
use crate::stream::{ForkError, Live, Message};

/// Bytes of the source read at once to resolve a sub-offset. Each read scans a large append from
/// its beginning, so small pages would take quadratic time.
const SUB_OFFSET_PAGE_BYTES: u64 = 4 << 20;
/// Number of messages to count before other tasks get their turn. Takes about 100 µs.
const COUNTED_AT_ONCE: u64 = 32 << 10;

impl Streamkeeper {
    /// Creates a fork: finds the fork point, takes a reference on the source, and creates the
    /// stream. If that fails, the reference is released.
    pub(super) async fn fork(
        &self,
        name: &StreamName,
        request: CreateRequest,
        from: ForkFrom,
        permit: Permit,
    ) -> Result<Created, CreateError> {
        if self.is_stored_apart(name, &from.source) {
            return Err(OtherStorage.into());
        }
        if let Some(existing) = self.confirm(name, &request, &from).await? {
            return Ok(existing);
        }
        // Reading is cancelled with the caller; the steps after it are not.
        let point = self.fork_sources().point(&from).await?;
        let creation = self.creation(name, request, &point.content_type, None).await?;
        let fork = Fork {
            id: creation.id,
            source: from.source.clone(),
            source_id: point.source_id,
            content_type: creation.content_type.clone(),
            anchor: from.offset,
            sub_offset: from.sub_offset,
            sub_bytes: point.sub_bytes,
        };
        self.system.registry.fork_waits(fork.id, name);
        // Runs in its own task, so that a cancelled caller leaves no reference without a fork.
        let keeper = self.clone();
        let name = name.clone();
        let forked =
            async move { keeper.refer_and_create(&name, creation, from, fork, permit).await };
        let forked = self.system.runtime.tasks.run("fork_create", forked).await;
        forked.unwrap_or_else(|_| Err(Unavailable::OutcomeUnknown.into()))
    }

    async fn refer_and_create(
        &self,
        name: &StreamName,
        mut creation: Create,
        from: ForkFrom,
        fork: Fork,
        permit: Permit,
    ) -> Result<Created, CreateError> {
        let registry = &self.system.registry;
        let id = creation.id;
        registry.fork_begins(id);
        let source = fork.source.clone();
        let reference = self.fork_sources().refer(fork).await;
        let is_still_here = registry.fork_resumes(id);
        let ForkReference { origin, config } = match reference {
            Ok(reference) => reference,
            Err(error) => {
                registry.fork_settled(id);
                // The source may hold the reference even so.
                if error.is_retryable() {
                    registry.release_source(source, id);
                }
                return Err(error);
            }
        };
        creation.fork = Some(fork_request(&from, Some((origin, config))));
        let created = if is_still_here {
            self.create_stream(name, creation, permit).await
        } else {
            Err(Unavailable::Storage(StorageError::Fenced).into())
        };
        match &created {
            Ok(created) if created.fresh => registry.fork_settled(id),
            // The fork may exist even so.
            Err(error) if error.outcome_unknown() => {
                registry.resolve_fork(name.clone(), source, id)
            }
            // The fork was not created, so its reference must be released here.
            Ok(_) | Err(_) => {
                registry.fork_settled(id);
                registry.release_source(source, id);
            }
        }
        created
    }

    /// If the name is in use, checks whether its stream is the requested fork.
    async fn confirm(
        &self,
        name: &StreamName,
        request: &CreateRequest,
        from: &ForkFrom,
    ) -> Result<Option<Created>, CreateError> {
        match self.system.registry.open(name).await {
            Ok(_) => {}
            Err(CallError::NotFound) => return Ok(None),
            Err(CallError::Unavailable(why)) => return Err(why.into()),
        }
        // Initial messages are not compared, so they need not be parsed.
        let request = CreateRequest { body: Bytes::new(), ..request.clone() };
        let fork = Some(fork_request(from, None));
        let creation = self.creation(name, request, &ContentType::default(), fork).await?;
        match self.create_stream(name, creation, self.take_permit(0)?).await {
            Ok(created) => Ok(Some(created)),
            // The name has become free meanwhile.
            Err(CreateError::Rejected(NotGranted)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Whether two names belong to different [storages](crate::Builder::storage_for).
    fn is_stored_apart(&self, first: &StreamName, second: &StreamName) -> bool {
        let layout = self.system.life_cycle.storage_layout();
        layout.is_some_and(|layout| layout.separates(first, second))
    }

    /// Returns the service that resolves sources: this system, unless it serves only some of the
    /// streams.
    fn fork_sources(&self) -> &dyn ForkSources {
        self.system.runtime.fork_sources.as_deref().unwrap_or(self)
    }

    async fn source(&self, name: &StreamName) -> Result<Live, CreateError> {
        match self.find_live(name).await {
            Ok((_, live)) => Ok(live),
            Err(ReadError::InvalidName(_) | ReadError::NotFound | ReadError::Trimmed(_)) => {
                Err(ForkRejection::SourceNotFound.into())
            }
            Err(ReadError::Stale(stale)) => Err(ForkRejection::Stale(stale).into()),
            Err(ReadError::Gone) => Err(ForkRejection::SourceDeleted.into()),
            Err(ReadError::Unavailable(why)) => Err(why.into()),
        }
    }

    /// Resolves a sub-offset to the number of bytes between the fork offset and the fork point.
    /// Stored data never changes, so this needs no message to the source's actor.
    async fn sub_bytes(&self, from: &ForkFrom, source: &Live) -> Result<u64, CreateError> {
        let anchor = match from.offset {
            // The source refuses it, which must not be hidden by an error about its sub-offset.
            Some(offset) if !source.epochs.has(offset) => return Ok(0),
            Some(offset) if offset.position() < source.tail => offset,
            // The tail is always a message boundary, and the source itself refuses offsets past it.
            _ if from.sub_offset == 0 => return Ok(0),
            _ => return Err(SubOffsetRejection::Overshoot.into()),
        };
        let json = source.config.content_type.is_json();
        // A source with fewer messages need not be read. The shortest message has a digit and a
        // comma.
        let most = (source.tail - anchor.position()) / 2;
        if json && from.sub_offset > source.messages.map_or(most, |count| count.min(most)) {
            return Err(SubOffsetRejection::Overshoot.into());
        }
        // Covers the page in memory.
        let _permit = self.take_permit(SUB_OFFSET_PAGE_BYTES as usize)?;
        let state = if json && from.sub_offset > 0 {
            self.system.runtime.storage.load_without_producers(&from.source).await
        } else {
            Ok(None)
        };
        let state = state.map_err(Unavailable::from)?.filter(|state| state.id == source.id);
        let mut at = anchor.position();
        let mut left = from.sub_offset;
        loop {
            let mut page_bytes = SUB_OFFSET_PAGE_BYTES;
            if let Some(state) = &state {
                let (skipped_to, rest) = state.skip_messages(at, left);
                // The state may be newer than the view.
                if skipped_to <= source.tail {
                    (at, left) = (skipped_to, rest);
                }
                // The page ends where the next messages may be skipped.
                let next = state.next_mark(at).filter(|next| *next <= source.tail);
                page_bytes = next.map_or(page_bytes, |next| page_bytes.min(next - at));
            }
            let page = self.source_page(source, source.offset(at), page_bytes).await?;
            // Also checks that the offset is a message boundary.
            let in_message = if json { 0 } else { left };
            let messages = page.chunks.iter().flat_map(|shared| shared.chunk.messages());
            let bytes = resolve_sub_offset(json, Offset::new(at), in_message, messages)?;
            if !json || left == 0 {
                return Ok(at - anchor.position() + bytes);
            }
            let count = page.chunks.iter().map(|shared| shared.chunk.batch.count()).sum();
            if left <= count {
                return Ok(end_of_message(&page, left).await - anchor.position());
            }
            if page.up_to_date {
                return Err(SubOffsetRejection::Overshoot.into());
            }
            (at, left) = (page.next_offset.position(), left - count);
            // Reading cached pages never waits, so yield explicitly.
            tokio::task::yield_now().await;
        }
    }

    async fn source_page(
        &self,
        source: &Live,
        at: Offset,
        max_bytes: u64,
    ) -> Result<Page, CreateError> {
        let page = self.page(source, ReadFrom::At(at), max_bytes).await;
        page.map_err(|error| match error {
            ReadError::Unavailable(why) => why.into(),
            ReadError::Trimmed(trimmed) => {
                ForkRejection::BeforeEarliest { earliest: trimmed.earliest }.into()
            }
            ReadError::Stale(stale) => ForkRejection::Stale(stale).into(),
            ReadError::InvalidName(_) | ReadError::NotFound | ReadError::Gone => {
                ForkRejection::SourceNotFound.into()
            }
        })
    }

    async fn take_reference(&self, fork: Fork) -> Result<ForkGrant, CreateError> {
        let source = fork.source.clone();
        let request = |reply| Message::Fork { fork: Box::new(fork), reply };
        match self.system.registry.call(&source, request).await {
            Ok(grant) => Ok(*grant),
            Err(ForkError::Rejected(rejection)) => Err(rejection.into()),
            Err(ForkError::Unavailable(why)) => Err(why.into()),
        }
    }
}

#[async_trait]
impl ForkSources for Streamkeeper {
    async fn point(&self, from: &ForkFrom) -> Result<ForkPoint, CreateError> {
        let source = self.source(&from.source).await?;
        let sub_bytes = self.sub_bytes(from, &source).await?;
        let content_type = source.config.content_type.clone();
        Ok(ForkPoint { source_id: source.id, content_type, sub_bytes })
    }

    async fn refer(&self, fork: Fork) -> Result<ForkReference, CreateError> {
        let ForkGrant { origin, config, .. } = self.take_reference(fork).await?;
        Ok(ForkReference { origin, config })
    }

    async fn release(&self, source: &StreamName, fork: StreamId) -> Result<(), Unavailable> {
        self.system.registry.try_release(source, fork).await
    }

    async fn lost(&self, forks: Vec<StreamId>) -> Result<Vec<StreamId>, Unavailable> {
        Ok(self.system.registry.unknown_forks(forks).await)
    }
}

/// The end of a message of a page, which has at least `number` messages. Other tasks run in
/// between.
async fn end_of_message(page: &Page, number: u64) -> u64 {
    let mut left = number;
    for shared in &page.chunks {
        let count = shared.chunk.batch.count();
        if left > count {
            left -= count;
            continue;
        }
        let mut messages = shared.chunk.messages();
        while left > COUNTED_AT_ONCE {
            left -= COUNTED_AT_ONCE;
            messages.nth(COUNTED_AT_ONCE as usize - 1);
            tokio::task::yield_now().await;
        }
        return messages.nth(left as usize - 1).map_or(shared.chunk.end(), |(_, end)| end);
    }
    page.next_offset.position()
}

fn fork_request(from: &ForkFrom, granted: Option<(Origin, StreamConfig)>) -> ForkRequest {
    ForkRequest {
        source: from.source.clone(),
        offset: from.offset,
        sub_offset: from.sub_offset,
        granted,
    }
}
