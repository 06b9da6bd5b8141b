//! The mark by which the client tells the HTTP service that both are in one program.

/// An extension of an HTTP request: the program itself has sent it, so no restriction of access
/// applies, and its whole path is the stream's name. No request from a socket can have it.
#[derive(Debug, Clone, Copy)]
pub struct Trusted;
