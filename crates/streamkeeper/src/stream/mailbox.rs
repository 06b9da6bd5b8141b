//! The mailbox of a stream, which is a part of its handle.

pub(super) use super::handle::{Mailbox, mailbox};
