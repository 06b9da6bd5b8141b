//! Downloads the backup of a running server.

use std::io::{self, Read};
use std::path::Path;
use std::time::Duration;

use bytes::{Buf, Bytes};
use futures::TryStreamExt;
use http::header::{AUTHORIZATION, LOCATION};
use http::{Request, Response, StatusCode};
use streamkeeper_client::Client;
use streamkeeper_client::transport::{TransportBody, TransportError};
use streamkeeper_storage::durable;
use streamkeeper_storage_log::Workspace;
use tokio::sync::mpsc;
use tokio::time::timeout;
use url::{Host, Url};

use crate::progress;
use crate::remote::admin::token_hint;
use crate::remote::explain::{CERTIFICATE_HINT, cause};
use crate::remote::trust::Trust;
use crate::remote::waiting::while_answering;
use crate::terminal::exit::Failure;

/// Maximum number of downloaded chunks that wait to be written.
const CHUNKS: usize = 16;

/// Maximum number of redirects that are followed.
const MAX_REDIRECTS: usize = 10;

/// Time without a response after which a backup fails.
const SILENCE: Duration = Duration::from_secs(120);

/// Copies the log of the server with this admin listener into a new directory.
pub(super) async fn copy(
    base: &str,
    trust: &Trust,
    authorization: Option<String>,
    target: &Path,
) -> Result<(), Failure> {
    let url = format!("{base}/v1/admin/backup");
    let transfer = async {
        let sent = request(&url, trust, authorization);
        let response = progress::with_time("waiting for the snapshot", sent).await?;
        download(&url, accepted(&url, response).await?, target).await
    };
    let health = format!("{base}/healthz");
    // A refusal is no silence, so only a timeout ends the backup.
    let probe = async || match timeout(SILENCE, request(&health, trust, None)).await {
        Ok(_) => Ok(()),
        Err(_) => Err(Failure::general(format!(
            "{url}: the server has not answered for {SILENCE:?}, so no backup was made"
        ))),
    };
    while_answering(transfer, probe).await
}

/// Sends the request, and follows redirects. Only the first origin receives the credential.
async fn request(
    url: &str,
    trust: &Trust,
    authorization: Option<String>,
) -> Result<Response<TransportBody>, Failure> {
    let mut next = Url::parse(url).map_err(|error| Failure::general(error).after(url))?;
    let origin = next.origin();
    for _ in 0..=MAX_REDIRECTS {
        // A proxy would see the token, and cannot reach this machine.
        let client = Client::builder(next.origin().ascii_serialization());
        let transport =
            trust.transport_of(if is_local(&next) { client.no_proxy() } else { client })?;
        let mut request = Request::get(next.as_str());
        if let Some(authorization) = authorization.as_ref().filter(|_| next.origin() == origin) {
            request = request.header(AUTHORIZATION, authorization);
        }
        let request = request.body(Bytes::new()).map_err(Failure::general)?;
        let response = transport.send(request).await.map_err(|error| failed(url, &error))?;
        let location =
            response.headers().get(LOCATION).filter(|_| response.status().is_redirection());
        match location.and_then(|location| next.join(location.to_str().ok()?).ok()) {
            Some(location) => next = location,
            None => return Ok(response),
        }
    }
    Err(Failure::general("too many redirects").after(url))
}

/// Returns the body of a successful response, or explains the refusal.
async fn accepted(url: &str, response: Response<TransportBody>) -> Result<TransportBody, Failure> {
    let (head, body) = response.into_parts();
    let status = head.status;
    if status.is_success() {
        return Ok(body);
    }
    if status == StatusCode::NOT_FOUND {
        let hint =
            "use the address of --admin-listen, which the server prints after `operators at`";
        return Err(Failure::general(format!(
            "{url}: this address does not serve backups; {hint}"
        )));
    }
    let text = body.try_collect::<Vec<Bytes>>().await.unwrap_or_default().concat();
    let text = String::from_utf8_lossy(&text);
    let problem: serde_json::Value = serde_json::from_str(&text).unwrap_or_default();
    let why = problem["detail"].as_str().unwrap_or(&text).escape_debug();
    let failure = Failure::general(format!("{url}: {status}: {why}"));
    Err(if matches!(status.as_u16(), 401 | 403) { failure.then(token_hint(url)) } else { failure })
}

fn failed(url: &str, error: &TransportError) -> Failure {
    let cause = cause(error);
    let next = if cause.contains("certificate") { CERTIFICATE_HINT } else { "" };
    Failure::general(cause).then(next).after(url)
}

/// Downloads a backup into a directory. After an error the directory does not exist.
async fn download(url: &str, mut body: TransportBody, target: &Path) -> Result<(), Failure> {
    let partial = durable::partial(target);
    let on_disk = |error| Failure::general(format!("{}: {error}", partial.display()));
    let draft = Workspace::create(target).map_err(on_disk)?;
    let (chunks, incoming) = mpsc::channel(CHUNKS);
    let dir = draft.path();
    let unpacking = tokio::task::spawn_blocking(move || unpack(incoming, &dir));
    let bar = progress::transferred();
    let mut received = 0;
    let arrived = loop {
        match body.try_next().await {
            Ok(Some(chunk)) => {
                received += chunk.len() as u64;
                progress::show(&bar, received, received);
                if chunks.send(Ok(chunk)).await.is_err() {
                    // Unpacking has failed and reports its own error.
                    break Ok(());
                }
            }
            Ok(None) => break Ok(()),
            Err(error) => {
                drop(chunks.send(Err(io::ErrorKind::ConnectionAborted.into())).await);
                break Err(failed(url, &error));
            }
        }
    };
    bar.finish_and_clear();
    drop(chunks);
    let unpacked = unpacking.await.map_err(Failure::general)?;
    arrived?;
    if received == 0 {
        // No bytes at all are a valid archive.
        return Err(Failure::general("the response is empty, so no backup was made").after(url));
    }
    unpacked.and_then(|()| draft.finish()).map_err(on_disk)
}

/// Whether the host of a URL is this machine.
fn is_local(url: &Url) -> bool {
    match url.host() {
        Some(Host::Domain(name)) => {
            name.trim_end_matches('.').rsplit('.').next() == Some("localhost")
        }
        Some(Host::Ipv4(address)) => address.is_loopback(),
        Some(Host::Ipv6(address)) => address.to_canonical().is_loopback(),
        None => false,
    }
}

fn unpack(chunks: mpsc::Receiver<io::Result<Bytes>>, dir: &Path) -> io::Result<()> {
    let mut incoming = Incoming { chunks, current: Bytes::new() };
    tar::Archive::new(&mut incoming).unpack(dir)?;
    // Read the rest, so that the sender does not fail with a closed channel.
    io::copy(&mut incoming, &mut io::sink()).map(drop)
}

/// A reader for the downloaded chunks.
struct Incoming {
    chunks: mpsc::Receiver<io::Result<Bytes>>,
    current: Bytes,
}

impl Read for Incoming {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.current.is_empty() {
            match self.chunks.blocking_recv() {
                Some(chunk) => self.current = chunk?,
                None => return Ok(0),
            }
        }
        let length = buffer.len().min(self.current.len());
        self.current.copy_to_slice(&mut buffer[..length]);
        Ok(length)
    }
}
