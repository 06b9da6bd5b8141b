//! The cost that the HTTP layer adds to every request.

use divan::{AllocProfiler, Bencher, black_box};
use http::{HeaderMap, HeaderValue};
use streamkeeper_http::server::RequestContext;

#[global_allocator]
static ALLOCATIONS: AllocProfiler = AllocProfiler::system();

fn main() {
    divan::main();
}

/// Creates the context of a request and enters it twice, as for the head and the body.
#[divan::bench(args = ["plain", "traced", "named by its client"])]
fn request_context(bencher: Bencher<'_, '_>, kind: &str) {
    let mut headers = HeaderMap::new();
    for name in ["host", "content-type", "accept", "user-agent"] {
        headers.insert(name, HeaderValue::from_static("something"));
    }
    let value = HeaderValue::from_static;
    match kind {
        "traced" => {
            let parent = value("00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01");
            drop(headers.insert("traceparent", parent));
        }
        "named by its client" => drop(headers.insert("x-request-id", value("7f3c-11"))),
        _ => {}
    }
    bencher.bench(|| {
        let context = RequestContext::of(black_box(&headers), 7);
        context.enter(|| black_box(()));
        context.enter(|| black_box(()));
    });
}
