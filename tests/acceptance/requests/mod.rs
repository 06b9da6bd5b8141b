//! HTTP itself: connections, hosts, names and malformed requests.

mod confined;
mod connections;
mod deletions;
mod folders;
mod hosts;
mod malformed_headers;
mod malformed_http;
mod names;
mod openapi;
