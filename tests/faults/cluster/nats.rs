//! Authentication at NATS: passwords, tokens, NKeys, credentials of `nsc`, private certificates.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use nkeys::KeyPair;
use serde_json::{Value, json};
use streamkeeper_client::{Client, RetryPolicy};
use streamkeeper_storage_jetstream::NatsOptions;
use streamkeeper_testkit::rig::{self, Tool};
use streamkeeper_testkit::{NatsServers, Server, binary, eventually};

use crate::cluster::authority::Authority;

/// Maximum time for a single server to stop.
const STOP: Duration = Duration::from_secs(30);

/// Starts a NATS server with the given users; `None` if NATS cannot run here.
fn nats(configuration: &str) -> Option<NatsServers> {
    if !rig::require(Tool::Nats) {
        return None;
    }
    Some(NatsServers::start_with(1, configuration).expect("NATS starts"))
}

/// Starts a single server. The error contains the reason why it does not start.
fn start(nats: &NatsServers, credentials: &str, flags: &[&str]) -> Result<Server, String> {
    let url = nats.urls()[0].replace("://", &format!("://{credentials}"));
    let mut command = Command::new(binary::path().unwrap());
    command.args(["--listen", "127.0.0.1:0", "--storage", "jetstream", "--nats", &url]);
    command.args(["--nats-monitor", &nats.monitors()[0]]);
    command.args(["--nats-replicas", "1", "--shards", "1"]).args(flags);
    Server::spawn(command).map_err(|error| error.to_string())
}

async fn is_let_in(nats: &NatsServers, credentials: &str, flags: &[&str]) {
    let server = start(nats, credentials, flags).unwrap_or_else(|error| panic!("{error}"));
    let client = Client::builder(format!("{}/v1/stream", server.url()));
    let stream = client.retry(RetryPolicy::never()).no_proxy().build().unwrap().stream("a");
    stream.create().content_type("text/plain").ensure().await.unwrap();
    stream.append("x").await.unwrap();
    assert!(stream.read_all("-1").await.unwrap().text().unwrap().ends_with('x'));
    let ended = tokio::task::spawn_blocking(move || server.terminate(STOP)).await.unwrap();
    assert!(ended.unwrap().success());
}

fn is_refused(nats: &NatsServers, credentials: &str, flags: &[&str]) {
    let refused = start(nats, credentials, flags).expect_err("it is refused");
    assert!(refused.contains("cannot connect to NATS at nats://127.0.0.1"), "{refused}");
    assert!(!refused.contains("hush"), "the message contains the password: {refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn passwords_and_nkeys_over_tls_with_client_certificates() {
    let dir = tempfile::tempdir().unwrap();
    let file = |name: &str, text: &str| write(dir.path(), name, text);
    let authority = Authority::new();
    let ca = file("ca.pem", &authority.pem);
    let [cert, key] = authority.server().write(dir.path(), "nats");
    let [client_cert, client_key] =
        authority.client("spiffe://test/node").write(dir.path(), "node");
    let user = KeyPair::new_user();
    let seed = file("user.nk", &format!("{}\n", user.seed().unwrap()));
    let public = user.public_key();
    let Some(nats) = nats(&format!(
        "tls {{ cert_file: {cert:?}, key_file: {key:?}, ca_file: {ca:?}, verify: true }}
         authorization {{ users: [ {{ user: keeper, password: \"hush: @/\" }}, {{ nkey: {public} }} ] }}"
    )) else {
        return;
    };
    let tls = ["--nats-ca", &ca, "--nats-cert", &client_cert, "--nats-key", &client_key];
    is_let_in(&nats, "keeper:hush%3A%20%40%2F@", &tls).await;
    is_let_in(&nats, "", &[&tls[..], &["--nats-credentials", &seed]].concat()).await;
    is_refused(&nats, "keeper:hush@", &tls);
    is_refused(&nats, "keeper:hush%3A%20%40%2F@", &tls[..2]);
    is_refused(&nats, "keeper:hush%3A%20%40%2F@", &tls[2..]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_with_a_private_ca_moves_to_a_discovered_server_that_has_only_an_address() {
    moves_to_a_discovered_server("127.0.0.1").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_with_a_private_ca_moves_to_a_discovered_server_that_has_only_a_name() {
    moves_to_a_discovered_server("localhost").await;
}

/// `host` is that of the only listed server, and the only one in the certificates.
async fn moves_to_a_discovered_server(host: &str) {
    if !rig::require(Tool::Nats) {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let authority = Authority::new();
    let ca = write(dir.path(), "ca.pem", &authority.pem);
    let [cert, key] = authority.server_at(&[host]).write(dir.path(), "nats");
    let tls = format!("tls {{ cert_file: {cert:?}, key_file: {key:?} }}");
    let mut nats = NatsServers::start_with(3, &tls).unwrap();
    for at in 0..3 {
        nats.kill(at).unwrap();
        nats.configure(at, "no_advertise: true", "no_advertise: false").unwrap();
        nats.restart(at).unwrap();
    }
    nats.wait(0).unwrap();

    let servers = vec![nats.urls()[0].replace("127.0.0.1", host)];
    let options = NatsOptions { servers, ca: Some(ca.into()), ..NatsOptions::default() };
    let client = options.connect("test").await.unwrap();
    eventually("a discovery", async || client.server_info().connect_urls.len() > 1).await;
    let first = client.server_info().port;
    nats.kill(0).unwrap();
    eventually("another server", async || client.server_info().port != first).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_number_of_shards_or_replicas_that_the_cluster_ignores_causes_a_warning() {
    let Some(nats) = nats("") else { return };
    let first = start(&nats, "", &[]).unwrap();
    eventually("the start is logged", async || first.log().contains("started")).await;
    assert!(!first.log().contains("the cluster exists already"));
    drop(first);
    let flags = ["--storage=jetstream", "--nats", &nats.urls()[0], "--nats-skip-sync-check"];
    let second = Server::start(&flags).unwrap();
    for warning in ["--shards 12 has no effect", "--nats-replicas 3 has no effect"] {
        eventually(warning, async || second.log().contains(warning)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn tokens() {
    let Some(nats) = nats("authorization { token: hush }") else { return };
    is_let_in(&nats, "hush@", &[]).await;
    is_refused(&nats, "hush2@", &[]);
}

#[tokio::test(flavor = "multi_thread")]
async fn credentials_of_an_operator() {
    let dir = tempfile::tempdir().unwrap();
    let [operator, system] = [KeyPair::new_operator(), KeyPair::new_account()];
    let [account, user] = [KeyPair::new_account(), KeyPair::new_user()];
    let all = json!({ "mem_storage": -1, "disk_storage": -1, "streams": -1, "consumer": -1,
        "subs": -1, "conn": -1, "data": -1, "payload": -1, "imports": -1, "exports": -1, "leaf": -1 });
    let operator_token = token(&operator, &operator, json!({ "type": "operator" }));
    let account_token = token(&operator, &account, json!({ "type": "account", "limits": all }));
    let user_token =
        token(&account, &user, json!({ "type": "user", "subs": -1, "data": -1, "payload": -1 }));
    let system_token = token(
        &operator,
        &system,
        json!({ "type": "account", "limits": { "subs": -1, "conn": -1, "data": -1, "payload": -1 } }),
    );
    let account = account.public_key();
    let system = system.public_key();
    let Some(nats) = nats(&format!(
        "operator: {operator_token}
         system_account: {system}
         resolver: MEMORY
         resolver_preload: {{ {account}: {account_token}, {system}: {system_token} }}"
    )) else {
        return;
    };
    let credentials = |user: &KeyPair| {
        let seed = user.seed().unwrap();
        let text = format!(
            "-----BEGIN NATS USER JWT-----\n{user_token}\n------END NATS USER JWT------\n\n\
             -----BEGIN USER NKEY SEED-----\n{seed}\n------END USER NKEY SEED------\n"
        );
        write(dir.path(), "user.creds", &text)
    };
    is_let_in(&nats, "", &["--nats-credentials", &credentials(&user)]).await;
    is_refused(&nats, "", &["--nats-credentials", &credentials(&KeyPair::new_user())]);
}

/// Credentials expire. New ones are then in the same file, and take effect without a restart.
#[tokio::test(flavor = "multi_thread")]
async fn credentials_are_read_again_for_each_connection() {
    let dir = tempfile::tempdir().unwrap();
    let [old, new] = [KeyPair::new_user(), KeyPair::new_user()];
    let file = |user: &KeyPair| write(dir.path(), "user.nk", &user.seed().unwrap());
    let seed = file(&old);
    let users = [&old, &new].map(|user| format!("{{ nkey: {} }}", user.public_key())).join(", ");
    let Some(mut nats) = nats(&format!("authorization {{ users: [ {users} ] }}")) else { return };
    let server = start(&nats, "", &["--nats-credentials", &seed]).unwrap();
    file(&new);
    nats.kill(0).unwrap();
    nats.restart(0).unwrap();
    nats.wait(0).unwrap();
    let client = Client::builder(format!("{}/v1/stream", server.url())).no_proxy().build().unwrap();
    client.stream("a").create().content_type("text/plain").await.unwrap();
    let connections = nats.monitor(0, "/connz?auth=1").unwrap();
    let users = connections["connections"].as_array().unwrap().iter();
    let users: Vec<&str> = users.filter_map(|found| found["authorized_user"].as_str()).collect();
    assert!(!users.is_empty() && users.iter().all(|user| *user == new.public_key()), "{users:?}");
}

/// Creates a NATS token in which `issuer` certifies `subject`.
fn token(issuer: &KeyPair, subject: &KeyPair, mut says: Value) -> String {
    says["version"] = json!(2);
    let header = json!({ "typ": "JWT", "alg": "ed25519-nkey" });
    let issuer_key = issuer.public_key();
    let subject = subject.public_key();
    let claims = json!({ "jti": "test", "iat": 0, "iss": issuer_key, "name": "test", "sub": subject, "nats": says });
    let encoded = |part: &[u8]| BASE64_URL_SAFE_NO_PAD.encode(part);
    let [header, claims] = [header, claims].map(|part| encoded(part.to_string().as_bytes()));
    let signed = format!("{header}.{claims}");
    let signature = issuer.sign(signed.as_bytes()).unwrap();
    format!("{signed}.{}", encoded(&signature))
}

fn write(dir: &Path, name: &str, text: &str) -> String {
    let path = dir.join(name);
    std::fs::write(&path, text).unwrap();
    path.display().to_string()
}
