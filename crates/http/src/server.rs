//! The parts of this crate that only the server and the cluster use. They may change in any release.

use std::sync::Arc;

use streamkeeper::Streamkeeper;

use crate::api::AccessKind;
use crate::program::Program;
use crate::{HttpConfig, StreamService};

pub use crate::config::cache_bytes;
pub use crate::header::{add_vary, withdraw_idempotency_keys};
pub use crate::read::live::LiveReaderLimits;
pub use crate::read::page::{FileCopy, FilePage, PagePiece, PagePieces};
pub use crate::request::cors::CorsPolicy;
pub use crate::request::host::proxy::{FromNode, Stranger, refuse_proxied};
pub use crate::request::idempotency_key::has_idempotency_key;
pub use crate::request::live_end::LiveEnd;
pub use crate::request::operation::{Closure, Operation};
pub use crate::request::peer_port::PeerPort;
pub use crate::request_context::{RequestContext, RequestId};
pub use crate::service::{
    BatchRouter, EntryResults, Internals, LineObserver, LiveBatchOpened, Located, StreamEntries,
    follows_streams, merge_followed, not_found,
};
pub use crate::serving::SHUTDOWN_GRACE;
pub use crate::write::live::LiveAppended;
pub use streamkeeper_scheduling::OthersFirst;

/// Creates the service of the binary, whose refusals name flags.
pub fn service(keeper: Streamkeeper, config: HttpConfig, is_confined: bool) -> StreamService {
    let kind = if is_confined { AccessKind::Confined } else { AccessKind::Open };
    let mut service = StreamService::of_kind(kind, keeper, config);
    Arc::make_mut(&mut service.api).program = Program::Binary;
    service
}
