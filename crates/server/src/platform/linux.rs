//! The interfaces that only Linux has.

mod boot;
mod diagnostics;
mod memory;
mod queues;
mod users;
mod writes;

pub(crate) use self::boot::{boot_id, since_boot};
pub use self::memory::available_memory;
pub(crate) use self::memory::{resident_memory, used_memory};
pub(crate) use self::queues::{SocketId, has_queues, report_missing_queues};
pub(crate) use self::users::Users;
pub(crate) use self::writes::{
    is_cached, limit_unsent, send_file, send_more, set_cork, unpace_loopback,
};
