//! The most common imports for programs that embed a system: `use streamkeeper::prelude::*;`.

pub use futures::StreamExt as _;

pub use crate::{
    AppendRequest, CreateRequest, EraseRequest, Listener, LiveAppendRequest, Message, Offset,
    PendingUpdate, ReadFrom, Retention, StreamName, Streamkeeper, Update,
};
