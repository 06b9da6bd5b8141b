//! An S3 server in memory, on a loopback address, with injected faults. (feature `testing`)
//!
//! It knows the requests that the archive sends, and checks their key, region and payload hash. It
//! does not check signatures.

mod fault;
mod objects;
mod reply;

use std::convert::Infallible;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::{io, thread};

use bytes::Bytes;
use http::Request;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use object_store::aws::AmazonS3Builder;
use object_store::path::Path;
use object_store::{BackoffConfig, RetryConfig};
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio::task::JoinSet;

use crate::bucket::Bucket;

pub use fault::{Effect, Fault};
use objects::Objects;
use reply::{Reply, refuse};

/// The name of the only bucket.
pub const BUCKET: &str = "bucket";
/// The region of the server.
const REGION: &str = "eu-test-1";
const KEY: &str = "test-key";
const SECRET: &str = "test-secret";
/// A port on which nothing listens, in place of the service for credentials.
const CLOSED: &str = "http://127.0.0.1:1";

/// An S3 server with one bucket. It ends when it is dropped.
#[derive(Debug)]
pub struct S3Server {
    address: SocketAddr,
    state: Arc<Mutex<State>>,
    _stop: oneshot::Sender<Infallible>,
}

#[derive(Debug, Default)]
struct State {
    objects: Objects,
    faults: Vec<Fault>,
    /// Method and path of every request.
    requests: Vec<String>,
}

impl S3Server {
    /// Starts a server on a free port. It runs on a thread of its own.
    ///
    /// # Panics
    ///
    /// If there is no free port.
    #[expect(clippy::expect_used, reason = "a test ends here")]
    pub fn start() -> Self {
        let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port");
        listener.set_nonblocking(true).expect("a socket that does not block");
        let address = listener.local_addr().expect("an address");
        let (stop, stopped) = oneshot::channel();
        let state: Arc<Mutex<State>> = Arc::default();
        let served = state.clone();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.expect("a runtime");
        thread::spawn(move || {
            runtime.block_on(async {
                let listener = TcpListener::from_std(listener).expect("a listener");
                tokio::select! {
                    () = serve(listener, served) => {}
                    _ = stopped => {}
                }
            });
        });
        Self { address, state, _stop: stop }
    }

    /// The variables that lead a process to this server.
    pub fn environment(&self) -> Vec<(&'static str, String)> {
        let endpoint = format!("http://{}", self.address);
        let variables = [
            ("AWS_ENDPOINT_URL", endpoint.as_str()),
            ("AWS_REGION", REGION),
            ("AWS_ACCESS_KEY_ID", KEY),
            ("AWS_SECRET_ACCESS_KEY", SECRET),
            ("AWS_METADATA_ENDPOINT", CLOSED),
        ];
        variables.map(|(name, value)| (name, value.to_owned())).into()
    }

    /// A client for a prefix of the bucket, which repeats requests quickly.
    ///
    /// # Panics
    ///
    /// If the client cannot be created.
    #[expect(clippy::expect_used, reason = "a test ends here")]
    pub fn bucket(&self, prefix: &str) -> Bucket {
        let store = AmazonS3Builder::new()
            .with_endpoint(format!("http://{}", self.address))
            .with_region(REGION)
            .with_access_key_id(KEY)
            .with_secret_access_key(SECRET)
            .with_metadata_endpoint(CLOSED)
            .with_bucket_name(BUCKET);
        Bucket::s3(store, Path::from(prefix), quick()).expect("a client")
    }

    /// Makes the next requests fail.
    pub fn inject(&self, fault: Fault) {
        self.state.lock().faults.push(fault);
    }

    /// Ends all faults.
    pub fn heal(&self) {
        self.state.lock().faults.clear();
    }

    /// Whether any object contains a text.
    pub fn contains(&self, text: &str) -> bool {
        let objects: Vec<Bytes> = self.state.lock().objects.stored.values().cloned().collect();
        objects.iter().any(|object| String::from_utf8_lossy(object).contains(text))
    }

    /// The names of all objects, sorted.
    pub fn names(&self) -> Vec<String> {
        self.state.lock().objects.stored.keys().cloned().collect()
    }

    /// The content of an object.
    pub fn object(&self, name: &str) -> Option<Bytes> {
        self.state.lock().objects.stored.get(name).cloned()
    }

    /// Replaces an object, or removes it.
    pub fn replace(&self, name: &str, content: Option<Bytes>) {
        let stored = &mut self.state.lock().objects.stored;
        match content {
            Some(content) => stored.insert(name.to_owned(), content),
            None => stored.remove(name),
        };
    }

    /// The requests since the last call: method and path, such as `PUT /bucket/log`.
    pub fn take_requests(&self) -> Vec<String> {
        std::mem::take(&mut self.state.lock().requests)
    }
}

/// Repetitions that do not make a test slow.
fn quick() -> RetryConfig {
    let pause = std::time::Duration::from_millis(5);
    let backoff = BackoffConfig { init_backoff: pause, max_backoff: 4 * pause, base: 2.0 };
    RetryConfig { backoff, max_retries: 3, ..RetryConfig::default() }
}

async fn serve(listener: TcpListener, state: Arc<Mutex<State>>) {
    let mut connections = JoinSet::new();
    while let Ok((connection, _)) = listener.accept().await {
        let state = state.clone();
        connections.spawn(async move {
            let service = service_fn(move |request| answer(request, state.clone()));
            let served = http1::Builder::new().serve_connection(TokioIo::new(connection), service);
            // The client may have left, or a fault has manifest the connection.
            drop(served.await);
        });
        while connections.try_join_next().is_some() {}
    }
}

/// Answers a request. An error cuts the connection.
async fn answer(request: Request<Incoming>, state: Arc<Mutex<State>>) -> io::Result<Reply> {
    let (mut parts, body) = request.into_parts();
    let body = body.collect().await.map_err(io::Error::other)?.to_bytes();
    if parts.headers.contains_key("accept-encoding") {
        // Proxies compress for such clients, and the length is then not that of the object.
        return Ok(reply::error(406, "NotAcceptable"));
    }
    let label = format!("{} {}", parts.method, parts.uri.path());
    let effect = {
        let mut state = state.lock();
        state.requests.push(label.clone());
        Fault::take(&mut state.faults, &label)
    };
    if matches!(effect, Some(Effect::IgnoreCondition)) {
        parts.headers.remove("if-none-match");
    }
    let work = || match refuse(&parts, &body) {
        Some(refused) => refused,
        None => state.lock().objects.answer(&parts, body),
    };
    match effect {
        None | Some(Effect::IgnoreCondition) => Ok(work()),
        Some(Effect::Refuse(status, code)) => Ok(reply::error(status, code)),
        Some(Effect::RefuseAfterwards(status, code)) => {
            work();
            Ok(reply::error(status, code))
        }
        Some(Effect::NoRoute) => Ok(reply::reply(404, &[], "404 page not found")),
        Some(Effect::Cut) => Err(io::ErrorKind::ConnectionReset.into()),
        Some(Effect::CutAfterwards) => {
            work();
            Err(io::ErrorKind::ConnectionReset.into())
        }
        Some(Effect::Delay(pause)) => {
            tokio::time::sleep(pause).await;
            Ok(work())
        }
        Some(Effect::Hang) => {
            work();
            std::future::pending().await
        }
    }
}
