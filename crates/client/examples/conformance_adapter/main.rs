//! An adapter for the protocol's client conformance suite. It reads one JSON command per line from
//! standard input, and writes one JSON result per line to standard output.
//!
//! `.ci/client-conformance` runs the suite with it.

mod adapter;
mod command;
mod failure;
mod operations;
mod producers;
mod reading;
mod validation;

use std::io::Write;

use tokio::io::{AsyncBufReadExt, BufReader};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut adapter = adapter::Adapter::default();
    let mut lines = BufReader::new(tokio::io::stdin()).lines();
    while let Some(line) = lines.next_line().await? {
        if line.trim().is_empty() {
            continue;
        }
        let command: command::Command = serde_json::from_str(&line)?;
        let shutdown = command.kind == "shutdown";
        let result = adapter.run(command).await;
        let mut out = std::io::stdout().lock();
        writeln!(out, "{result}")?;
        out.flush()?;
        if shutdown {
            break;
        }
    }
    Ok(())
}
