//! Checks the table of exposed dependencies in CONTRIBUTING.md against the recorded API.

use std::collections::BTreeSet;

use crate::dependencies::packages;
use crate::tree::{read, report};

const TABLE_HEAD: &str = "| crate | exposed by |";

#[test]
fn the_table_of_exposed_dependencies_agrees_with_the_recorded_api() {
    let exposed = exposed();
    assert!(exposed.iter().any(|name| name.starts_with("`axum`")), "only {exposed:?} were found");
    let guide = read("CONTRIBUTING.md");
    let table = guide.lines().skip_while(|line| !line.starts_with(TABLE_HEAD));
    let rows = table.skip(2).map_while(|row| row.split('|').nth(1));
    let listed: BTreeSet<String> = rows.map(|name| name.trim().to_owned()).collect();

    let missing = exposed.difference(&listed).map(|name| format!("CONTRIBUTING.md lacks {name}"));
    let needless = listed.difference(&exposed).map(|name| {
        format!("the API does not expose {name}. An incompatible upgrade breaks our users")
    });
    report(missing.chain(needless).collect());
}

/// Returns each dependency below 1.0 that the recorded API names, as the table shows it.
fn exposed() -> BTreeSet<String> {
    let items = read("tests/releases/api/items.txt").replace("tokio_rustls::rustls::", "rustls::");
    let paths = items.split(|letter: char| !letter.is_alphanumeric() && !"_:".contains(letter));
    let roots: BTreeSet<&str> = paths.filter_map(|path| Some(path.split_once("::")?.0)).collect();
    let mut exposed = BTreeSet::new();
    for package in packages().iter().filter(|package| !package["source"].is_null()) {
        let name = package["name"].as_str().expect("a name");
        let version = package["version"].as_str().expect("a version");
        let minor = version.strip_prefix("0.").and_then(|rest| rest.split('.').next());
        if let Some(minor) = minor
            && roots.contains(name.replace('-', "_").as_str())
        {
            exposed.insert(format!("`{name}` 0.{minor}"));
        }
    }
    exposed
}
