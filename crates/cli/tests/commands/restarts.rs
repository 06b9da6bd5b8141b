//! A restart of the server changes no offset that a command prints.

use crate::kit::Server;

/// Returns the offsets in the output of a command, in their order.
fn printed(server: &Server, command: &str) -> Vec<String> {
    let arguments: Vec<&str> = command.split(' ').chain(["--format", "{offset}"]).collect();
    server.does(&arguments).lines().map(str::to_owned).collect()
}

#[test]
fn each_message_keeps_the_offset_that_it_had_as_the_last_one() {
    for (content_type, message) in [("application/json", r#"{"a":1}"#), ("text/plain", "line")] {
        let dir = tempfile::tempdir().expect("a directory");
        let mut offsets = Vec::new();
        for run in 0..4 {
            let server = Server::start(&["--data-dir", dir.path().to_str().expect("UTF-8")]);
            if run == 0 {
                server.does(&["create", "s/log", "--content-type", content_type]);
            }
            for _ in 0..3 {
                server.takes(&["append", "s/log"], format!("{message}\n").as_bytes());
                let head = server.does(&["head", "s/log", "--output", "json"]);
                let head: serde_json::Value = head.parse().expect("JSON");
                offsets.push(head["nextOffset"].as_str().expect("an offset").to_owned());
            }
            let all = offsets.len();
            for (command, count) in [
                ("read s/log", all),
                ("read s/log --from now-5", 5),
                ("tail s/log -n 5", 5),
                ("tail s/log -n 99 --from now-5", 5),
                ("tail --prefix s/ -n 5", 5),
                ("tail --prefix s/ --from -1", all),
                ("read s/log --where a=1", all),
                ("tail --prefix s/ -n 5 --where a=1", 5),
            ] {
                if message != "line" || !command.contains("--where") {
                    let newest = &offsets[all.saturating_sub(count)..];
                    assert_eq!(printed(&server, command), newest, "{command} in run {run}");
                }
            }
        }
    }
}
