//! The methods that exist for servers and clusters.

mod ext;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, Weak};
use std::time::Duration;

use streamkeeper_protocol::stream::{ProducerState, StreamId};
use streamkeeper_protocol::{Offset, ProducerId, ReadFrom, StreamName, Timestamp};
use streamkeeper_storage::{Revision, StorageError};
use streamkeeper_supervisor::RestartPolicy;

pub use self::ext::ServerExt;
use crate::fork_sources::Relative;
use crate::keeper::{
    Follower, GroupFollower, NumberedOffset, PageReader, PendingAppend, ReadAccount, Stamp,
    UsagePage,
};
use crate::runtime::{ClockStatus, MessageCache, Permit};
use crate::{
    AppendError, AppendRequest, Appended, CreateError, CreateRequest, Created, IntoStreamName,
    Page, ReadError, Streamkeeper, Unavailable,
};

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

    fn find_messages(
        &self,
        name: &StreamName,
        numbers: BTreeSet<u64>,
    ) -> impl Future<Output = Result<BTreeMap<u64, Offset>, ReadError>> + Send {
        self.find_numbers(name, numbers)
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

    async fn pages(
        &self,
        name: impl IntoStreamName + Send,
        from: impl Into<ReadFrom> + Send,
        max_bytes: u64,
    ) -> Result<Follower, ReadError> {
        Self::pages(self, name, from, max_bytes).await
    }

    fn group(&self) -> GroupFollower {
        Self::group(self)
    }

    async fn is_current(&self, name: &StreamName, stamp: &Stamp) -> Result<bool, ReadError> {
        Self::is_current(self, name, stamp).await
    }

    async fn find_producer(&self, name: &StreamName, id: &ProducerId) -> Option<ProducerState> {
        Self::find_producer(self, name, id).await
    }

    async fn usage_page(
        &self,
        prefix: &str,
        after: Option<StreamName>,
    ) -> Result<UsagePage, Unavailable> {
        Self::usage_page(self, prefix, after).await
    }

    async fn kill_node(&self, path: &str) -> bool {
        Self::kill_node(self, path).await
    }

    async fn erase_here(
        &self,
        name: &StreamName,
        id: StreamId,
        ranges: Vec<Range<u64>>,
        placeholders: Vec<u64>,
    ) -> Result<(), StorageError> {
        Self::erase_here(self, name, id, ranges, placeholders).await
    }

    async fn relative_here(
        &self,
        name: Option<StreamName>,
        id: StreamId,
    ) -> Result<Option<Relative>, StorageError> {
        Self::relative_here(self, name, id).await
    }

    fn describe_policy(&self, name: &StreamName) -> String {
        self.system.registry.describe_policy(name)
    }

    fn clock_status(&self) -> ClockStatus {
        self.system.runtime.clock_status()
    }

    fn machine_time(&self) -> Timestamp {
        let clock = &self.system.runtime.clock;
        Timestamp::from_millis(clock.now().as_millis().saturating_add(clock.lag_millis()))
    }

    fn reader_count(&self) -> usize {
        self.system.registry.slots.readers() + self.system.subscriptions.watches().total()
    }

    fn has_task(&self, name: &StreamName) -> bool {
        self.system.registry.running(name).is_some()
    }

    fn note_erasure_elsewhere(&self) {
        self.system.runtime.erasure_counts.add_elsewhere();
        self.clear_caches();
    }

    fn charged_to(&self, account: Arc<ReadAccount>) -> Self {
        Self { account: Some(account), ..self.clone() }
    }

    fn within_epochs(self) -> Self {
        Self { is_within_epochs: true, ..self }
    }

    async fn open_page(
        &self,
        name: &StreamName,
        from: ReadFrom,
        max_bytes: u64,
    ) -> Result<PageReader, ReadError> {
        PageReader::open(self, name, from, max_bytes).await
    }

    fn announce(&self, producer: &ProducerId) -> impl Send + Sync + use<> {
        self.system.runtime.arrivals.announce(producer.as_str())
    }

    fn revision(&self) -> Revision {
        self.system.runtime.storage.eraser().map_or_default(|eraser| eraser.revision())
    }

    fn pending_bytes(&self) -> usize {
        let left = self.system.runtime.pending.left();
        self.system.runtime.config.pending_bytes.saturating_sub(left)
    }

    fn tail_cache_bytes(&self) -> u64 {
        self.system.runtime.tail_caches.used()
    }

    fn set_tail_cache_bytes(&self, most: usize) {
        self.system.runtime.tail_caches.set_limit(most);
    }

    fn quarantined_count(&self) -> usize {
        let supervisor = self.system.registry.supervisor();
        supervisor.map_or(0, |supervisor| supervisor.count_quarantined())
    }

    fn high_producer_counts(&self) -> Vec<usize> {
        self.system.runtime.many_producers.counts()
    }

    fn set_prefix_policies(&self, by_prefix: Vec<(String, impl RestartPolicy, Duration)>) {
        self.system.registry.set_prefix_policies(by_prefix);
    }

    async fn hand_over(&self, wanted: impl Fn(&StreamName) -> bool + Send + Sync) -> usize {
        self.system.subscriptions.hand_over(&wanted).await;
        let stopped = self.system.registry.hand_over(&wanted).await;
        self.system.retention.schedule.forget_all(&wanted);
        stopped
    }

    async fn take_over(&self, wanted: impl Fn(&StreamName) -> bool + Send + Sync) {
        let subscriptions = self.system.subscriptions.take_over(&wanted);
        futures::join!(subscriptions, self.system.registry.take_over(&wanted));
    }

    fn expect_take_over(&self) {
        self.system.registry.note_outage_of_unknown_streams();
    }

    fn note_outage(&self) {
        self.system.registry.note_outage();
    }

    async fn check_deleted_sources(&self) {
        self.system.registry.check_deleted_sources().await;
    }
}
