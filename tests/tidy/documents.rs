//! Checks the documents: tables, snippets, paths and lengths.

use std::collections::BTreeSet;

use streamkeeper_server::metric_descriptions::{METRICS, Start};

use crate::tree::{code, files, read, report, root, sources};

/// Documents that are read from start to end, and their maximum number of lines.
const LONGEST: &[(&str, usize)] = &[("ARCHITECTURE.md", 300)];

#[test]
fn the_http_page_lists_every_error_code_and_no_other() {
    let page = read("docs/reference/http.md");
    let rows = table(&page, "## Error codes");
    let listed: BTreeSet<String> = rows.iter().map(|row| unquoted(&row[1])).collect();
    let mut made = literals(&code("crates/http/src/problem.rs"));
    made.remove("close"); // the value of `Connection`
    let is_code = |word: &String| word.contains('_') && !word.starts_with("streamkeeper_");
    let codes = |file: &str| literals(&code(file)).into_iter().filter(is_code);
    made.extend(sources("crates/http/src").iter().flat_map(|file| codes(file)));
    for file in ["direct/refusal", "service"] {
        made.extend(codes(&format!("crates/server/src/connection/{file}.rs")));
    }
    report(difference("docs/reference/http.md", "error code", &made, &listed));
}

#[test]
fn every_metric_is_declared_as_it_is_recorded() {
    let list = "crates/server/src/telemetry/descriptions.rs";
    let files = sources("crates").into_iter();
    let files = files.filter(|file| file.contains("/src/") && !file.starts_with("crates/bench/"));
    let mut wrong = Vec::new();
    for file in files {
        let code = code(&file);
        for kind in ["Counter", "Gauge", "Histogram"] {
            let call = format!("{}!(", kind.to_lowercase());
            let calls = code.split(&call).skip(1);
            for (name, rest) in
                calls.filter_map(|rest| rest.trim_start().strip_prefix('"')?.split_once('"'))
            {
                // A series without labels would stay at zero beside those that have them.
                let has_labels = rest.starts_with(',');
                let is_declared = METRICS.iter().any(|(its_kind, start, its_name, _)| {
                    *its_name == name
                        && format!("{its_kind:?}") == kind
                        && matches!(start, Start::Labels(_)) == has_labels
                });
                if !is_declared {
                    wrong.push(format!(
                        "{file} records {name}: declare it as a {kind} in {list}, with its labels"
                    ));
                }
            }
        }
    }
    report(wrong);
}

#[test]
fn the_alerts_in_the_manual_name_metrics_that_exist() {
    let rows = table(&read("docs/reference/metrics.md"), "## Alerts");
    let words = rows.iter().flatten().flat_map(|cell| cell.split('`'));
    let named = words.filter(|word| word.starts_with("streamkeeper_"));
    let unknown = named.filter(|word| !METRICS.iter().any(|(_, _, name, _)| name == word));
    report(
        unknown
            .map(|word| format!("docs/reference/metrics.md names {word}, the code not"))
            .collect(),
    );
}

#[test]
fn the_dashboard_shows_metrics_that_exist() {
    let crates = sources("crates").into_iter().filter(|file| file.contains("/src/"));
    let made: BTreeSet<String> = crates.flat_map(|file| literals(&code(&file))).collect();
    let dashboard = read("deploy/grafana.json");
    let words = dashboard.split(|letter: char| !letter.is_ascii_lowercase() && letter != '_');
    let shown: BTreeSet<&str> = words.filter(|word| word.starts_with("streamkeeper_")).collect();
    assert!(shown.len() > 20, "only {shown:?} were found");
    // The dashboard uses the individual series of a histogram.
    let parts = ["_bucket", "_sum", "_count"];
    let is_made = |word: &&str| {
        let whole = parts.iter().find_map(|part| word.strip_suffix(part)).unwrap_or(word);
        made.contains(whole) || made.contains(*word)
    };
    let wrong = shown.iter().filter(|word| !is_made(word));
    report(wrong.map(|word| format!("deploy/grafana.json shows {word}, the code not")).collect());
}

#[test]
fn the_readme_begins_with_the_two_commands_and_all_rust_is_from_examples() {
    let readme = read("README.md");
    let mut wrong = Vec::new();
    for command in ["cargo run", "cargo test"] {
        if !readme.lines().take(30).any(|line| line.starts_with(command)) {
            wrong.push(format!("README.md does not begin with `{command}`"));
        }
    }
    let trimmed = |text: &str| text.lines().map(str::trim).collect::<Vec<_>>().join("\n");
    let examples: Vec<String> =
        sources("examples").iter().map(|file| trimmed(&read(file))).collect();
    let mut seen = 0;
    for document in documents() {
        for snippet in read(&document).split("```rust\n").skip(1) {
            seen += 1;
            let snippet = trimmed(snippet.split("```").next().unwrap_or_default());
            if !examples.iter().any(|example| example.contains(&snippet)) {
                wrong.push(format!("no example has this Rust of {document}:\n{snippet}"));
            }
        }
    }
    assert!(seen > 3, "only {seen} blocks of Rust were found");
    report(wrong);
}

#[test]
fn the_documents_name_files_that_exist() {
    let mut wrong = Vec::new();
    for document in documents() {
        let text = read(&document);
        let quoted = text.split('`').skip(1).step_by(2);
        let is_path = |word: &&str| word.contains('/') && word.ends_with(".rs");
        for path in quoted.filter(is_path).filter(|path| !root().join(path).exists()) {
            wrong.push(format!("{document} names {path}, which is not there"));
        }
        if text.contains('\u{2014}') {
            wrong.push(format!("{document} has a dash that no keyboard has"));
        }
        if let Some((_, most)) = LONGEST.iter().find(|(page, _)| *page == document) {
            let lines = text.lines().count();
            if lines > *most {
                wrong.push(format!("{document} has {lines} lines, more than {most}"));
            }
        }
    }
    report(wrong);
}

#[test]
fn the_index_lists_every_page() {
    let mut wrong = Vec::new();
    for page in files("docs", ".md") {
        // The folders that have an index, innermost first.
        let folders = ["docs/ai/", "docs/development/decisions/", "docs/"].into_iter();
        let mut places = folders.filter_map(|folder| Some((folder, page.strip_prefix(folder)?)));
        if let Some((folder, path)) = places.find(|(_, path)| *path != "README.md")
            && !read(&format!("{folder}README.md")).contains(&format!("]({path}"))
        {
            wrong.push(format!("{folder}README.md has no link to {page}"));
        }
    }
    report(wrong);
}

/// The documents in the root folder and in `docs/`, and the guide to the tests.
pub(crate) fn documents() -> Vec<String> {
    let mut found = files("docs", ".md");
    found.extend(
        ["ARCHITECTURE.md", "CHANGELOG.md", "CONTRIBUTING.md", "README.md", "SECURITY.md"]
            .map(Into::into),
    );
    found.push("tests/README.md".to_owned());
    found
}

fn difference(
    page: &str,
    what: &str,
    code: &BTreeSet<String>,
    listed: &BTreeSet<String>,
) -> Vec<String> {
    let missing = code.difference(listed).map(|x| format!("{page} lacks the {what} {x}"));
    let extra = listed.difference(code).map(|x| format!("{page} has the {what} {x}, the code not"));
    missing.chain(extra).collect()
}

/// Returns the string literals that consist of lowercase letters and underscores.
fn literals(code: &str) -> BTreeSet<String> {
    let is_word = |text: &&str| {
        !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_')
    };
    let quoted = code.lines().flat_map(|line| line.split('"').skip(1).step_by(2));
    quoted.filter(is_word).map(str::to_owned).collect()
}

/// Returns the cells of the tables in a section and its subsections, without their header rows.
pub(crate) fn table(document: &str, heading: &str) -> Vec<Vec<String>> {
    let below = document.lines().skip_while(|line| *line != heading).skip(1);
    let section: Vec<&str> = below.take_while(|line| !line.starts_with("## ")).collect();
    let tables = section.split(|line| !line.starts_with('|'));
    let rows = tables.flat_map(|table| table.iter().copied().skip(2));
    let cells = |row: &str| row.split('|').skip(1).map(|cell| cell.trim().to_owned()).collect();
    let rows: Vec<Vec<String>> = rows.map(cells).collect();
    assert!(!rows.is_empty(), "there is no table below `{heading}`");
    rows
}

fn unquoted(cell: &str) -> String {
    cell.trim_matches('`').to_owned()
}
