//! Generates the table of response headers from the OpenAPI document, which `tests/acceptance`
//! compares with the server.

use serde_json::Value;

use super::{Row, expect_rows};
use crate::tree::{code, read, report};

const OPENAPI: &str = "crates/server/src/operators/api/openapi-streams.json";

#[test]
fn the_http_page_lists_every_response_header() {
    let document: Value = serde_json::from_str(&read(OPENAPI)).expect("JSON");
    let mut rows = Vec::new();
    for (name, header) in document["components"]["headers"].as_object().expect("headers") {
        let shown = match header["schema"]["enum"].as_array().map(Vec::as_slice) {
            Some([Value::String(only)]) => format!("`{name}: {only}`"),
            _ => format!("`{name}`"),
        };
        let meaning = header["description"].as_str().expect("a description").to_owned();
        rows.push(Row { cells: vec![shown, responses_with(&document, name).join(", ")], meaning });
    }
    expect_rows("docs/reference/http.md", "| header | in | meaning |", &rows);
}

/// The methods whose successful responses can have a header, and `errors` if those can.
fn responses_with(document: &Value, header: &str) -> Vec<&'static str> {
    if header == "Stream-Server" {
        return vec!["all"];
    }
    let has_header = |response: &Value| response["headers"].get(header).is_some();
    let paths = document["paths"].as_object().expect("paths");
    let mut found = Vec::new();
    for method in ["PUT", "POST", "GET", "HEAD", "PATCH", "DELETE", "OPTIONS"] {
        let operations = paths.values().map(|path| &path[method.to_lowercase()]);
        let responses = operations.filter_map(|operation| operation["responses"].as_object());
        if responses.flat_map(|by_status| by_status.values()).any(has_header) {
            found.push(method);
        }
    }
    if has_header(&document["components"]["responses"]["Refused"]) {
        found.push("errors");
    }
    found
}

/// `tests/acceptance` checks the same for the names in the crate `protocol`.
#[test]
fn the_headers_that_only_the_http_crate_names_are_described() {
    let document = read(OPENAPI).to_lowercase();
    let table = code("crates/http/src/header.rs");
    let names = table.split('"').filter(|text| text.starts_with("stream-"));
    let missing = names.filter(|name| !document.contains(&format!("\"{name}\"")));
    report(missing.map(|name| format!("{OPENAPI} does not describe {name}")).collect());
}
