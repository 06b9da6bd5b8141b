//! The probes of the Helm chart and the health check of the image, run as their engines run them.

use std::net::{SocketAddr, TcpListener};

use axum::http::StatusCode;
use axum::routing::get;
use axum::{Json, Router};
use serde_json::json;
use streamkeeper_testkit::rig::{self, Tool};
use streamkeeper_testkit::{Request, Server, Stream, binary, spawn};
use tokio::process::Command;

use super::helm::template;

/// Runs the command of a probe against a server with this admin listener.
async fn passes(probe: &str, admin: SocketAddr) -> bool {
    let manifests = template(&format!("adminListen={admin}")).unwrap();
    let (_, below) = manifests.split_once(&format!("{probe}Probe:")).expect("the chart has it");
    let (_, command) = below.split_once("command: [").unwrap();
    let (command, _) = command.split_once("]\n").unwrap();
    let arguments = command.split(", ").skip(1).map(|argument| argument.trim_matches('"'));
    let output = Command::new(binary::path().unwrap()).args(arguments).output().await.unwrap();
    output.status.success()
}

/// Runs the image's health check against a server with this admin listener.
async fn is_healthy(admin: SocketAddr) -> bool {
    let (_, command) = include_str!("../../../deploy/Dockerfile").split_once(" CMD ").unwrap();
    let command = command.lines().next().unwrap().replace("127.0.0.1:4438", &admin.to_string());
    let command: Vec<String> = serde_json::from_str(&command).unwrap();
    let output = Command::new(binary::path().unwrap()).args(&command[1..]).output().await.unwrap();
    output.status.success()
}

/// Starts a stand-in for a server that is not ready for these reasons.
async fn unavailable(codes: &[&str]) -> SocketAddr {
    let reasons: Vec<_> = codes.iter().map(|code| json!({"code": code, "detail": ""})).collect();
    let report = json!({"status": "unavailable", "reasons": reasons, "warnings": []});
    let readyz = get(async move || (StatusCode::SERVICE_UNAVAILABLE, Json(report)));
    let routes = Router::new().route("/readyz", readyz);
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    spawn(async move { axum::serve(listener, routes).await.unwrap() });
    address
}

#[tokio::test]
async fn a_full_server_remains_in_its_service_and_is_not_restarted() {
    if !rig::require(Tool::Program("helm")) {
        return;
    }
    let admin = SocketAddr::from(([127, 0, 0, 1], rig::port()));
    let flags = ["--storage=memory", "--memory-limit=1MiB", &format!("--admin-listen={admin}")];
    let server = Server::start(&flags).unwrap();
    let stream = Stream::create(server.address(), "text/plain").await;
    for size in [64 << 10, 1 << 10, 16, 1] {
        while stream.send(&stream.post(vec![b'x'; size])).await.status == 204 {}
    }
    let health = stream.send(&Request::new("GET", "/readyz")).await;
    assert!(health.text().contains("storage_full"), "{health:?}");

    assert!(passes("startup", admin).await);
    assert!(passes("readiness", admin).await);
    assert!(passes("liveness", admin).await);
    assert!(is_healthy(admin).await);
    drop(server);
    assert!(!is_healthy(admin).await);
}

#[tokio::test]
async fn only_a_failed_storage_restarts_the_server() {
    if !rig::require(Tool::Program("helm")) {
        return;
    }
    for (reasons, is_ready, is_live) in [
        (&["storage_failed"][..], true, false),
        (&["storage_full", "storage_shortage", "overloaded"], true, true),
        (&["storage_full", "draining"], false, true),
        (&["storage_fenced"], false, true),
        (&["storage_gone"], false, true),
        (&["archive_behind"], false, true),
    ] {
        let admin = unavailable(reasons).await;
        assert_eq!(passes("readiness", admin).await, is_ready, "{reasons:?}");
        assert_eq!(passes("liveness", admin).await, is_live, "{reasons:?}");
        assert_eq!(is_healthy(admin).await, is_ready && is_live, "{reasons:?}");
    }
}

/// While a server restores its archive, it listens but does not respond. Kubernetes runs the
/// liveness probe only after the startup probe has passed, so silence then means that it is frozen.
#[tokio::test]
async fn a_silent_server_is_restarted_only_after_its_start() {
    if !rig::require(Tool::Program("helm")) {
        return;
    }
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let admin = silent.local_addr().unwrap();
    let mut unstarted = Command::new(binary::path().unwrap());
    let unstarted = unstarted.args(["probe", "live", &format!("http://{admin}")]).output();
    let (startup, readiness, liveness, unstarted) = tokio::join!(
        passes("startup", admin),
        passes("readiness", admin),
        passes("liveness", admin),
        unstarted
    );
    assert_eq!((startup, readiness, liveness), (false, false, false));
    assert!(unstarted.unwrap().status.success(), "other manifests may have no such startup probe");
    assert!(
        template("").unwrap().contains("periodSeconds: 2\n            failureThreshold: 43200")
    );
}
