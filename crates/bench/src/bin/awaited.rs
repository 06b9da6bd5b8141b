//! Rust's row "one awaited message" in `sdk/bench/features`: stores each message before the next.
//!
//! The peer is `XADD` on a bare socket, which no client of Redis can beat.

use std::error::Error;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;

use serde_json::{Value, json};
use streamkeeper_client::Client;

const USAGE: &str = "usage: streamkeeper-awaited (ours URL | redis ADDRESS) NAME COUNT";

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match arguments.as_slice() {
        [store, url, name, count] if store == "ours" => append(url, name, count.parse()?),
        [store, address, name, count] if store == "redis" => xadd(address, name, count.parse()?),
        _ => Err(USAGE.into()),
    }
}

/// The same as in `sdk/bench/features/message.js`.
fn message(n: u64) -> Value {
    let level = if n % 100 == 7 { "error" } else { "info" };
    let text = "compiled a module, with the usual amount of text in its line, and no warning";
    json!({ "n": n, "level": level, "text": text })
}

#[tokio::main(flavor = "current_thread")]
async fn append(url: &str, name: &str, count: u64) -> Result<(), Box<dyn Error>> {
    let stream = Client::new(url)?.stream(name);
    stream.create().content_type("application/json").await?;
    let writer = stream.temporary_writer().start()?;
    for n in 0..count {
        writer.append(message(n).to_string()).await?;
        writer.flush().await?;
    }
    Ok(())
}

fn xadd(address: &str, name: &str, count: u64) -> Result<(), Box<dyn Error>> {
    let mut socket = TcpStream::connect(address)?;
    socket.set_nodelay(true)?;
    let mut replies = BufReader::new(socket.try_clone()?).lines();
    for n in 0..count {
        let text = message(n).to_string();
        let words = ["XADD", name, "*", "m", &text];
        let strings = words.map(|word| format!("${}\r\n{word}\r\n", word.len()));
        socket.write_all(format!("*{}\r\n{}", words.len(), strings.concat()).as_bytes())?;
        // A success is the length of the new id, and then the id.
        let reply = replies.next().ok_or("Redis has closed the connection")??;
        if !reply.starts_with('$') {
            return Err(format!("XADD has failed: {reply:?}").into());
        }
        replies.next().ok_or("Redis has closed the connection")??;
    }
    Ok(())
}
