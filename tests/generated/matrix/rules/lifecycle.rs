//! Rules about the end of a stream or of the server, while requests are open.

use streamkeeper_testkit::eventually;
use streamkeeper_testkit::rig::Signal;

use super::{can_last, is_live};
use crate::matrix::cell::{LATE, Open, open_all};
use crate::matrix::client::Call;
use crate::matrix::requests::Mode;
use crate::matrix::server::RuleServer;

pub(in crate::matrix) async fn closure(seed: u64) -> RuleServer {
    let server = RuleServer::start(seed, &[]).await;
    let cells = server.cells_of(is_live).await;
    for (cell, open) in cells.iter().zip(open_all(&cells).await) {
        server
            .arrange(cell.json("POST", cell.stream(), LATE).header("stream-closed", "true"))
            .await;
        let mut answer = open.answer().await;
        let is_complete = match cell.row.mode {
            Mode::Short | Mode::LiveAppend | Mode::LiveBatch => {
                cell.refused("closed", &answer, 409, "stream_closed");
                continue;
            }
            Mode::LongPoll => answer.header("stream-closed") == "true",
            Mode::Events => answer.ends_properly().await && answer.text.contains("streamClosed"),
            Mode::Group => answer.shows(r#""status":"closed""#).await,
            Mode::Raw => answer.ends_properly().await,
        };
        cell.require("closed", is_complete, &answer);
        cell.check("the last message", answer.text.matches("belated").count(), 1);
    }
    drop(cells);
    server
}

pub(in crate::matrix) async fn deletion(seed: u64) -> RuleServer {
    let server = RuleServer::start(seed, &[]).await;
    let cells = server.cells_of(is_live).await;
    for (cell, open) in cells.iter().zip(open_all(&cells).await) {
        server.arrange(cell.json("DELETE", cell.stream(), "")).await;
        let mut answer = open.answer().await;
        let is_reported = match cell.row.mode {
            Mode::Short | Mode::LongPoll | Mode::LiveAppend | Mode::LiveBatch => {
                cell.refused("deleted", &answer, 404, "stream_not_found");
                continue;
            }
            Mode::Events => answer.ends_properly().await && !answer.text.contains("streamClosed"),
            Mode::Group => answer.shows(r#""status":"deleted""#).await,
            Mode::Raw => !answer.ends_properly().await,
        };
        cell.require("deleted", is_reported, &answer);
    }
    drop(cells);
    server
}

pub(in crate::matrix) async fn drain(seed: u64) -> RuleServer {
    let server = RuleServer::start(seed, &["--drain-delay", "10m"]).await;
    let cells = server.cells().await;
    server.signal(Signal::TERM);
    // A draining server ends each connection after one request, also the shared one.
    let is_draining = async || cells[0].send(&Call::new("GET", "/readyz")).await.status == 503;
    eventually("the server drains", is_draining).await;
    for cell in cells {
        cell.succeeds("draining", &cell.call()).await;
    }
    server
}

pub(in crate::matrix) async fn shutdown(seed: u64) -> RuleServer {
    let server = RuleServer::start(seed, &["--shutdown-timeout", "50s"]).await;
    let cells = server.cells_of(can_last).await;
    let mut opened: Vec<_> = cells.iter().zip(open_all(&cells).await).collect();
    // The end of the live requests shows that the shutdown has begun.
    opened.sort_by_key(|(cell, _)| !is_live(&cell.row));
    let exit = server.terminate();
    for (cell, mut open) in opened {
        if let (Open::Waiting(upload), Mode::Short) = (&mut open, cell.row.mode) {
            upload.write(&cell.fill(cell.row.body));
            upload.finish();
        }
        let mut answer = open.answer().await;
        let seen = (answer.status, answer.ends_properly().await);
        match cell.row.mode {
            Mode::Short => cell.check("accepted", seen, (cell.row.status, true)),
            Mode::LongPoll => cell.check("long-poll", seen, (204, true)),
            Mode::Events | Mode::Group => cell.check("events", seen, (200, true)),
            Mode::Raw => cell.check("raw read", seen, (200, false)),
            Mode::LiveAppend | Mode::LiveBatch => {
                cell.refused("live append", &answer, 503, "shutting_down")
            }
        }
    }
    assert!(exit.await.success());
    drop(cells);
    server
}
