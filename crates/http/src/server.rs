//! The parts of this crate that only the server and the cluster use. They may change in any release.

use std::sync::Arc;

use streamkeeper::Streamkeeper;

use crate::api::{AccessKind, Program};
use crate::{HttpConfig, StreamService};

/// Creates the service of the binary, whose refusals name flags.
pub fn service(keeper: Streamkeeper, config: HttpConfig, is_confined: bool) -> StreamService {
    let kind = if is_confined { AccessKind::Confined } else { AccessKind::Open };
    let mut service = StreamService::of_kind(kind, keeper, config);
    Arc::make_mut(&mut service.api).program = Program::Binary;
    service
}
