//! Readers: each program reads from where the last one was interrupted, until the stream is closed.

use rand::RngExt;
use rand::rngs::SmallRng;
use tokio::io::AsyncReadExt;
use tokio::process::Command;

use super::pipe::Pipe;
use super::programs::{Pipes, Role};
use super::script::Kind;

/// Reads the whole stream, with as many programs as it takes.
pub(super) async fn read(pipe: &Pipe<'_>, rng: &mut SmallRng) {
    while pipe.tail().await.is_none() {}
    let mut end = 0;
    loop {
        // The epoch of the tail is valid for all earlier positions.
        let tail = pipe.tail().await.expect("the stream").offset;
        let (from, mut command) = resume(pipe, &tail[..16], end, rng);
        let (program, Pipes { mut output, mut errors, input }) =
            pipe.server.programs.start(Role::Reader, &mut command);
        drop(input);
        end = from;
        let mut data = vec![0; 16 << 10];
        loop {
            let length = output.read(&mut data).await.expect("a pipe");
            if length == 0 {
                break;
            }
            pipe.check_data(end, &data[..length]);
            end += length;
        }
        let mut complaints = String::new();
        errors.read_to_string(&mut complaints).await.expect("text");
        let status = program.status().await;
        // A range that begins at the end of a closed stream is refused.
        if status.success() || complaints.ends_with("416") {
            let whole = pipe.script.bytes.len();
            assert!(pipe.may_be_closed.get(), "{}: {end} bytes look whole", pipe.name);
            assert_eq!(end, whole, "{}: the end came too early: {complaints}", pipe.name);
            return;
        }
        let is_lost = ["000", "200", "206"].iter().any(|code| complaints.ends_with(code));
        assert!(is_lost || status.code().is_none(), "{}: {status}: {complaints}", pipe.name);
    }
}

/// Chooses a way to continue after so many bytes. Returns where it begins.
fn resume(pipe: &Pipe<'_>, epoch: &str, end: usize, rng: &mut SmallRng) -> (usize, Command) {
    let url = pipe.url();
    let mut curl = Command::new("curl");
    curl.args(["--silent", "--fail", "--no-buffer", "--noproxy", "*"]);
    curl.args(["--write-out", "%{stderr}%{http_code}"]);
    match rng.random_range(0..10) {
        0..2 => {
            let mut command = super::streamkeeper("read", &url);
            command.arg("--follow");
            (0, command)
        }
        2..6 if pipe.script.kind != Kind::Json => {
            curl.args(["--range", &format!("{end}-"), &format!("{url}?offset=-1&live=raw")]);
            (end, curl)
        }
        // Only whole messages have an offset.
        6..9 if matches!(pipe.script.kind, Kind::Events | Kind::Json) => {
            let from = pipe.script.message_end(end);
            curl.arg(format!("{url}?offset={epoch}_{from:016}&live=raw"));
            (from, curl)
        }
        _ => {
            curl.arg(format!("{url}?offset=-1&live=raw"));
            (0, curl)
        }
    }
}
