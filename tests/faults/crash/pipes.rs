//! Kills the server, writers and readers of live appends and raw reads, in any order.
//!
//! The data of each stream is known in advance ([`script`]), so every byte can be checked as soon
//! as any client sees it. Writers and readers are programs: curl, and our own commands.
//!
//! `STREAMKEEPER_CRASH_KILLS` is the number of kills (default 30).

mod pipe;
mod programs;
mod reader;
mod script;
mod server;
mod writer;

use std::time::Duration;

use futures::future::join_all;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use streamkeeper_testkit::{Client, Request, binary, rig};
use tempfile::TempDir;
use tokio::join;
use tokio::process::Command;
use tokio::time::{Instant, sleep, timeout};

use self::pipe::Pipe;
use self::programs::Role;
use self::script::{Kind, Script};
use self::server::{RestartedServer, TIMEOUT};

/// Number of readers of each stream.
const READERS: usize = 2;

#[tokio::test]
async fn what_was_readable_survives_kills_of_server_writer_and_reader() {
    let kills = rig::setting("STREAMKEEPER_CRASH_KILLS").unwrap_or(30);
    let seed = rig::seed();
    let mut rng = SmallRng::seed_from_u64(seed);
    let mut dir = TempDir::with_prefix("streamkeeper-pipes-").expect("a directory");
    eprintln!("{kills} kills, STREAMKEEPER_SEED={seed}, data in {}", dir.path().display());
    // The data is kept if an assertion fails.
    dir.disable_cleanup(true);

    let began = Instant::now();
    let server = RestartedServer::start(dir.path()).await;
    let lanes = Kind::ALL.map(|kind| use_streams(&server, kind, SmallRng::from_rng(&mut rng)));
    let (lanes, ()) = join!(join_all(lanes), kill(&server, kills, &mut rng));
    server.restart(None).await;
    let pipes: Vec<Pipe<'_>> = lanes.into_iter().flatten().collect();
    for pipe in &pipes {
        let request = Request::stream("GET", &format!("{}?offset=-1&live=raw", pipe.name));
        let answer = Client::new(server.address).send(&request).await.expect("an answer");
        assert_eq!(answer.status, 200, "{}: {}", pipe.name, answer.summary());
        pipe.check_data(0, &answer.body);
        assert_eq!(answer.body.len(), pipe.script.bytes.len(), "{} is not whole", pipe.name);
    }
    eprintln!("{}, {} streams, {:?}", server.figures(), pipes.len(), began.elapsed());
    dir.disable_cleanup(false);
}

/// One of our own commands for a stream. It keeps retrying, because the server may be killed
/// several times before it answers.
fn streamkeeper(command: &str, url: &str) -> Command {
    let mut program = Command::new(binary::path().expect("the binary is built"));
    program.args([command, url, "--retry-for", "1m"]);
    program
}

/// Writes and reads one stream after another until there are no more kills.
async fn use_streams(server: &RestartedServer, kind: Kind, mut rng: SmallRng) -> Vec<Pipe<'_>> {
    let mut pipes = Vec::new();
    while !server.is_over.get() {
        let name = format!("{kind:?}/{}", pipes.len());
        let pipe = Pipe::new(server, name, Script::new(kind, &mut rng));
        let mut readers: Vec<SmallRng> =
            (0..READERS).map(|_| SmallRng::from_rng(&mut rng)).collect();
        let reading = join_all(readers.iter_mut().map(|rng| reader::read(&pipe, rng)));
        join!(writer::write(&pipe, &mut rng), reading);
        pipes.push(pipe);
    }
    pipes
}

/// Kills the server, a writer or a reader, again and again.
async fn kill(server: &RestartedServer, kills: u64, rng: &mut SmallRng) {
    for _ in 0..kills {
        sleep(Duration::from_millis(rng.random_range(0..40))).await;
        let role = match rng.random_range(0..3) {
            0 => {
                // Each server gets some work done.
                timeout(TIMEOUT, server.progress()).await.expect("data is read");
                let cut_short = rng.random_bool(0.2).then(|| rng.random_range(0..30));
                server.restart(cut_short.map(Duration::from_millis)).await;
                continue;
            }
            1 => Role::Writer,
            _ => Role::Reader,
        };
        let killed = async {
            while !server.programs.kill(role, rng) {
                sleep(Duration::from_millis(1)).await;
            }
        };
        timeout(TIMEOUT, killed).await.expect("there is such a program");
    }
    server.is_over.set(true);
}
