//! A proxy that applies scripted faults to requests. Later requests pass unchanged.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use streamkeeper_testkit::spawn;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

/// A fault for one request.
#[derive(Debug, Clone)]
pub(crate) enum Fault {
    /// Forwards the request unchanged.
    Pass,
    /// Does not forward the request. Responds with this status and these header lines.
    Answer(u16, &'static str),
    /// Does not forward the request. Responds with this status and this plain text.
    Text(u16, &'static str),
    /// Does not forward the request. Closes the connection.
    Drop,
    /// Forwards the request and drops the response.
    DropAnswer,
    /// Forwards the request without this text.
    Omit(&'static str),
    /// Forwards the request after a delay.
    Delay(Duration),
    /// Cuts the response after this number of body bytes.
    Truncate(usize),
    /// Changes the first byte of the response body.
    Corrupt,
    /// Forwards the request twice and returns the second response.
    Repeat,
    /// Holds the request until the test releases it.
    Hold(Arc<tokio::sync::Notify>),
}

/// Pending faults, each with the method to which it applies.
#[derive(Debug, Default)]
struct Script {
    faults: VecDeque<(&'static str, Fault)>,
    /// The request lines received so far.
    seen: Vec<String>,
}

/// A running proxy. Dropping it closes its socket and its connections.
pub(crate) struct Proxy {
    address: SocketAddr,
    script: Arc<Mutex<Script>>,
    accepting: JoinHandle<()>,
}

impl Proxy {
    pub(crate) async fn start(server: SocketAddr) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let script = Arc::new(Mutex::new(Script::default()));
        let shared = script.clone();
        let accepting = spawn(async move {
            let mut connections = tokio::task::JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                connections.spawn(connection(client, server, shared.clone()));
            }
        });
        Self { address, script, accepting }
    }

    pub(crate) fn url(&self) -> String {
        format!("http://{}/v1/stream", self.address)
    }

    /// Adds faults for the next requests of `method`, one fault per request. An empty method
    /// matches all.
    pub(crate) fn script(&self, method: &'static str, faults: &[Fault]) {
        let faults = faults.iter().map(|fault| (method, fault.clone()));
        self.script.lock().faults.extend(faults);
    }

    /// The number of requests of `method` so far.
    pub(crate) fn seen(&self, method: &str) -> usize {
        self.lines(method).len()
    }

    /// The request lines of `method` so far.
    pub(crate) fn lines(&self, method: &str) -> Vec<String> {
        let script = self.script.lock();
        script.seen.iter().filter(|line| line.starts_with(method)).cloned().collect()
    }

    /// Whether all scripted faults were applied.
    pub(crate) fn is_done(&self) -> bool {
        self.script.lock().faults.is_empty()
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.accepting.abort();
    }
}

/// Handles one request; `Connection: close` prevents both sides from reusing the connection.
async fn connection(mut client: TcpStream, server: SocketAddr, script: Arc<Mutex<Script>>) {
    let Ok(Some(request)) = read_request(&mut client).await else { return };
    let line = String::from_utf8_lossy(&request).lines().next().unwrap_or_default().to_owned();
    let fault = {
        let mut script = script.lock();
        let fits = script.faults.iter().position(|(method, _)| line.starts_with(method));
        let fault = fits.and_then(|at| script.faults.remove(at)).map_or(Fault::Pass, |(_, f)| f);
        script.seen.push(line);
        fault
    };
    // The client may have disconnected already.
    let _ = carry_out(fault, client, server, &request).await;
}

async fn carry_out(
    fault: Fault,
    mut client: TcpStream,
    server: SocketAddr,
    request: &[u8],
) -> io::Result<()> {
    match fault {
        Fault::Pass => pass(client, server, request).await,
        Fault::Omit(text) => {
            let request = String::from_utf8_lossy(request).replace(text, "");
            pass(client, server, request.as_bytes()).await
        }
        Fault::Delay(time) => {
            tokio::time::sleep(time).await;
            pass(client, server, request).await
        }
        Fault::Hold(gate) => {
            gate.notified().await;
            pass(client, server, request).await
        }
        Fault::Answer(status, headers) => {
            let head = format!(
                "HTTP/1.1 {status} Fault\r\nconnection: close\r\ncontent-length: 0\r\n{headers}\r\n"
            );
            client.write_all(head.as_bytes()).await?;
            client.shutdown().await
        }
        Fault::Text(status, text) => {
            let response = format!("HTTP/1.1 {status} Fault\r\nconnection: close\r\n\r\n{text}");
            client.write_all(response.as_bytes()).await?;
            client.shutdown().await
        }
        Fault::Drop => Ok(()),
        Fault::DropAnswer => whole(server, request).await.map(drop),
        Fault::Truncate(bytes) => {
            let answer = whole(server, request).await?;
            let body = body_of(&answer);
            client.write_all(&answer[..(body + bytes).min(answer.len())]).await
        }
        Fault::Corrupt => {
            let mut answer = whole(server, request).await?;
            let body = body_of(&answer);
            answer[body..].iter_mut().take(1).for_each(|byte| *byte = b'#');
            client.write_all(&answer).await?;
            client.shutdown().await
        }
        Fault::Repeat => {
            whole(server, request).await?;
            pass(client, server, request).await
        }
    }
}

async fn pass(mut client: TcpStream, server: SocketAddr, request: &[u8]) -> io::Result<()> {
    let mut upstream = TcpStream::connect(server).await?;
    upstream.write_all(request).await?;
    // Ends with either side, so that a client that disconnects also ends its live read.
    tokio::io::copy_bidirectional(&mut upstream, &mut client).await.map(drop)
}

async fn whole(server: SocketAddr, request: &[u8]) -> io::Result<Vec<u8>> {
    let mut upstream = TcpStream::connect(server).await?;
    upstream.write_all(request).await?;
    let mut answer = Vec::new();
    upstream.read_to_end(&mut answer).await?;
    Ok(answer)
}

fn body_of(answer: &[u8]) -> usize {
    answer.windows(4).position(|four| four == b"\r\n\r\n").map_or(answer.len(), |at| at + 4)
}

/// Reads a whole request and adds `Connection: close`.
async fn read_request(client: &mut TcpStream) -> io::Result<Option<Vec<u8>>> {
    let mut request = Vec::new();
    let head = loop {
        if client.read_buf(&mut request).await? == 0 {
            return Ok(None);
        }
        if let Some(at) = request.windows(4).position(|four| four == b"\r\n\r\n") {
            break at + 2;
        }
    };
    let text = String::from_utf8_lossy(&request[..head]).to_ascii_lowercase();
    let length: usize = text
        .lines()
        .find_map(|line| line.strip_prefix("content-length:"))
        .and_then(|length| length.trim().parse().ok())
        .unwrap_or(0);
    while request.len() < head + 2 + length {
        if client.read_buf(&mut request).await? == 0 {
            return Ok(None);
        }
    }
    request.splice(head..head, b"connection: close\r\n".iter().copied());
    Ok(Some(request))
}
