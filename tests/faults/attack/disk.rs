//! A full disk: appends are refused, and no acknowledged data is lost.

use std::fs;
use std::path::Path;
use std::process::Command;

use streamkeeper_testkit::{Connection, DEADLINE, Request, Server, Stream, eventually, rig};

use crate::attack::victim::{ADDRESS_SPACE, Victim};

/// A small mounted disk, unmounted on drop.
struct SmallDisk {
    dir: tempfile::TempDir,
}

impl SmallDisk {
    /// Mounts the disk; `None`, with a message, if the process may not mount.
    fn mount() -> Option<Self> {
        let dir = tempfile::tempdir().unwrap();
        let mut mount = Command::new("mount");
        mount.args(["-t", "tmpfs", "-o", "size=48m", "streamkeeper-attack"]).arg(dir.path());
        if mount.output().is_ok_and(|mounted| mounted.status.success()) {
            return Some(Self { dir });
        }
        rig::skip("mounting a tmpfs is not permitted");
        None
    }

    fn path(&self) -> &Path {
        self.dir.path()
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("--lazy").arg(self.dir.path()).output();
    }
}

#[tokio::test]
async fn a_full_disk_refuses_and_loses_nothing() {
    if !rig::require_linux("a limit of address space") {
        return;
    }
    let Some(disk) = SmallDisk::mount() else { return };
    let flags = ["--journal-segment-size", "1MiB", "--read-cache", "1MiB"];
    let server = Victim::start(Some(&disk.path().join("data")), 1024, &flags);
    fill(server).await;
}

#[tokio::test]
async fn a_nearly_full_disk_causes_a_warning() {
    let Some(disk) = SmallDisk::mount() else { return };
    let data = disk.path().join("data");
    let flags = ["--journal-segment-size", "1MiB", "--data-dir", data.to_str().unwrap()];
    let server = Server::start(&flags).unwrap();
    let warns = async || {
        let mut connection = Connection::open(server.address()).await;
        let report = connection.send(&Request::new("GET", "/healthz")).await.expect(200);
        report.text().contains("disk_nearly_full")
    };
    assert!(!warns().await);
    let other_file = disk.path().join("other");
    fs::write(&other_file, vec![1; 48 << 20]).expect_err("it does not fit");
    assert!(warns().await);
    fs::remove_file(other_file).unwrap();
    assert!(!warns().await);
}

/// The first append of a stream after a start has a record more than later ones.
#[tokio::test]
async fn appends_that_are_refused_after_a_restart_write_nothing() {
    let Some(disk) = SmallDisk::mount() else { return };
    let data = disk.path().join("data");
    let flags = ["--data-dir", data.to_str().unwrap()];
    let server = Server::start(&flags).unwrap();
    let stream = Stream::create(server.address(), "text/plain").await;
    stream.append("first").await;
    server.terminate(DEADLINE).unwrap();
    let other_file = disk.path().join("other");
    fs::write(&other_file, vec![1; 48 << 20]).expect_err("it does not fit");

    let server = Server::start(&flags).unwrap();
    let stream = Stream::at(server.address(), stream.path, "text/plain");
    let append = stream.post(vec![b'x'; 64 << 10]);
    let sizes = || -> Vec<u64> {
        let files = fs::read_dir(data.join("journal")).unwrap();
        files.map(|file| file.unwrap().metadata().unwrap().len()).collect()
    };
    stream.send(&append).await.expect(507);
    let before = sizes();
    for _ in 0..500 {
        stream.send(&append).await.expect(507);
    }
    assert_eq!(sizes(), before);

    fs::remove_file(other_file).unwrap();
    eventually("appends work again", async || stream.send(&append).await.status == 204).await;
    assert_eq!(stream.bytes().await.len(), 5 + (64 << 10));
}

/// A write beyond `ulimit -f` sends a signal that ends a process by default.
#[tokio::test]
async fn files_that_may_not_grow_refuse_and_lose_nothing() {
    if !rig::require_linux("a limit of address space") {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let flags = ["--journal-segment-size", "1MiB", "--read-cache", "1MiB"];
    let limits = format!("{ADDRESS_SPACE} -n 1024 -f 4096");
    let server = Victim::within(&limits, Some(dir.path()), &flags);
    fill(server).await;
}

/// Appends until some are refused, and reads what was acknowledged.
async fn fill(server: Victim) {
    let mut streams = Vec::new();
    for _ in 0..8 {
        streams.push(Stream::create(server.address(), "application/octet-stream").await);
    }
    let mut connection = Connection::open(server.address()).await;
    let mut lengths = [0; 8];
    let mut refused = 0;
    while refused < 16 {
        for (stream, length) in streams.iter().zip(&mut lengths) {
            match connection.send(&stream.post(vec![b'x'; 64 << 10])).await {
                response if response.status == 204 => *length += 64 << 10,
                response => {
                    assert!([503, 507].contains(&response.status), "{response:?}");
                    refused += 1;
                }
            }
        }
    }
    for (stream, length) in streams.iter().zip(&lengths) {
        assert_eq!(stream.bytes().await.len(), *length, "what was acknowledged is there");
    }
    server.survived().await;
}
