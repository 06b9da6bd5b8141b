//! The demo `llm_chat` stops in order.

use std::env;
use std::path::PathBuf;
use std::process::Command;

use serde_json::Value;
use streamkeeper_testkit::program::{Program, STOP_SIGNALS};
use streamkeeper_testkit::{Connection, Request, binary};

#[tokio::test]
async fn a_running_request_succeeds_after_each_stop_signal() {
    let built = env::var_os("STREAMKEEPER_LLM_CHAT").map(PathBuf::from);
    let path = built.unwrap_or_else(|| binary::program("llm_chat").unwrap());
    for signal in STOP_SIGNALS {
        // Without variables, the demo calls no provider.
        let mut demo = Program::spawn(Command::new(&path).arg("127.0.0.1:0").env_clear());
        let address = demo.printed_address().await;
        let created = Connection::open(address).await.send(&Request::new("POST", "/chats")).await;
        let created: Value = serde_json::from_slice(&created.body).unwrap();
        let chat = created["chat"].as_str().unwrap().trim_start_matches("chats/");
        let say = Request::new("POST", format!("/chats/{chat}/say"));
        demo.stop_during(signal, address, &say, "Hello").await.expect(200);
    }
}
