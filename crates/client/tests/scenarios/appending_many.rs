//! Many appends in one request.

use std::assert_matches;

use streamkeeper_client::{AppendError, RequestError};

use crate::kit::{Bench, Fault};

#[tokio::test]
async fn each_append_has_its_own_result() {
    let bench = Bench::start().await;
    let a = bench.stream("ü 100%?", "application/octet-stream").await;
    let appends = [
        a.append(&b"\xff"[..]).producer("p", 1, 0),
        bench.client.stream("missing").append("x"),
        a.append("x").producer("p", 0, 0),
        a.append("z").close(),
        a.append("x"),
    ];
    let results = bench.client.append_many(appends).await.unwrap();
    let [
        Ok(first),
        Err(AppendError::NotFound { .. }),
        Err(AppendError::StaleEpoch { current: 1, .. }),
        Ok(last),
        Err(AppendError::Closed { .. }),
    ] = &results[..]
    else {
        panic!("{results:?}")
    };
    assert!(first.producer_epoch == Some(1) && !first.duplicate && !first.closed && last.closed);
    assert_eq!(a.read_all("-1").await.unwrap().data, b"\xffz"[..]);

    let other = a.with_header(http::header::AUTHORIZATION, "Bearer other");
    let refused = bench.client.append_many([other.close()]).await;
    assert_matches!(refused, Err(RequestError::Invalid { .. }));
}

/// The other client may have another credential, or another server with a stream of the same name.
#[tokio::test]
async fn a_stream_of_another_client_is_refused() {
    let bench = Bench::start().await;
    let own = bench.stream("a", "text/plain").await;
    let other = streamkeeper_client::Client::new(bench.client.url()).unwrap();
    let refused = bench.client.append_many([own.append("1"), other.stream("a").append("2")]).await;
    assert_matches!(refused, Err(RequestError::Invalid { .. }));
    assert!(own.read_all("-1").await.unwrap().data.is_empty());

    let results = bench.client.clone().append_many([own.append("3")]).await.unwrap();
    assert!(results[0].is_ok(), "a clone is the same client: {results:?}");
}

#[tokio::test]
async fn a_request_is_repeated_only_if_all_appends_allow_it() {
    let bench = Bench::start().await;
    let a = bench.stream("a", "text/plain").await;
    let client = &bench.client;
    bench.proxy.script("POST", &[Fault::DropAnswer]);
    let results = client.append_many([a.append("1").producer("p", 0, 0)]).await.unwrap();
    assert!(results[0].as_ref().unwrap().duplicate);
    bench.proxy.script("POST", &[Fault::DropAnswer]);
    let lost = client.append_many([a.append("2").producer("p", 0, 1), a.append("3")]).await;
    assert!(lost.unwrap_err().outcome_unknown());
    bench.proxy.script("POST", &[Fault::Answer(200, "")]);
    let foreign = client.append_many([a.append("4")]).await;
    assert_matches!(foreign, Err(RequestError::Network { .. }));
    assert_eq!(a.read_all("-1").await.unwrap().text().unwrap(), "123");
}
