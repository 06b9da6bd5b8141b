//! The server gets its certificate by ACME, from Pebble, the test authority of Let's Encrypt, and
//! renews it.

use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use streamkeeper_testkit::rig::{self, Tool};
use streamkeeper_testkit::{Server, binary, spawn, until};
use streamkeeper_tls::crypto_provider;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

/// Lifetime of a certificate in seconds. It is renewed after two thirds of that.
const LIFETIME: u32 = 12;

/// Time limit for issuing a certificate, even on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(90);

/// A running authority. Dropping it ends it.
struct Pebble {
    process: Child,
    address: SocketAddr,
    management: SocketAddr,
}

impl Pebble {
    /// Starts the authority with the certificate and key in a folder. It validates names at the
    /// port of `server`.
    async fn start(folder: &Path, server: SocketAddr) -> Self {
        let address = rig::address();
        let management = rig::address();
        let config = serde_json::json!({ "pebble": {
            "listenAddress": address, "managementListenAddress": management,
            "certificate": "cert.pem", "privateKey": "key.pem",
            "httpPort": 1, "tlsPort": server.port(), "certificateValidityPeriod": LIFETIME,
        }});
        fs::write(folder.join("pebble.json"), config.to_string()).unwrap();
        let mut pebble = Command::new("pebble");
        pebble.args(["-config", "pebble.json"]).current_dir(folder);
        // Disables its random delays and errors.
        pebble.envs([("PEBBLE_VA_NOSLEEP", "1"), ("PEBBLE_WFE_NONCEREJECT", "0")]);
        let process = pebble.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
        let mut pebble = Self { process, address, management };
        for address in [management, address] {
            while TcpStream::connect(address).await.is_err() {
                assert_eq!(pebble.process.try_wait().unwrap(), None, "pebble has ended");
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }
        pebble
    }
}

impl Drop for Pebble {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Sends a GET to a server that `root` makes trusted. Returns its certificate and the response.
async fn get(address: SocketAddr, path: &str, root: &[u8]) -> Option<(Vec<u8>, String)> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(root).unwrap()).unwrap();
    let config = ClientConfig::builder_with_provider(Arc::new(crypto_provider()));
    let config = config.with_safe_default_protocol_versions().unwrap();
    let config = config.with_root_certificates(roots).with_no_client_auth();
    let socket = TcpStream::connect(address).await.ok()?;
    let name = ServerName::try_from("localhost").unwrap();
    let mut stream = TlsConnector::from(Arc::new(config)).connect(name, socket).await.ok()?;
    let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.ok()?;
    let mut answer = Vec::new();
    // The connection may end without `close_notify`.
    let _ = stream.read_to_end(&mut answer).await;
    let shown = stream.get_ref().1.peer_certificates()?.first()?.to_vec();
    Some((shown, String::from_utf8(answer).ok()?))
}

/// Creates a self-signed certificate for the authority's own listener.
fn certify(folder: &Path) -> Vec<u8> {
    let names = ["localhost", "127.0.0.1"].map(str::to_owned);
    let made = rcgen::generate_simple_self_signed(names).unwrap();
    fs::write(folder.join("key.pem"), made.signing_key.serialize_pem()).unwrap();
    fs::write(folder.join("cert.pem"), made.cert.pem()).unwrap();
    made.cert.pem().into_bytes()
}

#[tokio::test]
async fn a_certificate_is_issued_served_and_renewed() {
    if !rig::require(Tool::Program("pebble")) {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let own = certify(folder.path());
    // The server and the authority need each other's address. This listener holds connections until
    // the server has started.
    let front = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let directory = format!("https://{}/dir", front.local_addr().unwrap());
    let mut command = Command::new(binary::path().unwrap());
    command.args(["--listen", "localhost:0", "--acme-domain", "localhost"]);
    command.args(["--acme-contact", "ops@streams.example", "--acme-directory", &directory]);
    command.arg("--data-dir").arg(folder.path().join("data"));
    command.env("SSL_CERT_FILE", folder.path().join("cert.pem"));
    let server = Server::spawn(command).unwrap();
    let address = server.address();
    let pebble = Pebble::start(folder.path(), address).await;
    let authority = pebble.address;
    let forward = spawn(async move {
        while let Ok((mut client, _)) = front.accept().await {
            spawn(async move {
                let mut upstream = TcpStream::connect(authority).await.unwrap();
                let _ = tokio::io::copy_bidirectional(&mut client, &mut upstream).await;
            });
        }
    });
    let (_, answer) = get(pebble.management, "/roots/0", &own).await.unwrap();
    let root = answer.split_once("\r\n\r\n").unwrap().1.as_bytes().to_vec();
    let shown = async || {
        let (shown, answer) = get(address, "/readyz", &root).await?;
        assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
        Some(shown)
    };
    let first = until(TIMEOUT, "a certificate", shown).await;
    let account = account(&folder.path().join("data/acme"));
    let renewed = async || shown().await.filter(|shown| *shown != first);
    until(TIMEOUT, "another certificate", renewed).await;
    assert_eq!(self::account(&folder.path().join("data/acme")), account, "the same account");
    forward.abort();
}

/// Reads the account with the authority, and checks that only the owner can read the files next to
/// it.
fn account(acme: &Path) -> Vec<u8> {
    let authority = fs::read_dir(acme).unwrap().next().unwrap().unwrap().path();
    for file in ["account.json", "certificate.pem"] {
        let mode = fs::metadata(authority.join(file)).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600, "{file}");
    }
    fs::read(authority.join("account.json")).unwrap()
}
