//! Restores into an existing directory, and servers that start after an interrupted restore.

use std::fs;

use streamkeeper_testkit::DEADLINE;

use super::*;
use crate::archive::place::{fails, program};

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

fn assert_refused(store: &S3Server, dir: &Path) {
    for flags in [&[][..], &["--archive", "s3://bucket/empty"]] {
        let mut command = program(store);
        command.args(["--listen", "127.0.0.1:0", "--data-dir", text(dir)]).args(flags);
        let said = Server::spawn(command).expect_err("the server has started").to_string();
        assert!(said.contains("is unfinished"), "{said}");
    }
    assert!(
        !program(store)
            .args(["log", "check", text(dir), "--repair"])
            .output()
            .unwrap()
            .status
            .success()
    );
    assert!(!dir.join("FORMAT").exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_volume_is_filled_and_one_with_data_is_refused() {
    let store = S3Server::start();
    let home = tempfile::tempdir().unwrap();
    let [data, monday] = ["data", "monday"].map(|name| home.path().join(name));
    let original = serve(&data);
    let paths = write_all_kinds(original.address()).await;
    for source in [URL, text(&monday)] {
        succeeds(&store, &["backup", text(&data), source]);
        let volume = tempfile::tempdir().unwrap();
        let volume = volume.path();
        let restore = ["restore", source, text(volume)];
        fs::create_dir(volume.join("lost+found")).unwrap();
        succeeds(&store, &["restore", URL, text(volume), "--dry-run"]);
        fs::write(volume.join("notes"), "mine").unwrap();
        assert!(fails(&store, &restore).contains("has data"));
        fs::remove_file(volume.join("notes")).unwrap();
        assert_eq!(fs::read_dir(volume).unwrap().count(), 1, "nothing was written");

        succeeds(&store, &restore);
        // A kill just before the end leaves this folder behind.
        fs::create_dir(volume.join("restoring")).unwrap();
        assert!(fails(&store, &restore).contains("has data"));
        assert_same(serve(volume).address(), original.address(), &paths).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_server_starts_until_an_interrupted_restore_is_repeated() {
    let store = S3Server::start();
    let home = tempfile::tempdir().unwrap();
    let [data, new, volume] = ["data", "new", "volume"].map(|name| home.path().join(name));
    let original = serve(&data);
    let paths = write_all_kinds(original.address()).await;
    succeeds(&store, &["backup", text(&data), URL]);
    fs::create_dir(&volume).unwrap();
    let step = "some/prefix/steps/0000000000000000";
    let object = store.object(step).unwrap();
    for dir in [&new, &volume] {
        let restore = ["restore", URL, text(dir)];
        store.replace(step, Some(object.slice(1..)));
        fails(&store, &restore);
        assert_refused(&store, dir);
        store.replace(step, Some(object.clone()));
        succeeds(&store, &restore);

        // As after a kill while the files were moving into place.
        fs::create_dir(dir.join("restoring")).unwrap();
        for name in ["FORMAT", "journal"] {
            fs::rename(dir.join(name), dir.join("restoring").join(name)).unwrap();
        }
        assert_refused(&store, dir);
        succeeds(&store, &restore);
        assert_same(serve(dir).address(), original.address(), &paths).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_source_without_its_data_does_not_lead_to_an_empty_server() {
    let store = S3Server::start();
    let home = tempfile::tempdir().unwrap();
    let [data, monday, copy] = ["data", "monday", "copy"].map(|name| home.path().join(name));
    let original = serve(&data);
    write_all_kinds(original.address()).await;
    // Stop the server cleanly. After a kill, the manifest may list no journal segment that is still
    // needed, so the removal of the journal would go unnoticed.
    assert!(original.terminate(DEADLINE).unwrap().success());
    succeeds(&store, &["backup", text(&data), text(&monday)]);
    succeeds(&store, &["restore", text(&data), text(&copy)]);
    for folder in [data.join("journal"), monday.join("journal"), monday.join("filed")] {
        fs::remove_dir_all(&folder).unwrap();
        fs::create_dir(&folder).unwrap();
    }
    for source in [text(&data), text(&monday), URL] {
        let volume = tempfile::tempdir().unwrap();
        fails(&store, &["restore", source, text(volume.path())]);
        assert_refused(&store, volume.path());
    }
}
