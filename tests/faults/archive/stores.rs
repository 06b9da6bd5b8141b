//! One scenario against stores that we did not write: moto for S3, and Azurite for Azure.
//!
//! Both listen on loopback, and each client has their endpoint and dummy credentials. Without
//! credentials, a client would ask a metadata address.
//!
//! To test another S3 store in place of moto, start it on 127.0.0.1 and set `STREAMKEEPER_S3_PORT`.
//! It needs the empty bucket `bucket`, and the access key `dummy` with the secret `dummy-secret`.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Command, Stdio};

use streamkeeper_testkit::rig::{self, Tool, python};
use streamkeeper_testkit::{Client, Request, binary};
use tokio::process::Child;

use crate::archive::place::{Place, append, bytes_in, read_all, send, until};
use crate::crash::server::CheckedServer;

/// The key of the account in Azurite: "dummy" in base64.
const AZURE_KEY: &str = "ZHVtbXk=";

/// A store, and the variables that lead a client to it.
struct Store<'a> {
    url: &'a str,
    environment: &'a [(&'a str, &'a str)],
}

impl Store<'_> {
    fn program(&self) -> Command {
        let mut command = Command::new(binary::path().expect("the server is built"));
        command.env_clear().envs(self.environment.iter().copied());
        command
    }

    /// Runs a command. Returns whether it has succeeded, and its messages.
    fn run(&self, arguments: &[&str]) -> (bool, String) {
        let output = self.program().args(arguments).output().unwrap();
        (
            output.status.success(),
            String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
        )
    }

    fn start(&self, place: &Place, name: &str, flags: &[&str]) -> Result<CheckedServer, String> {
        let mut command = self.program();
        command.args([
            "--archive",
            self.url,
            "--archive-interval",
            "200ms",
            "--archive-replay",
            "1MiB",
        ]);
        place.start_command(name, command.args(["--journal-segment-size", "18MiB"]).args(flags))
    }
}

/// Archives, kills, restores, fences, offloads, deletes, verifies and backs up.
async fn scenario(store: &Store<'_>, place: &Place) {
    // A compacted file of this size is sent in parts.
    let first = store.start(place, "first", &[]).expect("a server");
    let large: Vec<u8> = (0..19u8).flat_map(|part| vec![b'a' + part; 1 << 20]).collect();
    for part in large.chunks(1 << 20) {
        assert_eq!(append(&first, "large", part).await.status, 204);
    }
    append(&first, "small", "one;").await;
    place.caught_up("first").await;
    first.kill().expect("no complaints");

    let refused = store.start(place, "second", &[]).expect_err("the archive has a log");
    assert!(refused.contains("--archive-restore"), "{refused}");
    let second = store.start(place, "second", &["--archive-restore"]).expect("a restored server");
    append(&second, "small", "two;").await;
    place.caught_up("second").await;

    let flags = ["--archive-restore", "--local-bytes", "1MiB", "--archive-history", "8s"];
    let third = store.start(place, "third", &flags).expect("a server that fences the second one");
    until("the fence", async || append(&second, "lost", "x").await.status != 204).await;
    drop(second);
    let metric = async |name| place.metric("third", &format!("streamkeeper_archive_{name}")).await;
    until("a stub", async || metric("offloaded_bytes").await > 16e6).await;
    until("a deletion", async || metric("deleted_objects_total").await > 0.0).await;
    assert!(bytes_in(&place.path("third/filed")) < 2 << 20);
    assert!(read_all(&mut Client::new(third.address), "large").await == large);
    assert_eq!(send(&third, Request::stream("GET", "small")).await.body, b"one;two;");
    assert!(third.terminate().expect("no complaints").success());
    let refused = store.start(place, "first", &[]).expect_err("it was taken over");
    assert!(refused.contains("another server"), "{refused}");

    let restored = place.text("restored");
    let backups = format!("{}-backups", store.url);
    for (command, expected) in [
        (&["restore", "--verify", store.url][..], "Z to 2"),
        (&["restore", store.url, &restored], "2 streams, 21 messages: clean"),
        (&["backup", &place.text("first"), &backups], "0 B were there already"),
        (&["backup", &place.text("first"), &backups], "0 B sent"),
    ] {
        let (is_done, said) = store.run(command);
        assert!(is_done && said.contains(expected), "{command:?}: {said}");
    }
}

/// Starts a store on a free port. Returns it with the address that it prints.
async fn listening(command: &mut tokio::process::Command, place: &Place) -> (Child, String) {
    let path = place.path("store.log");
    let log = File::create(&path).unwrap();
    command.stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log);
    let mut child = command.kill_on_drop(true).spawn().expect("a store");
    let mut port = None;
    until("the store", async || {
        let said = fs::read_to_string(&path).unwrap();
        assert!(child.try_wait().unwrap().is_none(), "{said}");
        let rests =
            said.split("http://127.0.0.1:").skip(1).filter_map(|rest| rest.split_once('\n'));
        port = rests.filter_map(|(port, _)| port.parse::<u16>().ok()).find(|port| *port != 0);
        port.is_some()
    })
    .await;
    (child, format!("127.0.0.1:{}", port.unwrap()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_archive_works_on_moto() {
    if let Some(port) = rig::setting::<u16>("STREAMKEEPER_S3_PORT") {
        return scenario_on_s3(&format!("127.0.0.1:{port}"), &Place::new()).await;
    }
    if !rig::require(Tool::Moto) {
        return;
    }
    let python = python::install_moto().expect("moto");
    let place = Place::new();
    let mut moto = tokio::process::Command::new(&python);
    moto.env("AWS_EC2_METADATA_DISABLED", "true");
    moto.args(["-m", "moto.server", "--host", "127.0.0.1", "--port", "0"]);
    let (_moto, address) = listening(&mut moto, &place).await;
    let create = "import sys, http.client; c = http.client.HTTPConnection(sys.argv[1]); \
                  c.request('PUT', '/bucket'); assert c.getresponse().status == 200";
    assert!(Command::new(&python).args(["-c", create, &address]).status().unwrap().success());
    scenario_on_s3(&address, &place).await;
}

async fn scenario_on_s3(address: &str, place: &Place) {
    let endpoint = format!("http://{address}");
    let environment = [
        ("AWS_ENDPOINT_URL", endpoint.as_str()),
        ("AWS_ACCESS_KEY_ID", "dummy"),
        ("AWS_SECRET_ACCESS_KEY", "dummy-secret"),
    ];
    scenario(&Store { url: "s3://bucket/streams", environment: &environment }, place).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_archive_works_on_azurite() {
    if !rig::require(Tool::Npm("tests/faults/archive/azurite")) {
        return;
    }
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("faults/archive/azurite");
    let place = Place::new();
    let mut azurite = tokio::process::Command::new("node");
    azurite.arg(dir.join("node_modules/azurite/dist/src/blob/main.js")).current_dir(place.path(""));
    azurite.args([
        "--blobHost",
        "127.0.0.1",
        "--blobPort",
        "0",
        "--silent",
        "--inMemoryPersistence",
    ]);
    azurite.args(["--disableTelemetry", "--skipApiVersionCheck"]);
    azurite.env("AZURITE_ACCOUNTS", format!("account:{AZURE_KEY}"));
    let (_azurite, address) = listening(&mut azurite, &place).await;
    let endpoint = format!("http://{address}/account");
    let mut create = Command::new("node");
    create.arg(dir.join("create-container.mjs")).args([
        &endpoint,
        "account",
        AZURE_KEY,
        "container",
    ]);
    assert!(create.status().unwrap().success());
    let environment = [
        ("AZURE_STORAGE_ENDPOINT", endpoint.as_str()),
        ("AZURE_STORAGE_ACCOUNT_NAME", "account"),
        ("AZURE_STORAGE_ACCOUNT_KEY", AZURE_KEY),
    ];
    scenario(&Store { url: "az://container/streams", environment: &environment }, &place).await;
}
