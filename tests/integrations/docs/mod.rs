//! Runs the documents: the commands by a shell against a fresh server, every `ts` block by Node.js.

mod console;
mod page;
mod python;
mod readme;
mod rehearsals;
mod typescript;

use crate::docs::page::Page;

/// The documents, and the additional flags of their servers.
const PAGES: &[(&str, &[&str])] = &[
    ("README.md", &[]),
    ("docs/reference/admin.md", &[]),
    ("docs/reference/http.md", &[]),
    ("docs/reference/cli.md", &[]),
    ("docs/guides/clients.md", &[]),
    ("docs/start/coming-from.md", &[]),
    ("docs/start/concepts.md", &[]),
    ("docs/reference/configuration.md", &[]),
    ("docs/guides/erasing.md", &[]),
    ("docs/guides/many-streams.md", &[]),
    ("docs/reference/metrics.md", &[]),
    ("docs/operations/object-storage.md", &[]),
    ("docs/ai/chats-operations.md", &[]),
    ("docs/operations/accidents.md", &[]),
    ("docs/operations/backlog.md", &[]),
    ("docs/operations/operations.md", &[]),
    ("docs/guides/pipes.md", &[]),
    ("docs/guides/reading.md", &[]),
    ("docs/operations/security.md", &[]),
    ("docs/guides/retention.md", &["--retention-interval", "100ms"]),
    ("docs/guides/subscriptions.md", &[]),
    ("docs/guides/tables.md", &[]),
    ("docs/operations/troubleshooting.md", &[]),
    ("docs/reference/wakes.md", &["--webhook-allow-localhost"]),
];

const NEEDS_EXAMPLE: &str = "needs the program of the page, which is an example with a test";

/// Documents whose commands need more than this server.
const OTHERS: &[(&str, &str)] = &[
    ("docs/ai/answers-python.md", "needs the application of the page; sdk/python/tests runs it"),
    ("docs/operations/cluster.md", "needs a NATS server; tests/faults/cluster covers it"),
    ("docs/ai/answers-rust.md", NEEDS_EXAMPLE),
    ("docs/embedding/axum.md", NEEDS_EXAMPLE),
    ("docs/embedding/login.md", NEEDS_EXAMPLE),
];

#[test]
fn every_document_with_commands_is_run() {
    let listed = |path: &str| {
        PAGES.iter().any(|(page, _)| *page == path) || OTHERS.iter().any(|(page, _)| *page == path)
    };
    let unlisted = page::documents().into_iter().filter(|page| !listed(&page.path));
    let forgotten: Vec<_> =
        unlisted.filter(|page| !console::steps(page).is_empty()).map(|page| page.path).collect();
    assert!(forgotten.is_empty(), "add to PAGES: {forgotten:?}");
}

#[test]
fn the_commands_print_what_the_documents_show() {
    let mut wrong = Vec::new();
    for (path, flags) in PAGES {
        let page = Page::read(path);
        if !console::steps(&page).is_empty() {
            wrong.extend(console::check(&page, flags).into_iter().map(|w| format!("{path}: {w}")));
        }
    }
    assert!(wrong.is_empty(), "{} difference(s):\n\n{}", wrong.len(), wrong.join("\n\n"));
}

#[test]
fn the_typescript_blocks_run_twice() {
    for (path, flags) in PAGES {
        let page = Page::read(path);
        for block in page.blocks("ts") {
            typescript::check(path, &block, flags);
        }
    }
}
