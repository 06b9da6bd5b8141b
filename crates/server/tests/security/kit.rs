//! A server with an API key file, and a client with credentials.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use ::ring::rand::SystemRandom;
use axum::Router;
use axum::routing::get;
use reqwest::{Client, Method, RequestBuilder, Response};
use streamkeeper_auth::keys::LockedKeyFile;
use streamkeeper_auth::{Grants, KeyEntry, Secret, signed_url};
use streamkeeper_server::config::StorageKind;
use streamkeeper_server::{Clock, Reload, Server, ServerConfig, SystemClock, Timestamp};
use streamkeeper_tls::crypto_provider;
use tempfile::TempDir;
use tokio::sync::oneshot;

use crate::security::authority::Authority;

/// A running server. It stops on drop.
pub(crate) struct Running {
    pub(crate) url: String,
    /// The URL of the admin listener, if there is one.
    pub(crate) admin: String,
    pub(crate) keys: Arc<Keys>,
    pub(crate) client: Client,
    pub(crate) reload: Reload,
    _stop: oneshot::Sender<()>,
}

/// The API key file of a test.
pub(crate) struct Keys {
    dir: TempDir,
}

pub(crate) fn now() -> Timestamp {
    SystemClock.now()
}

/// A time in the past.
pub(crate) fn past() -> Timestamp {
    Timestamp::from_millis(1_500_000_000_000)
}

/// A time after the end of every test.
pub(crate) fn future() -> Timestamp {
    now().plus(Duration::from_secs(3600))
}

/// Returns a number that is unique within the process.
pub(crate) fn fresh() -> usize {
    static NEXT: AtomicUsize = AtomicUsize::new(0);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

impl Keys {
    pub(crate) fn new() -> Self {
        let keys = Self { dir: tempfile::tempdir().expect("a directory") };
        LockedKeyFile::open(&keys.path()).expect("a new file").save().expect("a key file");
        keys
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.dir.path().join("keys.json")
    }

    /// Adds a key that may also sign URLs.
    pub(crate) fn add(&self, grants: &str, change: impl FnOnce(KeyEntry) -> KeyEntry) -> Secret {
        let secret = Secret::generate(&SystemRandom::new()).expect("randomness");
        let grants: Grants = grants.parse().expect("grants");
        let entry = KeyEntry::for_secret(secret.parts(), &grants, now()).may_sign(secret.parts());
        let mut file = LockedKeyFile::open(&self.path()).expect("the key file");
        file.content.keys.push(change(entry));
        file.save().expect("saved");
        secret
    }

    pub(crate) fn valid(&self, grants: &str) -> Secret {
        self.add(grants, |entry| entry)
    }

    /// Adds a principal with a client certificate.
    pub(crate) fn certified(&self, grants: &str, uri: &str, is_expired: bool) {
        let grants: Grants = grants.parse().expect("grants");
        let id = format!("certificate-{}", fresh());
        let mut entry = KeyEntry::for_certificate(&id, uri, &grants, now());
        entry.expires_at = is_expired.then(|| past().to_rfc3339());
        self.edit(|keys| keys.push(entry));
    }

    pub(crate) fn expired(&self, grants: &str) -> Secret {
        self.add(grants, |entry| KeyEntry { expires_at: Some(past().to_rfc3339()), ..entry })
    }

    /// Edits the file like an operator.
    pub(crate) fn edit(&self, change: impl FnOnce(&mut Vec<KeyEntry>)) {
        let mut file = LockedKeyFile::open(&self.path()).expect("the key file");
        change(&mut file.content.keys);
        file.save().expect("saved");
    }
}

/// Starts a server with these keys, in memory.
pub(crate) async fn start(keys: Keys, change: impl FnOnce(&mut ServerConfig)) -> Running {
    let mut config = ServerConfig::default();
    config.storage.storage = StorageKind::Memory;
    config.connections.listen = "127.0.0.1:0".parse().expect("an address");
    config.auth.keys = Some(keys.path());
    change(&mut config);
    let server = Server::start(&config).await.expect("the server starts");
    let url = format!("http://{}", server.addresses()[0]);
    let admin = server.admin_addresses().first().map(|address| format!("http://{address}"));
    let routes = Router::new().route("/mine", get(|| async { "for operators" }));
    let server = server.with_admin_routes(routes);
    let reload = server.reload();
    // The client needs a process-wide cryptography provider.
    drop(crypto_provider().install_default());
    let (stop, stopped) = oneshot::channel::<()>();
    tokio::spawn(server.run(async { drop(stopped.await) }));
    let keys = Arc::new(keys);
    let admin = admin.unwrap_or_default();
    Running { url, admin, keys, client: Client::new(), reload, _stop: stop }
}

/// Starts a server with TLS, and a client that trusts it.
pub(crate) async fn start_secure(
    keys: Keys,
    authority: &Authority,
    change: impl FnOnce(&mut ServerConfig),
) -> Running {
    let server = start(keys, |config| {
        authority.apply(config);
        change(config);
    })
    .await;
    let url = server.url.replace("http://127.0.0.1", "https://localhost");
    Running { url, client: authority.client(), ..server }
}

impl Running {
    pub(crate) fn address(&self) -> SocketAddr {
        let authority = self.url.split("//").nth(1).expect("an authority");
        authority.replace("localhost", "127.0.0.1").parse().expect("an address")
    }

    pub(crate) fn request(&self, method: &str, path: &str) -> RequestBuilder {
        let method = Method::from_bytes(method.as_bytes()).expect("a method");
        self.client.request(method, format!("{}{path}", self.url))
    }

    /// Sends a request with a secret as its bearer token.
    pub(crate) async fn send(&self, secret: &Secret, method: &str, path: &str) -> Response {
        send(self.request(method, path).bearer_auth(secret.reveal())).await
    }

    /// Creates a text stream with one message.
    pub(crate) async fn create(&self, secret: &Secret, name: &str) {
        let put = self.request("PUT", &format!("/v1/stream/{name}")).bearer_auth(secret.reveal());
        let created = send(put.header("content-type", "text/plain").body("secret")).await;
        assert_eq!(created.status(), 201, "{name}");
    }
}

pub(crate) async fn send(request: RequestBuilder) -> Response {
    request.send().await.expect("an answer")
}

/// Returns the error code of a response.
pub(crate) async fn code(response: Response) -> String {
    let text = response.text().await.expect("a body");
    let body: serde_json::Value = serde_json::from_str(&text).unwrap_or_default();
    body["code"].as_str().unwrap_or(&text).to_owned()
}

/// Signs a path with its query.
pub(crate) fn signed(secret: &Secret, method: &str, path: &str, expires_at: Timestamp) -> String {
    let (path, query) = path.split_once('?').unwrap_or((path, ""));
    signed_url::sign(secret.parts(), method, path, query, expires_at)
}

impl Running {
    /// Waits until the server has loaded all keys of the file.
    pub(crate) async fn reread(&self) {
        let probe = self.keys.valid("read:probe");
        self.reload.request();
        loop {
            match self.send(&probe, "HEAD", "/v1/stream/probe").await.status().as_u16() {
                401 => tokio::task::yield_now().await,
                _ => return,
            }
        }
    }
}
