//! Limits that reach open requests, long parameters and producers' epochs.

use std::io::{Read, Write};
use std::net::TcpStream;

use super::Machine;
use crate::operators::ask;

#[test]
fn the_first_quota_reaches_requests_that_are_open() {
    let machine = Machine::new("");
    machine.ask("PUT", "logs/a", "");
    let open = |request: &str| {
        let mut socket = TcpStream::connect(machine.server.as_ref().unwrap().address()).unwrap();
        let head = "Host: localhost\r\nContent-Type: text/plain\r\nConnection: close\r\n\
                    Expect: 100-continue\r\nContent-Length: 4";
        write!(socket, "{request}\r\n{head}\r\n\r\n").unwrap();
        // The server asks for the body once it has admitted the head.
        socket.read_exact(&mut [0; "HTTP/1.1 100 Continue\r\n\r\n".len()]).unwrap();
        socket
    };
    let sockets = [
        open("POST /v1/stream/logs/a HTTP/1.1\r\nStream-Append: live"),
        open("POST /v1/stream/logs/a HTTP/1.1"),
        open("PUT /v1/stream/logs/b HTTP/1.1"),
    ];
    machine.reload("quota = 'bytes=3:logs/'");
    for mut socket in sockets {
        socket.write_all(b"abc\n").unwrap();
        let mut status = [0; 12];
        socket.read_exact(&mut status).unwrap();
        assert_eq!(String::from_utf8_lossy(&status), "HTTP/1.1 507");
    }
}

#[test]
fn a_parameter_for_a_name_has_the_limit_of_a_name() {
    let machine = Machine::new("");
    let admin = machine.admin.as_str();
    for route in [
        "/observer/disk-usage?prefix",
        "/observer/streams?q",
        "/observer/streams?all=1&q",
        "/v1/admin/disk-usage?ds-v=1&prefix",
        "/v1/admin/processes?contains",
    ] {
        let (status, page) = ask(admin, &format!("GET {route}={}", "a/".repeat(512)), "");
        assert!(status == 200 && page.len() < 64 << 10, "{route}: {status}, {} bytes", page.len());
        assert_eq!(ask(admin, &format!("GET {route}={}", "a/".repeat(513)), "").0, 400, "{route}");
    }
    assert_eq!(machine.metric("long_parameters_refused_total"), 5.0);
}

#[test]
fn an_epoch_far_ahead_of_the_clock_is_refused_and_counted() {
    let machine = Machine::new("");
    machine.ask("PUT", "a", "");
    let highest = (1_u64 << 53) - 1;
    // The first request only asks for an epoch.
    for (epoch, seq, refusals) in [(0, highest, 0.0), (highest, 0, 1.0)] {
        let request = format!(
            "POST /v1/stream/a HTTP/1.1\r\nProducer-Id: sk-temporary-0123456789abcdef\r\n\
             Producer-Epoch: {epoch}\r\nProducer-Seq: {seq}\r\nX:"
        );
        assert_eq!(ask(machine.url(), &request, "x").0, 403);
        assert_eq!(machine.metric("future_epochs_refused_total"), refusals);
    }
}
