//! Checks that no import cycle crosses a folder, and that the cluster has none between files.

use std::collections::{BTreeMap, BTreeSet};

use crate::tree::{code, folders, report, root, sources};

#[test]
fn no_circle_of_imports_crosses_a_folder() {
    let mut wrong = Vec::new();
    let mut edges = 0;
    for name in folders("crates") {
        let graph = imports(&format!("crates/{name}/src"));
        edges += graph.values().map(BTreeSet::len).sum::<usize>();
        if let Some(circle) = circle(&format!("crates/{name}/src"), &graph) {
            wrong.push(format!("crates/{name}: {}", circle.join(" -> ")));
        }
    }
    assert!(edges > 50, "only {edges} imports were found");
    report(wrong);
}

#[test]
fn the_files_of_the_cluster_import_each_other_in_one_direction() {
    let graph = imports("crates/cluster/src");
    assert_eq!(circle_through(graph.keys(), &graph), None);
}

#[test]
fn a_circle_of_imports_is_found() {
    let grouped = "use crate::{b::{C, D}, Name, e};\nlet x = crate::f::g();";
    let found: Vec<&str> = roots(grouped, "crate::").collect();
    assert_eq!(found, ["b", "Name", "e", "f"]);
    let edge = |from: &str, to: &[&str]| {
        (from.to_owned(), to.iter().map(|to| (*to).to_owned()).collect::<BTreeSet<_>>())
    };
    let folder = "crates/streamkeeper/src";
    let graph = [edge("stream", &["error"]), edge("error", &["page"]), edge("page", &["stream"])];
    let names = ["stream", "error", "page", "stream"].map(str::to_owned);
    assert_eq!(circle(folder, &graph.into()), Some(names.into()));
    let files_only = [edge("error", &["page"]), edge("page", &["error"])];
    assert_eq!(circle(folder, &files_only.into()), None);
}

/// Returns the imports between the top-level modules of a crate. A name that the crate root
/// re-exports counts as an import of its module.
fn imports(source: &str) -> BTreeMap<String, BTreeSet<String>> {
    let files = sources(source);
    let module = |file: &str| {
        let inside = file.trim_prefix(source).trim_start_matches('/');
        inside.split(['/', '.']).next().unwrap_or_default().to_owned()
    };
    let modules: BTreeSet<String> = files.iter().map(|file| module(file)).collect();
    let mut homes = BTreeMap::new();
    let crate_roots = ["lib.rs", "main.rs"].map(|file| format!("{source}/{file}"));
    let crate_root = crate_roots.iter().find(|file| files.contains(file));
    for statement in code(crate_root.expect("a root of the crate")).split(';') {
        let Some((_, path)) = statement.split_once("use ") else { continue };
        let path = path.trim_start_matches("crate::").trim_start_matches("self::");
        let Some((home, names)) = path.split_once("::") else { continue };
        if !modules.contains(home.trim()) {
            continue;
        }
        let words = names.split(|c: char| !c.is_alphanumeric() && c != '_');
        homes.extend(words.map(|name| (name.to_owned(), home.trim().to_owned())));
    }
    let mut graph: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    let is_test = |file: &str| file.contains("/tests/") || file.ends_with("/tests.rs");
    let compared = files.iter().filter(|file| !is_test(file));
    for file in compared.filter(|file| !["lib", "main"].contains(&module(file).as_str())) {
        let code = code(file);
        // A file directly in `src` also reaches the crate root with `super`.
        let depth = file.matches('/').count() - source.matches('/').count();
        let above = format!("use {}", "super::".repeat(depth));
        let found = roots(&code, "crate::").chain(roots(&code, &above));
        let found = found.map(|root| homes.get(root).map_or(root, String::as_str).to_owned());
        let from = module(file);
        let others: Vec<String> = found.filter(|to| modules.contains(to) && *to != from).collect();
        graph.entry(from).or_default().extend(others);
    }
    graph
}

/// Returns the first names of all paths after a prefix. Each path in a group counts separately.
fn roots<'a>(code: &'a str, prefix: &'a str) -> impl Iterator<Item = &'a str> {
    let first = |path: &'a str| {
        let path = path.trim_start();
        let end = path.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(path.len());
        &path[..end]
    };
    code.match_indices(prefix).flat_map(move |(at, _)| {
        let path = &code[at + prefix.len()..];
        let Some(group) = path.strip_prefix('{') else { return vec![first(path)] };
        let mut depth = 0;
        let mut begin = 0;
        let mut names = Vec::new();
        for (at, c) in group.char_indices() {
            match c {
                '{' => depth += 1,
                '}' if depth == 0 => {
                    names.push(first(&group[begin..at]));
                    break;
                }
                '}' => depth -= 1,
                ',' if depth == 0 => {
                    names.push(first(&group[begin..at]));
                    begin = at + 1;
                }
                _ => {}
            }
        }
        names.retain(|name| !name.is_empty());
        names
    })
}

/// Finds an import cycle that contains a folder.
fn circle(source: &str, graph: &BTreeMap<String, BTreeSet<String>>) -> Option<Vec<String>> {
    let folders = graph.keys().filter(|module| root().join(source).join(module).is_dir());
    circle_through(folders, graph)
}

/// Finds an import cycle that contains one of the modules.
fn circle_through<'a>(
    modules: impl Iterator<Item = &'a String>,
    graph: &BTreeMap<String, BTreeSet<String>>,
) -> Option<Vec<String>> {
    for start in modules {
        let mut before: BTreeMap<&str, &str> = BTreeMap::new();
        let mut next = vec![start.as_str()];
        while let Some(module) = next.pop() {
            for to in graph.get(module).into_iter().flatten() {
                if to == start {
                    let mut circle = vec![start.clone(), module.to_owned()];
                    while let Some(earlier) = before.get(circle[circle.len() - 1].as_str()) {
                        circle.push((*earlier).to_owned());
                    }
                    circle.reverse();
                    circle.push(start.clone());
                    circle.dedup();
                    return Some(circle);
                }
                if !before.contains_key(to.as_str()) {
                    before.insert(to, module);
                    next.push(to);
                }
            }
        }
    }
    None
}
