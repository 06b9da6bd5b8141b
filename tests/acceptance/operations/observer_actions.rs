//! The observer inside an application, with and without `allow_actions`.

use std::net::SocketAddr;

use axum::Router;
use streamkeeper::{CreateRequest, Streamkeeper};
use streamkeeper_observer::ObserverRoutes;
use streamkeeper_testkit::{Connection, Request, Response, spawn};
use tokio::net::TcpListener;

async fn send(address: SocketAddr, user: &str, request: Request) -> Response {
    Connection::open(address).await.send(&request.header("x-user", user)).await
}

#[tokio::test]
async fn allow_actions_lets_only_an_operator_delete_a_stream() {
    let keeper = Streamkeeper::builder().memory().start().await.unwrap();
    keeper.create("notes", CreateRequest::text()).await.unwrap();
    let routes =
        || ObserverRoutes::new(keeper.clone(), |request| request.headers["x-user"] == "ada");
    let app =
        Router::new().merge(routes().at("/watch")).merge(routes().allow_actions().at("/manage"));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    spawn(axum::serve(listener, app).into_future());

    let token_at = async |path: &str| {
        let page = send(address, "ada", Request::new("GET", path)).await.expect(200);
        Some(page.text().split_once(r#"name="token" value=""#)?.1.split_once('"')?.0.to_owned())
    };
    assert_eq!(token_at("/watch/streams/notes").await, None);
    let token = token_at("/manage/streams/notes").await.expect("the page has a form");

    let delete = |token: &str| {
        Request::new("POST", "/manage/act").body(format!("act=delete&name=notes&token={token}"))
    };
    send(address, "bob", delete(&token)).await.expect(403);
    send(address, "ada", delete("wrong")).await.expect(403);
    assert!(keeper.exists("notes").await.unwrap());
    send(address, "ada", delete(&token)).await.expect(303);
    assert!(!keeper.exists("notes").await.unwrap());
}
