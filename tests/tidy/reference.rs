//! Generates the reference tables and the sample configuration from the declarations in the code.
//!
//! A test fails if its file differs from the generated text. With [`REWRITE`] set, it writes the
//! file instead.
//!
//! The code determines which rows a page has, and their words. The page determines their places and
//! their links: a row remains where it is, and its links return to the same words. A new row
//! follows the row that is declared before it.

mod flags;
mod headers;
mod metrics;

use std::sync::LazyLock;
use std::{env, fs};

use regex::Regex;

use crate::tree::{read, root};

/// The variable that makes the tests write their files.
const REWRITE: &str = "STREAMKEEPER_REWRITE";

/// Compares a file with its generated text, or writes that text.
fn expect_file(path: &str, generated: &str) {
    let text = read(path);
    if text == generated {
        return;
    }
    if env::var_os(REWRITE).is_some() {
        return fs::write(root().join(path), generated).expect("the file can be written");
    }
    let same = text.lines().zip(generated.lines()).take_while(|(old, new)| old == new).count();
    panic!(
        "{path}:{} differs from the code, which gives:\n{}\n\
         Change the code if necessary, and run: {REWRITE}=1 cargo test --workspace --test tidy",
        same + 1,
        generated.lines().nth(same).unwrap_or_default(),
    );
}

/// A row of a reference table.
struct Row {
    /// The first cells. The very first is a name in backticks, which identifies the row.
    cells: Vec<String>,
    /// The text of the last cell, as the code declares it.
    meaning: String,
}

impl Row {
    fn is_in(&self, line: &str) -> bool {
        name_in(line) == name_in(&self.cells[0])
    }

    /// Returns the line of the row, with the links of its former line.
    fn line(&self, former: &str) -> String {
        let meaning = with_links(&as_cell(&self.meaning), former);
        format!("| {} | {meaning} |", self.cells.join(" | ")).replace("|  ", "| ")
    }
}

/// The first name in backticks. It ends before a value, as in `Stream-Closed: true`.
fn name_in(text: &str) -> Option<&str> {
    text.split(['`', ':']).nth(1)
}

/// Checks that the tables with this header line contain exactly these rows.
fn expect_rows(path: &str, header: &str, rows: &[Row]) {
    let page = read(path);
    // Each line, with the index of its row if it is generated.
    let mut lines: Vec<(Option<usize>, String)> = Vec::new();
    let mut is_in_table = false;
    for line in page.lines() {
        is_in_table = line == header || (is_in_table && line.starts_with('|'));
        if !is_in_table || line == header || line.starts_with("|-") {
            lines.push((None, line.to_owned()));
        } else if let Some(index) = rows.iter().position(|row| row.is_in(line)) {
            lines.push((Some(index), rows[index].line(line)));
        }
    }
    let first_table = lines.iter().position(|(_, line)| line == header);
    let mut previous = first_table.unwrap_or_else(|| panic!("{path} lacks `{header}`")) + 1;
    for (index, row) in rows.iter().enumerate() {
        if let Some(place) = lines.iter().position(|(of_row, _)| *of_row == Some(index)) {
            previous = place;
        } else {
            previous += 1;
            lines.insert(previous, (Some(index), row.line("")));
        }
    }
    let generated: String = lines.into_iter().map(|(_, line)| line + "\n").collect();
    expect_file(path, &generated);
}

/// Turns a sentence into a cell: flags become code, and the first word is in lower case unless it
/// is an abbreviation.
fn as_cell(sentence: &str) -> String {
    static CODE_OR_FLAG: LazyLock<Regex> =
        LazyLock::new(|| Regex::new("`([^`]+)`|(--[a-z0-9-]+)").expect("a pattern"));
    let mut cell = CODE_OR_FLAG.replace_all(sentence, "`$1$2`").into_owned();
    let is_abbreviation = cell.chars().nth(1).is_some_and(char::is_uppercase);
    if !is_abbreviation && let Some(first) = cell.get_mut(..1) {
        first.make_ascii_lowercase();
    }
    cell
}

/// Puts each link of `former` around the same words of `text`.
fn with_links(text: &str, former: &str) -> String {
    static LINK: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"\[([^\[\]]+)\]\([^)]+\)").expect("a pattern"));
    let mut linked = String::new();
    let mut rest = text;
    for link in LINK.captures_iter(former) {
        let Some((before, after)) = rest.split_once(&link[1]) else {
            panic!("the words of the link {} are not in \"{text}\": change the link", &link[0]);
        };
        linked.extend([before, &link[0]]);
        rest = after;
    }
    linked + rest
}

#[test]
fn a_row_keeps_its_links_when_its_words_change() {
    let cells = vec!["`--b`".to_owned(), String::new()];
    let row = Row { cells, meaning: "Limit of a page, as with --a or `--storage log`".to_owned() };
    assert_eq!(
        row.line("| `--b` | `1` | size of a [page](http.md#pages) |"),
        "| `--b` | | limit of a [page](http.md#pages), as with `--a` or `--storage log` |"
    );
}
