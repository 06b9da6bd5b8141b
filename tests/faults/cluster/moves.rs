//! `log import`, `log export` and `backup` with a cluster: a log moves there and back, and a
//! running cluster is copied.
//!
//! `STREAMKEEPER_CLUSTER_BACKUPS` sets the number of backups under load. Default: 2.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::{FutureExt, StreamExt};
use parking_lot::Mutex;
use streamkeeper_protocol::StreamName;
use streamkeeper_storage::{Range, Storage};
use streamkeeper_storage_jetstream::{JetStreamImport, JetStreamSnapshot};
use streamkeeper_storage_log::lines::ExportReader;
use streamkeeper_testkit::stream::MOUNT;
use streamkeeper_testkit::{DEADLINE, Request, Server, Stream, binary, rig, spawn, until};

use crate::cluster::kit::{Cluster, LONG_LEASE, SHARDS};

pub(super) const JSON: &str = "application/json";

/// Runs a command in a directory, where `NATS` stands for the URL and the flags of the cluster.
/// Returns its output, or the message of its failure.
pub(super) fn run(cluster: &Cluster, dir: &Path, words: &str) -> Result<Vec<u8>, String> {
    let options = cluster.options();
    let nats = format!("{} --nats-replicas {}", options.nats.servers.join(","), options.replicas);
    let mut command = Command::new(binary::path().unwrap());
    command.current_dir(dir).args(words.replace("NATS", &nats).split(' '));
    let output = command.output().unwrap();
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    if output.status.success() { Ok(output.stdout) } else { Err(said) }
}

#[track_caller]
pub(super) fn refused(outcome: Result<Vec<u8>, String>, reason: &str) {
    let said = outcome.map(drop).unwrap_err();
    assert!(said.contains(reason), "{said}");
}

pub(super) fn serve(dir: &Path) -> Server {
    Server::start(&["--storage", "log", "--data-dir", dir.to_str().unwrap()]).unwrap()
}

pub(super) fn stream(server: &Server, name: &str) -> Stream {
    Stream::at(server.authority().parse().unwrap(), format!("{MOUNT}/{name}"), JSON)
}

async fn trim(stream: &Stream, number: usize) {
    let patch = Request::new("PATCH", &stream.path);
    let trimmed =
        stream.send(&patch.header("Stream-Earliest-Offset", format!("message:{number}"))).await;
    assert!(trimmed.status < 300, "{}", trimmed.text());
}

/// Unpacks the stored sample of a release, whose export is `data/ordered.jsonl`.
fn unpack(sample: &str, dir: &Path) {
    let file = format!("{}/releases/data/{sample}.tar.gz", env!("CARGO_MANIFEST_DIR"));
    let mut tar = Command::new("tar");
    tar.current_dir(dir).args(["xzf", &file, "--no-same-owner"]);
    assert!(tar.status().unwrap().success());
    fs::rename(dir.join(sample), dir.join("data")).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_export_of_a_cluster_is_that_of_the_log_that_it_imported() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    for sample in ["data-ccd8d3b", "data-format-3"] {
        let dir = tempfile::tempdir().unwrap();
        unpack(sample, dir.path());
        let run = |words: &str| run(&cluster, dir.path(), &words.replace("NAME", sample));
        run("log import data/ordered.jsonl log").unwrap();
        let expected = run("log export log").unwrap();
        run("log import data/ordered.jsonl NATS --cluster-name NAME --shards 3").unwrap();
        run("log export NATS --cluster-name NAME -o three.jsonl").unwrap();
        run("log import three.jsonl NATS --cluster-name NAME_2 --shards 2").unwrap();
        assert!(run("log export NATS --cluster-name NAME_2").unwrap() == expected, "{sample}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_continue_at_their_offsets_after_a_move() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let dir = tempfile::tempdir().unwrap();
    let run = |words: &str| run(&cluster, dir.path(), words);
    let server = serve(&dir.path().join("log"));
    let large = stream(&server, "large");
    let fork = stream(&server, "fork");
    large.send(&large.put()).await.expect(201);
    let mut offsets = Vec::new();
    // The messages fill several lines of the export. The fork keeps some that are trimmed.
    for number in 0..40 {
        let post = large.post(format!("\"{number}{}\"", "x".repeat(100_000)));
        offsets.push(large.send(&post.producer("p", 0, number)).await.expect(200).next_offset());
        if number == 20 {
            trim(&large, 3).await;
            fork.send(&fork.put_fork(&large)).await.expect(201);
            fork.append("\"own\"").await;
        }
    }
    trim(&large, 15).await;
    let answers = async |server: &Server| {
        let numbers = [2, 3, 14, 15, 21, 26, 39].map(|number| format!("message:{number}"));
        let mut answers = Vec::new();
        for offset in numbers.into_iter().chain([10, 20, 33].map(|at| offsets[at].to_string())) {
            for name in ["large", "fork"] {
                let read = stream(server, name).read(&format!("offset={offset}")).await;
                // Storages may end their pages at different messages.
                let first = (read.status == 200).then(|| read.text().chars().take(8).collect());
                answers.push((name, offset.clone(), read.status, first.unwrap_or(String::new())));
            }
        }
        let keys = stream(server, "__ds/jwks.json").read("").await.expect(200).text();
        (answers, keys, stream(server, "large").tail().await, stream(server, "fork").tail().await)
    };
    let expected = answers(&server).await;
    assert!(server.terminate(DEADLINE).unwrap().success());

    run("log export log -o all.jsonl").unwrap();
    let import = format!("log import all.jsonl NATS --shards {SHARDS} --webhook-keys");
    refused(run(&format!("{import} all.jsonl")), "has no webhook keys");
    let import = format!("{import} log/keys/webhook-keys.json");
    run(&import).unwrap();
    refused(run(&import), "it has streams already");
    let [first, second] = ["n1", "n2"].map(|name| cluster.node(name));
    first.until_shards(&[("n1", SHARDS / 2), ("n2", SHARDS / 2)]).await;
    refused(run(&import), "is running");
    assert_eq!(answers(&second.server).await, expected);
    let large = stream(&first.server, "large");
    large.send(&large.post("0").producer("p", 0, 39)).await.expect(204);

    run("backup NATS back").unwrap();
    assert_eq!(answers(&serve(&dir.path().join("back"))).await, expected);
    large.send(&large.post("0").producer("p", 0, 40)).await.expect(200);
    let export = "log export NATS --prefix fork* -o fork.jsonl --webhook-keys keys.json";
    refused(run(export), "inherits from `large`");
    run(&format!("{export} --with-sources")).unwrap();
    let again = run("log export NATS -o again.jsonl --force --webhook-keys keys.json").unwrap_err();
    assert!(again.contains("must not exist yet"), "{again}");
    run("log import fork.jsonl NATS --cluster-name other --shards 1 --webhook-keys keys.json")
        .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn no_node_serves_an_interrupted_import_and_it_can_be_repeated() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let dir = tempfile::tempdir().unwrap();
    let run = |words: &str| run(&cluster, dir.path(), words);
    unpack("data-format-3", dir.path());
    let file = fs::read(dir.path().join("data/ordered.jsonl")).unwrap();
    fs::write(dir.path().join("cut.jsonl"), &file[..file.len() - 9]).unwrap();
    refused(run("log import cut.jsonl NATS"), "file was cut");
    refused(run("log export NATS"), "has no cluster streamkeeper");

    let mut import = JetStreamImport::connect(cluster.options()).await.unwrap();
    import.begin().await.unwrap();
    let state = ExportReader::new(&file[..]).unwrap().next_stream().unwrap().unwrap().state.clone();
    import.storage.import(StreamName::new("left-over").unwrap(), state, None).await.unwrap();
    let error = cluster.try_node("n1").unwrap_err().to_string();
    assert!(error.contains("an import into the cluster is incomplete"), "{error}");
    refused(run("log export NATS"), "is incomplete");
    let doctor = super::operators::cluster_command(&cluster, &["doctor"]);
    let said = String::from_utf8(doctor.stdout).unwrap();
    assert!(!doctor.status.success() && said.contains("import into the cluster is incomplete"));

    run("log import data/ordered.jsonl NATS").unwrap();
    assert!(import.finish().await.is_err(), "the later import has replaced it");
    run("log import data/ordered.jsonl log").unwrap();
    assert!(run("log export NATS").unwrap() == run("log export log").unwrap());
    cluster.node("n1").until_shards(&[("n1", SHARDS)]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_purge_nothing_that_a_snapshot_needs() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let node = cluster.node("n1");
    let deleted = stream(&node.server, "deleted");
    deleted.send(&deleted.put().body("[1,2]")).await.expect(201);
    let snapshot = JetStreamSnapshot::take(cluster.options()).await.unwrap();
    let client = async_nats::connect(cluster.nats.urls()).await.unwrap();
    let mut questions = client.subscribe("streamkeeper-snapshots").await.unwrap();
    client.flush().await.unwrap();
    deleted.append("3").await;
    deleted.delete().await.expect(204);
    // The node has asked whether it may purge, and has asked again.
    for _ in 0..2 {
        streamkeeper_testkit::within("a question", questions.next()).await.unwrap();
    }
    let state = snapshot.load(&StreamName::new("deleted").unwrap()).await.unwrap().unwrap();
    let range = Range { name: None, id: state.id, from: 0, until: state.tail, max_bytes: 99 };
    assert_eq!(snapshot.read(range).await.unwrap()[0].batch.payload(), "1,2,");

    drop((snapshot, questions));
    let messages = || cluster.nats.monitor(0, "/jsz?streams=true").unwrap()["messages"].as_u64();
    let before = messages();
    until(DEADLINE, "the purge", async || (messages() < before).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_listener_in_nats_is_not_waited_for_again_but_a_snapshot_is() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let node = cluster.node("n1");
    let client = async_nats::connect(cluster.nats.urls()).await.unwrap();
    let mut questions = client.subscribe("streamkeeper-snapshots").await.unwrap();
    client.flush().await.unwrap();
    let erased = Stream::create(node.address(), JSON).await;
    for _ in 0..6 {
        erased.append(r#""secret""#).await;
    }
    let erase = Request::new("PATCH", &erased.path).header("Stream-Erase", "-1..now");
    erased.send(&erase).await.expect(200);
    let asked = std::iter::from_fn(|| questions.next().now_or_never()?).count();
    assert!(asked < 6, "{asked} questions");

    let _snapshot = JetStreamSnapshot::take(cluster.options()).await.unwrap();
    erased.delete().await.expect(204);
    for _ in 0..2 {
        streamkeeper_testkit::within("a question", questions.next()).await.unwrap();
    }
}

/// Writes numbers to a stream and trims it. Forks it now and then, and deletes older forks. Records
/// the last acknowledged number of each stream that is not about to be deleted.
async fn write(
    source: Stream,
    written: Arc<Mutex<BTreeMap<String, usize>>>,
    stop: Arc<AtomicBool>,
) {
    source.send(&source.put()).await.expect(201);
    let fork = |number| Stream::at(source.address, format!("{}-{number}", source.path), JSON);
    for number in (0..).take_while(|_| !stop.load(Ordering::Relaxed)) {
        source.append(number.to_string()).await;
        written.lock().insert(source.path.clone(), number);
        if number % 4 == 3 {
            let new = fork(number);
            new.send(&new.put_fork(&source)).await.expect(201);
            written.lock().insert(new.path, number);
            trim(&source, number - 1).await;
        }
        if number % 4 == 3 && number > 12 {
            written.lock().remove(&fork(number - 12).path);
            fork(number - 12).delete().await.expect(204);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn backups_under_load_have_all_acknowledged_messages() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let [first, second] = ["n1", "n2"].map(|name| cluster.node(name));
    first.until_shards(&[("n1", SHARDS / 2), ("n2", SHARDS / 2)]).await;
    let written = Arc::<Mutex<BTreeMap<_, _>>>::default();
    let stop = Arc::<AtomicBool>::default();
    let writers = ["a", "b", "c"]
        .map(|name| spawn(write(stream(&second.server, name), written.clone(), stop.clone())));
    until(DEADLINE, "forks", async || (written.lock().len() > 9).then_some(())).await;
    let backups = rig::setting("STREAMKEEPER_CLUSTER_BACKUPS").unwrap_or(2);
    for _ in 0..backups {
        let dir = tempfile::tempdir().unwrap();
        let before = written.lock().clone();
        tokio::task::block_in_place(|| run(&cluster, dir.path(), "backup NATS copy")).unwrap();
        let after = written.lock().clone();
        let copy = serve(&dir.path().join("copy"));
        let all = stream(&copy, "").send(&Request::new("GET", MOUNT)).await.expect(200);
        let all: serde_json::Value = serde_json::from_slice(&all.body).unwrap();
        let mut last = BTreeMap::new();
        for name in all["streams"].as_array().unwrap().iter().map(|it| it["name"].as_str().unwrap())
        {
            let restored = stream(&copy, name);
            let numbers: Vec<usize> = serde_json::from_str(&restored.text().await).unwrap();
            assert!(numbers.windows(2).all(|two| two[0] + 1 == two[1]), "{name}: {numbers:?}");
            let point = name.split_once('-').map(|(_, number)| number.parse().unwrap());
            assert!(point.is_none() || numbers.last() == point.as_ref(), "{name}: {numbers:?}");
            last.insert(restored.path, numbers.last().copied());
        }
        for (path, number) in before.iter().filter(|(path, _)| after.contains_key(*path)) {
            assert!(last.get(path).copied().flatten() >= Some(*number), "{path}: {last:?}");
        }
    }
    stop.store(true, Ordering::Relaxed);
    for writer in writers {
        writer.await.unwrap();
    }
}
