//! The settings of a stream's handle apply to its calls.

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use http::header::{AUTHORIZATION, FROM};
use streamkeeper_client::{CreateError, Value};

use crate::kit::Bench;

const JSON: &str = "application/json";
const BYTES: &str = "application/octet-stream";

#[tokio::test]
async fn a_stream_is_created_with_the_content_type_of_its_handle() {
    let bench = Bench::start().await;
    let stream = bench.client.stream("/my-app/events").with_content_type(JSON);
    assert_eq!(stream.create().await.unwrap().content_type, JSON);
    for item in [1, 2] {
        stream.append_json(&item).unwrap().await.unwrap();
    }
    assert_eq!(stream.read_json::<u32>("-1").await.unwrap().items, [1, 2]);
    assert!(!stream.create().await.unwrap().created);

    let other = bench.client.stream("other").with_content_type(JSON);
    let created = other.create().content_type("text/plain").await.unwrap();
    assert_eq!(created.content_type, "text/plain");
    let fork = bench.client.stream("fork").with_content_type(JSON);
    assert_eq!(fork.create().fork_from(&other).await.unwrap().content_type, "text/plain");
}

#[tokio::test]
async fn a_content_type_that_a_handle_has_only_learned_is_not_used_for_the_next_stream() {
    let bench = Bench::start().await;
    let stream = bench.stream("a", JSON).await;
    stream.append("1").await.unwrap();
    stream.delete().await.unwrap();
    assert_eq!(stream.create().await.unwrap().content_type, BYTES);
}

#[tokio::test]
async fn a_dot_segment_leads_to_no_other_stream() {
    let bench = Bench::start().await;
    let other = bench.stream("a/c", JSON).await;
    for path in ["a/b/../c", "a/./c", "./a/c", "a/c/d/.."] {
        let stream = bench.client.stream(path).with_content_type(JSON);
        let errors = [
            stream.append("1").await.unwrap_err().to_string(),
            stream.read_all("-1").await.unwrap_err().to_string(),
            stream.delete().await.unwrap_err().to_string(),
        ];
        assert!(errors.iter().all(|error| error.contains("no segment")), "{errors:?}");
    }
    assert_eq!(other.read_json::<u32>("-1").await.unwrap().items, [0; 0]);
    assert!(bench.client.stream("a/.../..c.").create().await.unwrap().created);
}

#[tokio::test]
async fn a_typed_handle_confirms_only_a_stream_of_its_type() {
    let bench = Bench::start().await;
    let bytes = bench.stream("bytes", BYTES).await.with_content_type(JSON);
    assert_matches!(bytes.create().await, Err(CreateError::Conflict { .. }));
    let text = bench.stream("text", "text/plain").await.with_content_type(JSON);
    assert_matches!(text.create().await, Err(CreateError::Conflict { .. }));

    // A limit that these streams do not have.
    let json = bench.stream("json", JSON).await.with_content_type(JSON);
    for (stream, is_accepted) in [(bytes, false), (json, true), (text, false)] {
        let ensured = stream.create().max_bytes(100).ensure().await;
        assert_eq!(ensured.is_ok(), is_accepted, "{stream:?}");
    }
}

#[tokio::test]
async fn a_fork_is_requested_with_the_headers_and_parameters_of_its_source() {
    let bench = Bench::start().await;
    let asked = Arc::new(AtomicUsize::new(0));
    let count = asked.clone();
    let token = Value::computed(move || {
        count.fetch_add(1, Ordering::Relaxed);
        async { Ok("Bearer secret".to_owned()) }
    });
    let source = bench.stream("source", JSON).await.with_header(AUTHORIZATION, token);
    source.clone().with_parameter("tenant", "acme").fork("fork").await.unwrap();
    assert_eq!(asked.load(Ordering::Relaxed), 1);
    assert!(bench.proxy.lines("PUT")[0].contains("/fork?tenant=acme"));
}

#[tokio::test]
async fn a_fork_has_all_messages_whatever_the_read_parameters_of_its_source() {
    let bench = Bench::start().await;
    let source = bench.stream("source", JSON).await;
    let messages = r#"[{"n":1},{"n":2}]"#;
    source.append(messages).await.unwrap();
    for (name, value) in [("where", "n=1"), ("fold", "key"), ("page-size", "1"), ("timeout", "1")] {
        source.clone().with_parameter(name, value).fork(name).await.unwrap();
        let forked = bench.client.stream(name).read_all("-1").await.unwrap();
        assert_eq!(forked.text().unwrap(), messages, "{name}");
    }
}

#[tokio::test]
async fn ensure_refuses_another_content_type_only_if_its_caller_names_one() {
    let bench = Bench::start().await;
    let handle = || bench.client.stream("events");
    handle().with_content_type(JSON).create().await.unwrap();
    let untyped = handle();
    let found = untyped.create().ensure().await.unwrap();
    assert_eq!((found.created, found.content_type.as_str()), (false, JSON));
    untyped.append("1").await.unwrap();

    let text = bench.stream("text", "text/plain").await;
    for create in [
        handle().create().content_type(BYTES),
        handle().with_content_type(BYTES).create(),
        text.fork("events"),
    ] {
        assert_matches!(create.ensure().await, Err(CreateError::Conflict { .. }));
    }
}

#[tokio::test]
async fn the_values_of_headers_may_be_utf_8() {
    let bench = Bench::start().await;
    let stream = bench.stream("names", "text/plain").await.with_header(FROM, "Zoë");
    for _ in 0..2 {
        stream.append("once").producer("Zoë", 0, 0).await.unwrap();
    }
    assert_eq!(stream.read_all("-1").await.unwrap().text().unwrap(), "once");
}
