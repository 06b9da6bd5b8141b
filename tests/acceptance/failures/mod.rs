//! Failures of tasks and of the storage, and what stays durable.

mod causes;
mod crashes;
mod durability;
mod storage_failures;
mod sync;
