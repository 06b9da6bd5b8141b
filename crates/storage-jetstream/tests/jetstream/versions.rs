//! Versions of nats-server that cannot be used.

use streamkeeper_storage_jetstream::{
    ConnectError, JetStreamOptions, JetStreamStorage, NatsLink, NatsOptions, SyncCheck,
};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

/// A server that says which version it has, and answers pings.
async fn server(version: &'static str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let url = format!("nats://{}", listener.local_addr().expect("an address"));
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            let (input, mut output) = socket.into_split();
            let info = format!(
                "INFO {{\"server_id\":\"a\",\"server_name\":\"a\",\"version\":\"{version}\",\"proto\":1,\"headers\":true,\
                 \"host\":\"127.0.0.1\",\"port\":4222,\"max_payload\":1048576}}\r\n"
            );
            output.write_all(info.as_bytes()).await.expect("it is connected");
            tokio::spawn(async move {
                let mut lines = BufReader::new(input).lines();
                while let Ok(Some(line)) = lines.next_line().await {
                    if line.trim() == "PING" && output.write_all(b"PONG\r\n").await.is_err() {
                        return;
                    }
                }
            });
        }
    });
    url
}

#[tokio::test]
async fn a_version_that_loses_data_is_refused_even_with_the_waiver() {
    for version in ["2.11.9", "2.12.1", "2.12.15", "2.14.7", "2.15.0"] {
        let nats = NatsOptions { servers: vec![server(version).await], ..NatsOptions::default() };
        assert!(NatsLink::connect(&nats, "tool").await.is_ok(), "tools accept {version}");
        let options =
            JetStreamOptions { nats, sync_check: SyncCheck::Waived, ..Default::default() };
        let Err(error) = JetStreamStorage::connect(options).await else {
            panic!("{version} is accepted")
        };
        let is_named = matches!(&error, ConnectError::Version { version: it, .. } if it == version);
        assert!(is_named && error.to_string().contains("2.15.4"), "{error}");
    }
}
