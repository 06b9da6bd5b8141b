//! Takes the Rust writer and `append --producer` through the trials of `sdk/cases/writers.json`.
//! `sdk/cases/README.md` describes the adapters that the trials start.

use std::error::Error;
use std::process::Command;
use std::time::Duration;
use std::{env, fs, io};

use streamkeeper_client::{Client, CreateError, RequestError};
use streamkeeper_testkit::binary;
use streamkeeper_testkit::rig::{self, Tool};

/// The adapter of the command line.
const SCRIPT: &str = r#"
"$STREAMKEEPER_BIN" create "$STREAM" --content-type "$CONTENT_TYPE" --token-file "$TOKEN_FILE"
[ "$CONTENT_TYPE" = application/json ] && set -- --json
exec "$STREAMKEEPER_BIN" append "$STREAM" --producer job --close --token-file "$TOKEN_FILE" "$@"
"#;

/// The adapter of the Rust writer. It may block, because the writer has a task on another thread.
async fn write(url: &str) -> Result<(), Box<dyn Error>> {
    let (base, name) = url.rsplit_once('/').unwrap();
    let token = async || Ok(fs::read_to_string(env::var("TOKEN_FILE")?)?.trim().to_owned());
    let timeout = Duration::from_secs_f64(env::var("REQUEST_SECONDS")?.parse()?);
    let client = Client::builder(base).bearer_token_from(token).timeout(timeout).build()?;
    let stream = client.stream(name).with_content_type(&env::var("CONTENT_TYPE")?);
    match stream.create().ensure().await {
        Ok(_) | Err(CreateError::Request(RequestError::Forbidden { .. })) => {}
        Err(error) => return Err(error.into()),
    }
    let writer = stream.writer("job").replay().start()?;
    for line in io::stdin().lines() {
        writer.append(line? + "\n").await?;
    }
    Ok(writer.close().await.map(drop)?)
}

fn run_trials(kind: &str, adapter: &[&str]) -> io::Result<()> {
    if !rig::require(Tool::Program("node")) {
        return Ok(());
    }
    let mut trials = Command::new("node");
    trials.arg(rig::repository().join("sdk/js/test/writers/trials.mjs")).arg(kind).args(adapter);
    let status = trials.env("STREAMKEEPER_BIN", binary::path()?).status()?;
    assert!(status.success(), "standard error names the failed trials");
    Ok(())
}

/// The trials start this test again as their adapter, with the variable `STREAM`.
#[test]
fn the_rust_writer_passes_the_trials_of_writers() -> Result<(), Box<dyn Error>> {
    const NAME: &str = "writers::the_rust_writer_passes_the_trials_of_writers";
    if let Ok(url) = env::var("STREAM") {
        return tokio::runtime::Runtime::new()?.block_on(write(&url));
    }
    let program = env::current_exe()?;
    Ok(run_trials("rust", &[program.to_str().unwrap(), "--exact", NAME, "--nocapture"])?)
}

#[test]
fn the_command_passes_the_trials_of_writers() -> io::Result<()> {
    run_trials("command", &["sh", "-c", SCRIPT])
}
