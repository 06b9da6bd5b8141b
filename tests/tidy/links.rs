//! Checks the links of all Markdown files: that their files exist, and that those have the anchors.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

use crate::tree::{read, report, root};

#[test]
fn every_link_leads_to_a_file_and_a_heading() {
    let mut wrong = Vec::new();
    let mut checked = 0;
    for document in markdown_files() {
        for link in links(&read(&document)) {
            checked += 1;
            let problem = problem(&document, &link);
            wrong.extend(problem.map(|problem| format!("{document} links to {link}: {problem}")));
        }
    }
    assert!(checked > 500, "only {checked} links were found");
    report(wrong);
}

#[test]
fn anchors_are_named_as_on_github() {
    let page = "# `--flag`, or [a link](b.md)?\n```sh\n# comment\n```\n## Same_1\n### Same_1\n";
    assert_eq!(anchors(page), ["--flag-or-a-link", "same_1", "same_1-1"].map(String::from).into());
    assert_eq!(anchors("<a id=\"a\"></a><a id=\"b\"></a>"), ["a", "b"].map(String::from).into());
    assert_eq!(problem("README.md", "#tour"), None);
    assert!(problem("README.md", "#detour").is_some());
    assert!(problem("docs/README.md", "../README.md#detour").is_some());
}

/// The files that are committed or about to be, without the recordings of earlier releases.
fn markdown_files() -> Vec<String> {
    let mut git = Command::new("git");
    git.args([
        "ls-files",
        "--cached",
        "--others",
        "--exclude-standard",
        "*.md",
        ":!tests/releases",
    ]);
    let listed = git.current_dir(root()).output().ok().filter(|output| output.status.success());
    // An unpacked archive of the sources is no repository.
    let Some(listed) = listed else { return crate::documents::documents() };
    let listed = String::from_utf8(listed.stdout).expect("names in UTF-8");
    listed.lines().filter(|file| root().join(file).exists()).map(str::to_owned).collect()
}

/// The reason why a link is broken. Links to other sites are not checked.
fn problem(document: &str, link: &str) -> Option<&'static str> {
    let (path, anchor) = link.split_once('#').unwrap_or((link, ""));
    // The READMEs of packages are shown elsewhere, so they link to the repository's address.
    let in_repository = path.strip_prefix(concat!(env!("CARGO_PKG_REPOSITORY"), "/blob/main/"));
    let target = match in_repository {
        Some(path) => root().join(path),
        None if path.contains(':') => return None,
        None if path.is_empty() => root().join(document),
        None => root().join(document).with_file_name(path),
    };
    if !target.exists() {
        return Some("there is no such file");
    }
    if anchor.is_empty() || target.extension().is_none_or(|extension| extension != "md") {
        return None;
    }
    let page = fs::read_to_string(target).expect("a readable page");
    (!anchors(&page).contains(anchor)).then_some("there is no such heading")
}

/// The lines outside of code blocks.
fn prose(page: &str) -> impl Iterator<Item = &str> {
    let mut is_code = false;
    page.lines().filter(move |line| {
        is_code ^= line.trim_start().starts_with("```");
        !is_code
    })
}

/// The targets of `[text](target)` and of `[label]: target`.
fn links(page: &str) -> Vec<String> {
    let after_texts = prose(page).flat_map(|line| line.split("](").skip(1));
    let inline = after_texts.filter_map(|rest| rest.split_once(')')).map(|(target, _)| target);
    let definitions = prose(page).filter_map(|line| line.strip_prefix('[')?.split_once("]: "));
    inline.chain(definitions.map(|(_, target)| target)).map(str::to_owned).collect()
}

/// The anchors of the headings, and those of `<a id="...">`. A repeated heading is numbered.
fn anchors(page: &str) -> BTreeSet<String> {
    let after_tags = prose(page).flat_map(|line| line.split("<a id=\"").skip(1));
    let ids = after_tags.filter_map(|rest| rest.split_once('"')).map(|(id, _)| id.to_owned());
    let mut anchors: BTreeSet<String> = ids.collect();
    let headings = prose(page).filter(|line| line.starts_with('#'));
    for heading in headings.filter_map(|line| line.trim_start_matches('#').strip_prefix(' ')) {
        let first = slug(heading);
        let numbered = (1..).map(|number| format!("{first}-{number}"));
        let unused = [first.clone()].into_iter().chain(numbered).find(|it| !anchors.contains(it));
        anchors.extend(unused);
    }
    anchors
}

/// The text of a heading in lowercase, with hyphens for spaces, and without other punctuation.
fn slug(heading: &str) -> String {
    let without_links = links(heading)
        .iter()
        .fold(heading.to_owned(), |text, link| text.replace(&format!("]({link})"), ""));
    let is_kept = |letter: &char| letter.is_alphanumeric() || ['-', '_'].contains(letter);
    without_links.trim().to_lowercase().replace(' ', "-").chars().filter(is_kept).collect()
}
