//! Tests authorization over real sockets: every route with every kind of credential.

mod answers;
mod api;
mod authority;
mod credentials;
mod issuer;
mod kit;
mod limits;
mod listeners;
mod live;
mod operators;
mod reads;
mod signatures;
mod table;
mod tokens;
mod transport;
