//! Streams and the observer behind the application's own cookie login.
//!
//! ```sh
//! cargo run -p streamkeeper-examples --example own_login
//! ```

use std::error::Error;
use std::time::Duration;

use axum::extract::Request;
use axum::http::{StatusCode, header::COOKIE};
use axum::middleware::{Next, from_fn};
use axum::response::Response;
use axum::{Extension, Router};
use streamkeeper::Streamkeeper;
use streamkeeper_http::{Denied, HttpConfig, Problem, StreamService};
use tokio::net::TcpListener;

#[derive(Clone)]
struct User(&'static str);

/// Your login. This one knows two sessions.
async fn login(mut request: Request, next: Next) -> Result<Response, Problem> {
    let cookies = request.headers().get(COOKIE).and_then(|value| value.to_str().ok());
    let mut cookies = cookies.unwrap_or_default().split("; ");
    let user = match cookies.find_map(|cookie| cookie.strip_prefix("session=")) {
        Some("a1") => User("alice"),
        Some("b2") => User("bob"),
        _ => return Err(Problem::custom(StatusCode::UNAUTHORIZED, "no_session", "log in first")),
    };
    request.extensions_mut().insert(user);
    Ok(next.run(request).await)
}

/// Allows each user only the paths below `/streams/NAME/`.
async fn own_paths(
    Extension(user): Extension<User>,
    request: Request,
    next: Next,
) -> Result<Response, Problem> {
    if request.uri().path().starts_with(&format!("/streams/{}/", user.0)) {
        Ok(next.run(request).await)
    } else {
        Err(Denied::Forbidden.into())
    }
}

fn guarded_streams(keeper: Streamkeeper) -> Router {
    let streams = StreamService::confined(keeper, HttpConfig::default());
    Router::new().nest_service("/streams", streams).route_layer(from_fn(own_paths))
}

/// `/my/notes` is the stream `alice/notes` for Alice, and `bob/notes` for Bob.
fn personal_streams(keeper: Streamkeeper) -> Router {
    let streams = StreamService::per_user(keeper, HttpConfig::default(), |request| {
        Some(format!("{}/", request.extensions.get::<User>()?.0))
    });
    Router::new().nest_service("/my", streams)
}

fn observer(keeper: Streamkeeper) -> Router {
    let routes = streamkeeper_observer::ObserverRoutes::new(keeper, |request| {
        request.extensions.get::<User>().is_some_and(|user| user.0 == "alice")
    });
    routes.at("/observer")
}

fn app(keeper: Streamkeeper) -> Router {
    guarded_streams(keeper.clone())
        .merge(personal_streams(keeper.clone()))
        .merge(observer(keeper))
        .layer(from_fn(login))
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let keeper = Streamkeeper::builder().memory().start().await?;
    let listener = TcpListener::bind("127.0.0.1:4000").await?;
    let deadline = Duration::from_secs(5);
    let stop = streamkeeper::shutdown_signal();
    streamkeeper_http::serve_until(listener, app(keeper.clone()), &keeper, stop, deadline).await?;
    keeper.shutdown(deadline).await;
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use futures::StreamExt;
    use streamkeeper::CreateRequest;
    use streamkeeper_client::{Client, Live, StreamOffset};
    use streamkeeper_http::CacheVisibility;
    use streamkeeper_testkit::browser::Tab;
    use streamkeeper_testkit::proxy::Proxy;
    use streamkeeper_testkit::rig::{self, Tool};
    use streamkeeper_testkit::{Connection, Request, Response, program, spawn, within};

    use super::*;

    const ALICE: &str = "session=a1";
    const BOB: &str = "session=b2";

    /// Serves the application, and the same streams without a login at `/open`.
    async fn start() -> SocketAddr {
        let keeper = Streamkeeper::builder().memory().start().await.unwrap();
        for user in ["alice", "bob"] {
            let notes = CreateRequest::text().body(format!("of {user}"));
            keeper.create(format!("{user}/notes"), notes).await.unwrap();
        }
        let public = HttpConfig::default().cache(CacheVisibility::Public);
        let open = StreamService::open(keeper.clone(), public);
        let app = app(keeper).nest_service("/open", open).route("/", axum::routing::get("a page"));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        spawn(axum::serve(listener, app).into_future());
        address
    }

    async fn send(address: SocketAddr, cookie: &str, request: Request) -> Response {
        Connection::open(address).await.send(&request.header("cookie", cookie)).await
    }

    #[tokio::test]
    async fn a_caching_nginx_gives_no_user_the_stream_of_another() {
        if !rig::require(Tool::Program("nginx")) {
            return;
        }
        let app = start().await;
        let address = rig::address();
        let http = format!(
            "proxy_cache_path cache keys_zone=pages:1m;\n\
             server {{ listen {address}; location / {{ proxy_pass http://{app};\n\
             proxy_cache pages; add_header Cache-Status $upstream_cache_status; }} }}"
        );
        let nginx = Proxy::nginx(&http, address).await;
        let read = async |cookie, path: &str| {
            let request = Request::new("GET", format!("{path}?offset=-1&live=long-poll"));
            send(nginx.address, cookie, request).await
        };
        // The cache works.
        read("", "/open/bob/notes").await.expect(200);
        assert_eq!(read("", "/open/bob/notes").await.header("cache-status"), Some("HIT"));

        assert_eq!(read(ALICE, "/my/notes").await.text(), "of alice");
        assert_eq!(read(BOB, "/my/notes").await.text(), "of bob");
        read("", "/my/notes").await.expect(401);
        assert_eq!(read(ALICE, "/streams/alice/notes").await.text(), "of alice");
        read(BOB, "/streams/alice/notes").await.expect(403);
        read("", "/streams/alice/notes").await.expect(401);
    }

    #[tokio::test]
    async fn a_refusal_of_the_login_ends_a_follower() {
        let app = start().await;
        for (cookie, status) in [("", "401"), (BOB, "403")] {
            let client = Client::builder(format!("http://{app}/streams")).header("cookie", cookie);
            let notes = client.build().unwrap().stream("alice/notes");
            let mut batches = notes.follow(StreamOffset::beginning(), Live::Auto);
            let error = within("a refusal", batches.next()).await.unwrap().unwrap_err();
            assert!(error.to_string().contains(status), "{error}");
        }
    }

    #[tokio::test]
    async fn no_fork_and_no_other_site_passes_the_login() {
        let app = start().await;
        let fork = |path, source| Request::new("PUT", path).header("stream-forked-from", source);
        let refused = send(app, BOB, fork("/streams/bob/copy", "/streams/alice/notes")).await;
        refused.expect_problem(403, "confined_to_path");
        send(app, BOB, fork("/my/copy", "/streams/alice/notes")).await.expect(404);
        send(app, BOB, fork("/my/copy", "/my/notes")).await.expect(201);

        let form = Request::new("POST", "/my/notes").header("content-type", "text/plain").body("x");
        let refused = send(app, BOB, form.header("origin", "https://other.example")).await;
        refused.expect_problem(403, "origin_not_allowed");
    }

    #[tokio::test]
    async fn only_the_operator_sees_the_observer_and_cannot_change_anything() {
        let app = start().await;
        for page in ["", "tree", "streams", "streams/bob/notes", "events", "storage", "log"] {
            let request = || Request::new("GET", format!("/observer/{page}"));
            let shown = send(app, ALICE, request()).await.expect(200);
            assert!(!shown.text().contains("name=\"token\""), "{page} has a form");
            send(app, BOB, request()).await.expect(403);
            send(app, "", request()).await.expect(401);
        }
        send(app, BOB, Request::new("GET", "/observer/subscriptions")).await.expect(403);
        let delete = Request::new("POST", "/observer/act").body("act=delete&name=bob/notes");
        send(app, ALICE, delete).await.expect(403);
        send(app, BOB, Request::new("GET", "/my/notes")).await.expect(200);
    }

    #[tokio::test]
    async fn a_running_request_succeeds_after_each_stop_signal() {
        program::main_of_child(main);
        let request = Request::new("PUT", "/my/order").header("cookie", ALICE);
        program::check_server(4000, request, "paid", 201).await;
    }

    #[tokio::test]
    async fn an_event_source_logs_in_with_its_cookie() {
        let Some(mut tab) = Tab::open(&format!("http://{}", start().await)) else { return };
        tab.evaluate(&format!("document.cookie = '{ALICE}'")).await;
        for path in ["/streams/alice/notes", "/my/notes"] {
            tab.evaluate(&format!("url = '{path}?offset=-1&live=sse'")).await;
            let first =
                "new Promise((done) => new EventSource(url).addEventListener('data', done))";
            assert_eq!(tab.evaluate(&format!("{first}.then((it) => it.data)")).await, "of alice");
        }
    }
}
