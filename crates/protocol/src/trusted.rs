//! The marks that the client and the HTTP service exchange if both are in one program.

/// An extension of an HTTP request: the program itself has sent it, so no restriction of access
/// applies, and its whole path is the stream's name. No request from a socket can have it.
#[derive(Debug, Clone, Copy)]
pub struct Trusted;

/// An extension of the response to a [`Trusted`] request: the system of streams has ended for good,
/// with this cause, and has not executed the request.
#[derive(Debug, Clone)]
pub struct SystemEnded(pub String);
