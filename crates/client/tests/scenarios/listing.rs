//! Lists the streams of a server, and of one that does not support it.

use std::assert_matches;

use futures::TryStreamExt;
use streamkeeper_client::ListError;
use streamkeeper_testkit_http::Setup;

use crate::kit::{Bench, Fault, quick};

#[tokio::test]
async fn all_pages_are_listed_in_order() {
    let bench = Bench::start().await;
    for name in ["a/2", "a/1", "b", "a/ü x", "a"] {
        bench.stream(name, "text/plain").await;
    }
    let list = |prefix: &str| bench.client.list(prefix).page_size(2);
    let page = list("a/").page().await.unwrap();
    assert_eq!(page.next.as_deref(), Some("a/2"));
    // A failed page is requested again.
    bench.proxy.script("GET", &[Fault::Answer(503, "")]);
    let names: Vec<_> =
        list("").streams().map_ok(|stream| stream.name).try_collect().await.unwrap();
    assert_eq!(names, ["a", "a/1", "a/2", "a/ü x", "b"]);
    let rest = list("a").after("a/1").streams().map_ok(|stream| stream.name);
    assert_eq!(rest.try_collect::<Vec<_>>().await.unwrap(), ["a/2", "a/ü x"]);
    let none = list("zzz").page().await.unwrap();
    assert!(none.streams.is_empty() && none.next.is_none());
}

#[tokio::test]
async fn a_server_that_does_not_list_says_so() {
    let mut setup = Setup::default();
    setup.options.listing = false;
    let bench = Bench::with(setup, quick()).await;
    let error = bench.client.list("").page().await.unwrap_err();
    assert_matches!(error, ListError::NotOffered { .. });
}

#[tokio::test]
async fn the_client_of_a_folder_uses_relative_names() {
    let bench = Bench::start().await;
    for name in ["a b/1", "a b/x/2", "a b2/3"] {
        bench.stream(name, "text/plain").await.append("text").await.unwrap();
    }
    let folder = bench.client.folder("a b/");
    let names = folder.list("").page_size(1).streams().map_ok(|stream| stream.name);
    assert_eq!(names.try_collect::<Vec<_>>().await.unwrap(), ["1", "x/2"]);
    let batch = folder.follow_many("-1").prefix("x/").try_next().await.unwrap().unwrap();
    assert_eq!(batch.updates[0].stream, "x/2");
    let report = folder.erase_deleted_by_prefix(None, drop).await.unwrap();
    assert_eq!(report.warning, None);
    assert!(bench.proxy.lines("PATCH")[0].contains("/a%20b/?progress=true"));
}
