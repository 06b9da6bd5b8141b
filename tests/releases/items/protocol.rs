//! Items of `streamkeeper-protocol` that `streamkeeper` exports by name, and all structs that
//! programs build field by field.

use ::streamkeeper::*;

use super::{any, implements};

async fn items() {
    implements!(Expiry: Clone + Copy + Debug + Default + PartialEq + Eq + Send + Sync + Unpin);
    let _ = Expiry::Ttl(any::<streamkeeper_protocol::Ttl>());
    let _ = Expiry::At(any::<streamkeeper_protocol::Timestamp>());
    match any::<Expiry>() { Expiry::Never | Expiry::Ttl(..) | Expiry::At(..) => {} }
    let _: Option<streamkeeper_protocol::Timestamp> = any::<Expiry>().deadline(any::<streamkeeper_protocol::Timestamp>());
    let _: bool = any::<Expiry>().slides();
    let _: Expiry = Expiry::of_fork(any::<Option<Expiry>>(), any::<Expiry>());
    implements!(Retention: Clone + Copy + Debug + Default + PartialEq + Eq + Send + Sync + Unpin);
    let _ = Retention { max_age: any::<Option<streamkeeper_protocol::MaxAge>>(), max_messages: any::<Option<std::num::NonZeroU64>>(), max_bytes: any::<Option<std::num::NonZeroU64>>(), ..Default::default() };
    let _: Retention = Retention::max_messages(any::<u64>());
    let _: Retention = Retention::max_bytes(any::<u64>());
    let _: Retention = Retention::max_age(any::<std::time::Duration>());
    let _: Retention = any::<Retention>().and(any::<Retention>());
    let _: bool = any::<&Retention>().is_unlimited();
    let _: Retention = Retention::of_fork(any::<Option<Retention>>(), any::<Retention>());
    implements!(StreamId: Clone + Copy + Debug + Display + PartialEq + Eq + PartialOrd + Ord + Hash + Send + Sync + Unpin);
    let _ = any::<&str>().parse::<StreamId>();
    let _: StreamId = StreamId::new(any());
    let _ = any::<StreamId>().as_uuid();
    implements!(ContentType: Clone + Debug + Default + Display + PartialEq + Eq + Hash + Send + Sync + Unpin);
    let _ = any::<&str>().parse::<ContentType>();
    let _: Result<ContentType, streamkeeper_protocol::InvalidContentType> = ContentType::parse(any::<&str>());
    let _: ContentType = ContentType::json();
    let _: ContentType = ContentType::text();
    let _: &str = any::<&ContentType>().as_str();
    let _: Option<&'static str> = any::<&ContentType>().as_static();
    let _: String = any::<&ContentType>().essence();
    let _: bool = any::<&ContentType>().takes(any::<&ContentType>());
    let _: Option<streamkeeper_protocol::Charset<'_>> = any::<&ContentType>().charset();
    let _: bool = any::<&ContentType>().is_json();
    let _: streamkeeper_protocol::SseEncoding = any::<&ContentType>().sse_encoding();
    implements!(IfMatch: Clone + Debug + PartialEq + Eq + Send + Sync + Unpin);
    let _: IfMatch = IfMatch::tail(any::<streamkeeper_protocol::Offset>());
    let _: Result<IfMatch, streamkeeper_protocol::header::InvalidIfMatch> = IfMatch::parse(any::<&[u8]>());
    let _: bool = any::<&IfMatch>().matches(any::<&str>(), any::<streamkeeper_protocol::Offset>());
    implements!(InvalidName: Clone + Copy + Debug + Display + PartialEq + Eq + Error + Send + Sync + Unpin);
    match any::<InvalidName>() { InvalidName::Empty | InvalidName::TooLong | InvalidName::NotUtf8 | InvalidName::ControlCharacter | InvalidName::FormatCharacter | InvalidName::DotSegment | InvalidName::Reserved => {} }
    implements!(MaxAge: Clone + Copy + Debug + Display + PartialEq + Eq + PartialOrd + Ord + Hash + Send + Sync + Unpin);
    let _: Result<MaxAge, streamkeeper_protocol::header::InvalidRetention> = MaxAge::from_millis(any::<u64>());
    let _: MaxAge = MaxAge::saturating(any::<std::time::Duration>());
    let _: u64 = any::<MaxAge>().as_millis();
    let _: std::time::Duration = any::<MaxAge>().duration();
    implements!(Offset: Clone + Copy + Debug + Default + Display + PartialEq + Eq + PartialOrd + Ord + Hash + Send + Sync + Unpin);
    let _ = any::<&str>().parse::<Offset>();
    let _: Offset = Offset::new(any::<u64>());
    let _: u64 = any::<Offset>().position();
    let _: bool = any::<Offset>().names(any::<Offset>());
    let _: [u8; 33] = any::<Offset>().token();
    implements!(Producer: Clone + Debug + PartialEq + Eq + Send + Sync + Unpin);
    let _ = Producer { id: any::<streamkeeper_protocol::ProducerId>(), epoch: any::<u64>(), seq: any::<u64>() };
    let _: Result<Option<Producer>, streamkeeper_protocol::header::InvalidProducer> = Producer::parse(any::<Option<&[u8]>>(), any::<Option<&[u8]>>(), any::<Option<&[u8]>>());
    implements!(ReadFrom: Clone + Copy + Debug + PartialEq + Eq + Send + Sync + Unpin);
    let _ = ReadFrom::from(any::<streamkeeper_protocol::Offset>());
    let _ = any::<&str>().parse::<ReadFrom>();
    let _ = ReadFrom::At(any::<streamkeeper_protocol::Offset>());
    let _ = ReadFrom::Since(any::<streamkeeper_protocol::Timestamp>());
    let _ = ReadFrom::Last(any::<u32>());
    let _ = ReadFrom::Before(any::<streamkeeper_protocol::Offset>(), any::<u32>());
    match any::<ReadFrom>() { ReadFrom::Start | ReadFrom::Now | ReadFrom::At(..) | ReadFrom::Since(..) | ReadFrom::Last(..) | ReadFrom::Before(..) => {} }
    let _: bool = any::<ReadFrom>().counts_back();
    implements!(StreamName: Clone + Debug + Display + PartialEq + Eq + PartialOrd + Ord + Hash + Send + Sync + Unpin);
    let _ = any::<&str>().parse::<StreamName>();
    let _ = StreamName::from(any::<&streamkeeper_protocol::StreamName>());
    let _: Result<StreamName, streamkeeper_protocol::InvalidName> = StreamName::new(any::<&str>());
    let _: Result<StreamName, streamkeeper_protocol::InvalidName> = StreamName::stored(any::<&str>());
    let _: bool = any::<&StreamName>().is_reserved();
    let _: Result<StreamName, streamkeeper_protocol::InvalidName> = StreamName::from_path(any::<&str>());
    let _: &str = any::<&StreamName>().as_str();
    implements!(Timestamp: Clone + Copy + Debug + Default + PartialEq + Eq + PartialOrd + Ord + Hash + Send + Sync + Unpin);
    let _: Timestamp = Timestamp::from_millis(any::<i64>());
    let _: i64 = any::<Timestamp>().as_millis();
    let _: Result<Timestamp, streamkeeper_protocol::InvalidTimestamp> = Timestamp::parse_rfc3339(any::<&str>());
    let _: String = any::<Timestamp>().to_rfc3339();
    let _: Timestamp = any::<Timestamp>().plus(any::<std::time::Duration>());
    let _: std::time::Duration = any::<Timestamp>().since(any::<Timestamp>());
    implements!(Ttl: Clone + Copy + Debug + Display + PartialEq + Eq + PartialOrd + Ord + Hash + Send + Sync + Unpin);
    let _: Result<Ttl, streamkeeper_protocol::header::InvalidTtl> = Ttl::new(any::<u64>());
    let _: Result<Ttl, streamkeeper_protocol::header::InvalidTtl> = Ttl::parse(any::<&[u8]>());
    let _: Ttl = Ttl::saturating(any::<std::time::Duration>());
    let _: u64 = any::<Ttl>().seconds();
    let _: std::time::Duration = any::<Ttl>().duration();
}

/// Structs without `Default` get no new fields, because their literals name all fields.
fn complete_structs() {
    use streamkeeper_protocol::{header, json, sse, stream, subscription};

    let header::Producer { id: _, epoch: _, seq: _ } = any();
    let json::InvalidJson { at: _, reason: _ } = any();
    let sse::Control { next_offset: _, cursor: _, up_to_date: _, closed: _ } = any();
    let stream::Create { id: _, content_type: _, expiry: _, retention: _, size_limit: _, closed: _, batch: _, fork: _ } = any();
    let stream::ForkRequest { source: _, offset: _, sub_offset: _, granted: _ } = any();
    let stream::Ancestor { id: _, until: _ } = any();
    let stream::Fork { id: _, source: _, source_id: _, content_type: _, anchor: _, sub_offset: _, sub_bytes: _ } = any();
    let stream::ForkGrant { record: _, origin: _, config: _ } = any();
    let stream::Origin { source: _, source_id: _, anchor: _, sub_offset: _, earliest: _, lineage: _ } = any();
    let stream::Incarnation { id: _, lineage: _ } = any();
    let stream::ProducerState { epoch: _, last_seq: _ } = any();
    let stream::Trimmed { earliest: _ } = any();
    let stream::Compaction { id: _, from: _, min_position: _, min_messages: _ } = any();
    let stream::Cut { before: _, messages: _ } = any();
    let stream::Mark { position: _, messages: _, at: _ } = any();
    let stream::SizeLimitReached { limit: _ } = any();
    let stream::StreamState { id: _, version: _, config: _, origin: _, created_at: _, touched_at: _, earliest: _, tail: _, messages: _, dropped: _, appended_at: _, marks: _, closed: _, producers: _, last_seq: _, forks: _, soft_deleted: _ } = any();
    let subscription::SubscriptionConfig { delivery: _, pattern: _, streams: _, lease_ttl: _, description: _ } = any();
    let subscription::Attempt { url: _, callback_url: _, wake_id: _, generation: _, streams: _ } = any();
    let subscription::Acknowledged { next_wake: _ } = any();
    let subscription::Claimed { wake_id: _, generation: _, token: _, streams: _, lease_ttl: _ } = any();
    let subscription::Description { id: _, config: _, links: _, next: _, created_at: _, status: _ } = any();
    let subscription::LinkInfo { path: _, link_type: _, acked_offset: _ } = any();
    let subscription::Signing { kid: _, jwks_url: _ } = any();
    let subscription::StreamInfo { path: _, link_type: _, life: _, acked: _, tail: _, has_pending: _ } = any();
    let subscription::Grant { wake_id: _, generation: _, streams: _ } = any();
    let subscription::Ack { stream: _, offset: _ } = any();
    let subscription::AckRequest { wake_id: _, generation: _, acks: _, done: _ } = any();
    let subscription::ClaimRequest { worker: _ } = any();
    let subscription::ReleaseRequest { wake_id: _, generation: _ } = any();
    let subscription::Link { explicit: _, glob: _, life: _, acked: _, untold: _ } = any();
    let subscription::SubscriptionState { config: _, callback_url: _, created_at: _, links: _, ended: _, generation: _, phase: _, failures: _, retry_at: _ } = any();
    let subscription::Wake { id: _, stream: _ } = any();
    let subscription::Tail { life: _, position: _ } = any();
}
