//! Black-box tests over real sockets. Each folder covers one area, and each file one topic.

mod erase;
mod failures;
mod lifecycle;
mod limits;
mod live;
mod operations;
mod proxies;
mod reads;
mod requests;
mod subscriptions;
mod writes;
