//! The server behind nginx with default settings: keep-alive connections, live data, and refused
//! bodies.

use std::fs;
use std::net::{SocketAddr, TcpListener};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use streamkeeper_testkit::binary::{address_of, start};
use streamkeeper_testkit::{Connection, Stream, eventually};
use tokio::time::sleep;

/// A running nginx. Dropping it ends it.
pub(crate) struct Nginx {
    pub(crate) address: SocketAddr,
    master: Child,
    _files: tempfile::TempDir,
}

impl Nginx {
    /// Starts nginx in front of a server; `None`, with a message, if nginx is not installed.
    async fn before(server: SocketAddr) -> Option<Self> {
        Self::with("", server).await
    }

    /// Starts nginx with additional settings.
    pub(crate) async fn with(settings: &str, server: SocketAddr) -> Option<Self> {
        let Ok(version) = Command::new("nginx").arg("-v").output() else {
            eprintln!("SKIPPED: nginx is not installed, so nothing is tried through it");
            return None;
        };
        assert!(version.status.success());
        let files = tempfile::tempdir().unwrap();
        let address = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        let config = files.path().join("nginx.conf");
        fs::write(&config, configuration(address, server, settings)).unwrap();
        let mut nginx = Command::new("nginx");
        nginx.arg("-p").arg(files.path()).arg("-c").arg(&config).args(["-e", "stderr"]);
        let master = nginx.stdin(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
        let nginx = Self { address, master, _files: files };
        eventually("nginx listens", async || tokio::net::TcpStream::connect(address).await.is_ok())
            .await;
        Some(nginx)
    }
}

impl Drop for Nginx {
    fn drop(&mut self) {
        // nginx passes SIGTERM on to its workers. SIGKILL would leave them running.
        let _ = Command::new("kill").arg(self.master.id().to_string()).status();
        let _ = self.master.wait();
    }
}

fn configuration(address: SocketAddr, server: SocketAddr, settings: &str) -> String {
    format!(
        "daemon off;\nworker_processes 1;\npid nginx.pid;\nevents {{}}\nhttp {{\n\
         access_log off;\nclient_body_temp_path body;\nproxy_temp_path proxy;\n\
         fastcgi_temp_path fastcgi;\nuwsgi_temp_path uwsgi;\nscgi_temp_path scgi;\n\
         upstream streams {{ server {server}; keepalive 16; keepalive_timeout 1s; }}\n\
         server {{\nlisten {address};\nclient_max_body_size 64m;\n{settings}\n\
         location / {{ proxy_pass http://streams; proxy_http_version 1.1;\n\
         proxy_set_header Connection \"\"; proxy_set_header Host $http_host; }}\n}}\n}}\n"
    )
}

/// The file is unchanged except for the paths of certificate and key.
#[test]
fn nginx_takes_the_shipped_configuration() {
    if Command::new("nginx").arg("-v").output().is_err() {
        eprintln!("SKIPPED: nginx is not installed, so its configuration is not tried");
        return;
    }
    let files = tempfile::tempdir().unwrap();
    let made = rcgen::generate_simple_self_signed(["streams.example".to_owned()]).unwrap();
    fs::write(files.path().join("cert.pem"), made.cert.pem()).unwrap();
    fs::write(files.path().join("key.pem"), made.signing_key.serialize_pem()).unwrap();
    let shipped = include_str!("../../../deploy/nginx.conf")
        .replace("/etc/ssl/streams.example.pem", "cert.pem")
        .replace("/etc/ssl/private/streams.example.key", "key.pem");
    let config = files.path().join("nginx.conf");
    fs::write(&config, format!("pid nginx.pid;\nevents {{}}\nhttp {{\n{shipped}\n}}\n")).unwrap();
    let mut nginx = Command::new("nginx");
    nginx.arg("-t").arg("-p").arg(files.path()).arg("-c").arg(&config).args(["-e", "stderr"]);
    let tried = nginx.output().unwrap();
    assert!(tried.status.success(), "{}", String::from_utf8_lossy(&tried.stderr));
}

#[tokio::test]
async fn appends_and_live_reads_pass_through_nginx() {
    // Longer than nginx keeps idle connections, as with the defaults of both.
    let server = start(&["--keep-alive", "2s", "--max-body", "1MiB"]);
    let Some(nginx) = Nginx::before(address_of(&server)).await else { return };
    let stream = Stream::create(nginx.address, "text/plain").await;
    let mut reader = stream.sse("-1").await;
    let mut connection = Connection::open(nginx.address).await;
    let mut text = String::new();
    for round in 0..4 {
        for message in 0..25 {
            let message = format!("{round}.{message};");
            connection.send(&stream.post(message.as_str())).await.expect(204);
            text += &message;
            // The event arrives immediately, although nginx buffers responses by default.
            let mut event = reader.next().await.unwrap();
            while event.name != "data" {
                event = reader.next().await.unwrap();
            }
            assert_eq!(event.data, message);
        }
        // About the time at which nginx closes idle connections.
        sleep(Duration::from_millis(700 + 200 * round)).await;
    }
    assert_eq!(stream.text().await, text);
    let tail = stream.read("offset=now").await.next_offset();
    let poll = stream.long_poll(&tail).await;
    stream.append("news").await;
    let polled = streamkeeper_testkit::stream::answer(poll).await.expect(200);
    assert_eq!(polled.text(), "news");
    let refused = stream.send(&stream.post(vec![b'x'; 2 << 20])).await;
    refused.expect_problem(413, "body_too_large");
    stream.append_and_close("end").await;
    let (data, last) = reader.to_end().await;
    assert_eq!(data, ["news", "end"]);
    assert!(last.unwrap().closed);
}
