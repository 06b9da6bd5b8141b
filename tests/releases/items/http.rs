//! Items of `streamkeeper-http`.

use ::streamkeeper_http::*;

use super::{any, implements};

async fn items() {
    { use ::streamkeeper_http::{Authorizer}; }
    implements!(Access<'_>: Clone + Copy + Debug + Send + Sync + Unpin);
    let _: &Action = &any::<Access<'_>>().action;
    let _: &Resource<'_> = &any::<Access<'_>>().resource;
    let _ = &any::<Access<'_>>().request;
    let _: &&Caller = &any::<Access<'_>>().caller;
    implements!(Action: Clone + Copy + Debug + PartialEq + Eq + Hash + Send + Sync + Unpin);
    match any::<Action>() { Action::Read | Action::Inspect | Action::Create | Action::Fork | Action::Append | Action::Close | Action::AppendAndClose | Action::Delete | Action::List | Action::ListAll | Action::ReadKeys | Action::InspectSubscription | Action::ManageSubscription | Action::Subscribe | Action::Claim | Action::Acknowledge | Action::Unknown => {} _ => {} }
    let _: bool = any::<Action>().is_read();
    implements!(Caller: Clone + Debug + Default + Send + Sync + Unpin);
    let _: &String = &any::<Caller>().name_prefix;
    let _: &Option<streamkeeper_protocol::Timestamp> = &any::<Caller>().expires_at;
    let _: Caller = Caller::known(any());
    let _: Caller = any::<Caller>().name_prefix(any::<String>());
    let _: Caller = any::<Caller>().expires_at(any::<Option<streamkeeper_protocol::Timestamp>>());
    implements!(Denied: Clone + Debug + PartialEq + Eq + Send + Sync + Unpin);
    let _ = Denied::Unauthenticated { challenge: any() };
    let _ = Denied::InvalidCredential { detail: any() };
    let _ = Denied::TooMany { retry_after: any::<std::time::Duration>(), policy: any() };
    let _ = Denied::OverQuota { detail: any() };
    match any::<Denied>() { Denied::Unauthenticated { .. } | Denied::InvalidCredential { .. } | Denied::Forbidden | Denied::Hidden | Denied::TooMany { .. } | Denied::OverQuota { .. } | Denied::Unavailable => {} _ => {} }
    let _: Denied = Denied::unauthenticated(any::<&'static str>());
    implements!(Resource<'_>: Clone + Copy + Debug + Send + Sync + Unpin);
    let _ = Resource::Stream(any::<&streamkeeper_protocol::StreamName>());
    let _ = Resource::Streams { prefix: any::<&str>() };
    let _ = Resource::Subscription(any::<&str>());
    match any::<Resource<'_>>() { Resource::Stream(..) | Resource::Streams { .. } | Resource::Subscription(..) => {} _ => {} }
    implements!(ResponseFuture: Debug + Future + Send + Unpin);
    implements!(ConnectionBodies: Clone + Debug + Send + Sync + Unpin);
    let _: ConnectionBodies = ConnectionBodies::new(any::<usize>());
    implements!(CacheVisibility: Clone + Copy + Debug + Default + PartialEq + Eq + Send + Sync + Unpin);
    match any::<CacheVisibility>() { CacheVisibility::Public | CacheVisibility::Private => {} }
    implements!(HttpConfig: Clone + Debug + Default + PartialEq + Eq + Send + Sync + Unpin);
    let _: &u64 = &any::<HttpConfig>().page_bytes;
    let _: &u64 = &any::<HttpConfig>().compressed_page_bytes;
    let _: &usize = &any::<HttpConfig>().outgoing_bytes;
    let _: &std::time::Duration = &any::<HttpConfig>().outgoing_patience;
    let _: &std::time::Duration = &any::<HttpConfig>().long_poll_timeout;
    let _: &std::time::Duration = &any::<HttpConfig>().sse_lifetime;
    let _: &usize = &any::<HttpConfig>().max_live_readers;
    let _: &usize = &any::<HttpConfig>().max_stream_readers;
    let _: &std::time::Duration = &any::<HttpConfig>().sse_keep_alive;
    let _: &usize = &any::<HttpConfig>().max_body_bytes;
    let _: &std::time::Duration = &any::<HttpConfig>().body_timeout;
    let _: &u64 = &any::<HttpConfig>().min_body_rate;
    let _: &std::time::Duration = &any::<HttpConfig>().max_body_time;
    let _: &usize = &any::<HttpConfig>().max_arriving_bytes;
    let _: &CacheVisibility = &any::<HttpConfig>().cache;
    let _: &bool = &any::<HttpConfig>().trust_forwarded;
    let _: &bool = &any::<HttpConfig>().https;
    let _: &Option<String> = &any::<HttpConfig>().public_url;
    let _: &AllowedHosts = &any::<HttpConfig>().allowed_hosts;
    let _: &AllowedOrigins = &any::<HttpConfig>().allowed_origins;
    let _: &bool = &any::<HttpConfig>().listing;
    let _: HttpConfig = any::<HttpConfig>().page_bytes(any::<u64>());
    let _: HttpConfig = any::<HttpConfig>().compressed_page_bytes(any::<u64>());
    let _: HttpConfig = any::<HttpConfig>().outgoing_bytes(any::<usize>());
    let _: HttpConfig = any::<HttpConfig>().outgoing_patience(any::<std::time::Duration>());
    let _: HttpConfig = any::<HttpConfig>().long_poll_timeout(any::<std::time::Duration>());
    let _: HttpConfig = any::<HttpConfig>().sse_lifetime(any::<std::time::Duration>());
    let _: HttpConfig = any::<HttpConfig>().max_live_readers(any::<usize>());
    let _: HttpConfig = any::<HttpConfig>().max_stream_readers(any::<usize>());
    let _: HttpConfig = any::<HttpConfig>().sse_keep_alive(any::<std::time::Duration>());
    let _: HttpConfig = any::<HttpConfig>().max_body_bytes(any::<usize>());
    let _: HttpConfig = any::<HttpConfig>().body_timeout(any::<std::time::Duration>());
    let _: HttpConfig = any::<HttpConfig>().min_body_rate(any::<u64>());
    let _: HttpConfig = any::<HttpConfig>().max_body_time(any::<std::time::Duration>());
    let _: HttpConfig = any::<HttpConfig>().max_arriving_bytes(any::<usize>());
    let _: HttpConfig = any::<HttpConfig>().cache(any::<CacheVisibility>());
    let _: HttpConfig = any::<HttpConfig>().trust_forwarded(any::<bool>());
    let _: HttpConfig = any::<HttpConfig>().https(any::<bool>());
    let _: HttpConfig = any::<HttpConfig>().allowed_hosts(any::<AllowedHosts>());
    let _: HttpConfig = any::<HttpConfig>().allowed_origins(any::<AllowedOrigins>());
    let _: HttpConfig = any::<HttpConfig>().listing(any::<bool>());
    let _: HttpConfig = any::<HttpConfig>().public_url(any::<&str>());
    implements!(AllowedOrigins: Clone + Debug + Default + PartialEq + Eq + Send + Sync + Unpin);
    let _ = AllowedOrigins::These(any::<Vec<String>>());
    match any::<AllowedOrigins>() { AllowedOrigins::Any | AllowedOrigins::Loopback | AllowedOrigins::These(..) => {} }
    let _: AllowedOrigins = AllowedOrigins::these(any::<Vec<&str>>());
    implements!(FilePage: Clone + Debug + Send + Sync + Unpin);
    let _: Option<PagePieces> = any::<&FilePage>().take(any());
    implements!(PagePiece: Clone + Debug + Send + Sync + Unpin);
    let _ = PagePiece::Memory(any::<bytes::Bytes>());
    let _ = PagePiece::File(any::<streamkeeper_storage::FilePart>());
    match any::<PagePiece>() { PagePiece::Memory(..) | PagePiece::File(..) => {} }
    implements!(PagePieces: Debug + Send + Unpin);
    let _: u64 = any::<&PagePieces>().length();
    let _: Option<Result<PagePiece, _>> = any::<&mut PagePieces>().next().await;
    implements!(AllowedHosts: Clone + Debug + Default + PartialEq + Eq + Send + Sync + Unpin);
    let _ = AllowedHosts::Loopback(any::<Vec<String>>());
    match any::<AllowedHosts>() { AllowedHosts::Any | AllowedHosts::Loopback(..) => {} }
    let _: AllowedHosts = AllowedHosts::loopback_and(any::<Vec<&str>>());
    let _: Result<(), Problem> = any::<&AllowedHosts>().check(any(), any::<Option<&str>>());
    implements!(LiveReaderLimits: Clone + Debug + Send + Sync + Unpin);
    any::<&LiveReaderLimits>().set_max_live_readers(any::<usize>());
    any::<&LiveReaderLimits>().set_max_stream_readers(any::<usize>());
    implements!(Located: Clone + Debug + PartialEq + Eq + Send + Sync + Unpin);
    let _ = Located::Stream(any::<streamkeeper_protocol::StreamName>());
    let _ = Located::Listing { limit: any::<usize>() };
    let _ = Located::Subscription(any::<streamkeeper_protocol::subscription::SubscriptionId>());
    match any::<Located>() { Located::Stream(..) | Located::Listing { .. } | Located::Subscription(..) | Located::Nothing => {} _ => {} }
    implements!(Problem: Clone + Debug + Send + Sync + Unpin);
    let _ = Problem::from(any::<streamkeeper_protocol::InvalidName>());
    let _ = Problem::from(any::<streamkeeper::Unavailable>());
    let _ = Problem::from(any::<Denied>());
    let _ = Problem::from(any::<streamkeeper_storage::StorageError>());
    let _ = Problem::from(any::<streamkeeper_protocol::json::InvalidJson>());
    let _ = Problem::from(any::<streamkeeper::CreateError>());
    let _ = Problem::from(any::<streamkeeper_protocol::stream::CreateRejection>());
    let _ = Problem::from(any::<streamkeeper_protocol::stream::ForkRejection>());
    let _ = Problem::from(any::<streamkeeper::AppendError>());
    let _ = Problem::from(any::<streamkeeper_protocol::stream::SizeLimitReached>());
    let _ = Problem::from(any::<streamkeeper_protocol::stream::AppendRejection>());
    let _ = Problem::from(any::<streamkeeper::DeleteError>());
    let _ = Problem::from(any::<streamkeeper::ListError>());
    let _ = Problem::from(any::<streamkeeper::ReadError>());
    let _ = Problem::from(any::<streamkeeper_protocol::stream::Stale>());
    let _ = Problem::from(any::<streamkeeper_protocol::stream::Trimmed>());
    let _: Problem = Problem::no_owner();
    let _: Problem = Problem::too_many_hops();
    let _: Problem = Problem::node_lost();
    let _: Problem = Problem::custom(any(), any::<&'static str>(), any::<String>());
    let _ = any::<&Problem>().status();
    let _: &'static str = any::<&Problem>().code();
    implements!(RequestContext: Clone + Debug + Send + Sync + Unpin);
    let _: RequestContext = RequestContext::of(any(), any::<u64>());
    let _: RequestId = any::<&RequestContext>().id();
    let _: Option<streamkeeper::TraceParent> = any::<&RequestContext>().trace();
    any::<&mut RequestContext>().set_trace(any::<streamkeeper::TraceParent>());
    any::<&RequestContext>().pass_on(any());
    let _: Option<RequestContext> = RequestContext::current();
    implements!(RequestId: Clone + Debug + Display + Send + Sync + Unpin);
    implements!(StreamService: Clone + Debug + Send + Sync + Unpin);
    let _: (_, Located) = any::<&StreamService>().locate(any()).await;
    let _: StreamService = StreamService::new(any::<streamkeeper::Streamkeeper>(), any::<HttpConfig>());
    let _: StreamService = any::<StreamService>().at(any::<&str>());
    let _: usize = any::<&StreamService>().outgoing_bytes();
    let _: LiveReaderLimits = any::<&StreamService>().live_reader_limits();
    let _: bool = any::<&StreamService>().has(any::<&str>());
    let _: Result<(), Problem> = any::<&StreamService>().addressed(any());
    let _: Result<(), Problem> = any::<&StreamService>().check(any(), any::<Action>(), any()).await;
    let _ = not_found().await;
}

fn futures_can_be_spawned() -> impl Send {
    items()
}
