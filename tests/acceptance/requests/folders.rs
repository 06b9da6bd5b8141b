//! Requests for the streams below a folder, which need no knowledge of the base path.

use serde_json::{Value, json};
use streamkeeper_testkit::shared::{LONG_TIMEOUTS, Shared, start};
use streamkeeper_testkit::stream::{MOUNT, fresh_name};
use streamkeeper_testkit::subscription::body;
use streamkeeper_testkit::{Request, Stream};

/// Creates closed streams in a new folder and beside it. Each contains its relative name. Returns
/// the stream that has the name of the folder.
async fn folder(server: &Shared) -> Stream {
    let path = format!("{MOUNT}/{}%20x", fresh_name());
    for name in ["", "/", "/a", "/b/c", "/b/d", "-labs/a", "0"] {
        let stream = Stream::at(server.address(), format!("{path}{name}"), "text/plain");
        let put = stream.put().header("Stream-Closed", "true").body(format!("in{name}"));
        stream.send(&put).await.expect(201);
    }
    Stream::at(server.address(), format!("{path}/"), "text/plain")
}

fn page(prefix: &str, names: &[&str]) -> Value {
    let streams: Vec<_> = names.iter().map(|name| json!({ "name": name })).collect();
    json!({ "prefix": prefix, "streams": streams })
}

#[tokio::test]
async fn a_list_has_the_relative_names_below_its_folder() {
    let server = Shared::with(LONG_TIMEOUTS);
    let folder = folder(&server).await;
    let list = async |query: &str| body(&folder.read(&format!("list=true&{query}")).await);
    let all = page("", &["a", "b/c", "b/d"]);
    assert_eq!(list("").await, all);
    assert_eq!(list("prefix=b").await, page("b", &["b/c", "b/d"]));
    assert_eq!(list("prefix=z").await, page("z", &[]));
    assert_eq!(list("limit=2").await["next"], "b/c");
    assert_eq!(list("limit=2&after=b/c").await, page("", &["b/d"]));

    // A gateway has dropped the last slash.
    let bare = Request::new("GET", format!("{}?list=true", folder.path.trim_end_matches('/')));
    assert_eq!(body(&folder.send(&bare).await), all);
    for query in ["", "list=false", "list=mine", "prefix=b"] {
        assert_eq!(folder.read(query).await.text(), "in/", "{query}");
    }
}

#[tokio::test]
async fn only_the_list_of_a_folder_repeats_its_prefix() {
    let server = Shared::with(LONG_TIMEOUTS);
    let base = Stream::at(server.address(), format!("{MOUNT}/"), "text/plain");
    let prefix = format!("{}/", fresh_name());
    assert_eq!(body(&base.read(&format!("prefix={prefix}")).await), json!({ "streams": [] }));
    assert_eq!(body(&base.read(&format!("list=true&prefix={prefix}")).await), page(&prefix, &[]));
}

#[tokio::test]
async fn a_read_of_many_streams_uses_relative_names() {
    let server = Shared::with(LONG_TIMEOUTS);
    let folder = folder(&server).await;
    let query = "list=true&live=sse&offset=-1&stream=a&stream=b/d";
    let events = folder.read(query).await.expect(200).text();
    for (part, is_sent) in [(r#""stream":"b/d""#, true), ("in/a", true), ("in/b/c", false)] {
        assert_eq!(events.contains(part), is_sent, "{part} in {events}");
    }
    for (name, status, code) in
        [("../a", 400, "invalid_stream_name"), ("", 404, "stream_name_missing")]
    {
        let query = format!("list=true&live=sse&offset=-1&stream={name}");
        folder.read(&query).await.expect_problem(status, code);
    }
}

#[tokio::test]
async fn an_erasure_below_a_folder_takes_no_parameter_that_a_proxy_could_drop() {
    let server = Shared::with(LONG_TIMEOUTS);
    let folder = folder(&server).await;
    for query in ["prefix=b", "all=true", "list=true", "where=a=1"] {
        let erase = Request::new("PATCH", format!("{}?{query}", folder.path));
        let refused = folder.send(&erase.header("Stream-Erase", "deleted-below")).await;
        refused.expect_problem(400, "unknown_parameter");
    }
    let both = Request::new("PATCH", format!("{MOUNT}/?prefix=a/&all=true"));
    let refused = folder.send(&both.header("Stream-Erase", "deleted")).await;
    refused.expect_problem(400, "prefix_required");
}

#[tokio::test]
async fn a_server_without_listings_follows_only_named_streams_of_a_folder() {
    let server = start(&["--no-listing"]);
    let stream = Stream::at(server.address(), format!("{MOUNT}/f/a"), "text/plain");
    stream.send(&stream.put().header("Stream-Closed", "true")).await.expect(201);
    let folder = Stream::at(server.address(), format!("{MOUNT}/f/"), "text/plain");
    for query in ["list=true", "list=true&live=sse&offset=-1"] {
        let refused = folder.read(query).await.expect_problem(404, "not_found");
        assert!(refused.text().contains("--no-listing"), "{refused:?}");
    }
    folder.read("list=true&live=sse&offset=-1&stream=a").await.expect(200);
}
