//! A client for servers that may end or hang at any moment. Unlike a [`Connection`], it reports
//! that as an error, and connects again for its next request.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::{Connection, Request, Response};

/// Maximum time for a response. A busy machine does not come near it.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// A client with at most one connection, and one request at a time.
#[derive(Debug)]
pub struct Client {
    address: SocketAddr,
    connection: Option<Connection>,
}

impl Client {
    /// Creates a client. It connects at its first request.
    pub fn new(address: SocketAddr) -> Self {
        Self { address, connection: None }
    }

    /// Sends a request, and reads the whole response.
    ///
    /// # Errors
    ///
    /// No complete response arrives within 30 s. The outcome of the request is then unknown.
    pub async fn send(&mut self, request: &Request) -> io::Result<Response> {
        let response = timeout(RESPONSE_TIMEOUT, self.exchange(request)).await;
        response.unwrap_or_else(|_| Err(io::Error::other("no response in time")))
    }

    /// Sends a request with an endless response, and reads only the head.
    ///
    /// # Errors
    ///
    /// The connection fails.
    pub async fn begin(&mut self, request: &Request) -> io::Result<Response> {
        let mut connection = self.take_connection().await?;
        connection.write(&request.encode()).await;
        let head = connection.head().await.ok_or(io::ErrorKind::UnexpectedEof)?;
        self.connection = Some(connection);
        Ok(head)
    }

    /// Reads the next chunk of an endless response; `None` at its end.
    ///
    /// # Errors
    ///
    /// The connection fails.
    pub async fn chunk(&mut self) -> io::Result<Option<Vec<u8>>> {
        let connection = self.connection.as_mut().ok_or(io::ErrorKind::NotConnected)?;
        Ok(connection.chunk().await.ok_or(io::ErrorKind::UnexpectedEof)?)
    }

    /// Returns an offset that a stream accepts for a position. It has no epoch if there is no stream.
    pub async fn offset(&mut self, stream: &str, position: u64) -> io::Result<String> {
        let head = self.send(&Request::stream("HEAD", stream)).await?;
        let none = crate::stream::offset(0);
        Ok(crate::token::moved(head.header("stream-next-offset").unwrap_or(&none), position))
    }

    async fn exchange(&mut self, request: &Request) -> io::Result<Response> {
        let mut connection = self.take_connection().await?;
        let response = connection.try_response_to(request).await;
        let response = response.ok_or(io::ErrorKind::UnexpectedEof)?;
        if !response.closes_connection() {
            self.connection = Some(connection);
        }
        Ok(response)
    }

    /// Takes the connection out of the client, so that a failed or cancelled request drops it.
    async fn take_connection(&mut self) -> io::Result<Connection> {
        if let Some(connection) = self.connection.take() {
            return Ok(connection);
        }
        let socket = TcpStream::connect(self.address).await?;
        socket.set_nodelay(true)?;
        Ok(Connection::without_deadline(socket))
    }
}
