//! Real clients of server-sent events, for a server in the test's own process.

use std::env;
use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

use crate::program::Program;
use crate::rig::{self, Tool};
use crate::{DEADLINE, within};

const FOLDER: &str = "tests/integrations/browser";

/// Returns a Node.js command for the scripts that control Chromium. If either program is missing,
/// skips the test and returns `None`.
pub fn node_with_chromium() -> Option<Command> {
    let Some(chromium) = chromium() else {
        rig::skip("Chromium is not installed, and STREAMKEEPER_CHROMIUM names none");
        return None;
    };
    let mut node = Command::new("node");
    node.current_dir(rig::repository().join(FOLDER)).env("STREAMKEEPER_CHROMIUM", chromium);
    rig::require(Tool::Npm(FOLDER)).then_some(node)
}

fn chromium() -> Option<PathBuf> {
    let named = env::var_os("STREAMKEEPER_CHROMIUM").map(PathBuf::from);
    let path = env::var_os("PATH").unwrap_or_default();
    // The shell has no windows, which saves about half of the processor time.
    let installed = ["chromium-headless-shell", "chromium"]
        .into_iter()
        .flat_map(|name| env::split_paths(&path).map(move |folder| folder.join(name)));
    named.into_iter().chain(installed).find(|path| path.exists())
}

/// Checks the data of the first event of a type that the `EventSource` of Node.js dispatches.
/// Skips the test without Node.js.
pub async fn check_first_event(url: &str, kind: &str, data: &str) {
    const SCRIPT: &str = "
        const [url, kind, expected] = process.argv.slice(1)
        const source = new EventSource(url)
        source.onerror = () => assert.fail('no such event was dispatched')
        source.addEventListener(kind, ({ data }) => {
            assert.equal(data, expected)
            process.exit(0)
        })
        process.exitCode = 1";
    if rig::require(Tool::Npm(FOLDER)) {
        let arguments = ["--experimental-eventsource", "-e", SCRIPT, url, kind, data];
        Program::spawn(Command::new("node").args(arguments)).succeeds().await;
    }
}

/// A page in Chromium. The browser ends on drop.
#[derive(Debug)]
pub struct Tab {
    node: Child,
    results: mpsc::Receiver<String>,
}

impl Tab {
    /// Begins to load a page. Without a browser, skips the test and returns `None`.
    pub fn open(url: &str) -> Option<Self> {
        let mut command = node_with_chromium()?;
        command.args(["tab.mjs", url]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut node = command.spawn().unwrap();
        let mut lines = BufReader::new(node.stdout.take().unwrap()).lines().map_while(Result::ok);
        let (sender, results) = mpsc::channel(1);
        std::thread::spawn(move || lines.try_for_each(|line| sender.blocking_send(line)));
        Some(Self { node, results })
    }

    /// Evaluates one line of JavaScript in the page, and returns its value as text.
    pub async fn evaluate(&mut self, script: &str) -> String {
        writeln!(self.node.stdin.as_ref().unwrap(), "{script}").unwrap();
        let result = within(script, self.results.recv()).await.expect("the script succeeds");
        serde_json::from_str(&result).unwrap()
    }

    /// Waits until the elements of a CSS selector contain exactly these texts.
    pub async fn shows(&mut self, selector: &str, texts: &[&str]) {
        let all = format!("[...document.querySelectorAll({selector:?})]");
        let script = format!("JSON.stringify({all}.map((element) => element.textContent))");
        let deadline = Instant::now() + DEADLINE;
        loop {
            let shown: Vec<String> = serde_json::from_str(&self.evaluate(&script).await).unwrap();
            if shown == texts {
                return;
            }
            assert!(Instant::now() < deadline, "{selector} shows {shown:?}, not {texts:?}");
            sleep(Duration::from_millis(50)).await;
        }
    }
}

impl Drop for Tab {
    fn drop(&mut self) {
        // At this signal, Playwright closes the browser and exits.
        let _ = rig::signal(self.node.id(), rig::Signal::INT);
        let _ = self.node.wait();
    }
}
