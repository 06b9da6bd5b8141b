//! The machine, as all tests use it: folders, tools, settings, ports, signals, and the facts
//! that only Linux reports.

mod descriptors;
mod folders;
pub mod nats;
pub mod node;
mod ports;
pub mod python;
mod settings;
mod signals;
mod tools;

pub(crate) use self::descriptors::raise_open_files;
pub use self::folders::repository;
pub(crate) use self::folders::target_dir;
pub use self::ports::{address, fixed_address, port};
pub use self::settings::{is_long, seed, seeds, setting};
pub use self::signals::{Signal, signal};
pub use self::tools::{Tool, require, require_linux, skip};
pub use crate::platform::{
    FULL_DEVICE, IS_LINUX, fast_tempdir, is_isolated, is_stopped, killed_by_congestion_control,
    longest_send_queue, max_backlog, memory_bytes, open_files, without_netlink,
};
