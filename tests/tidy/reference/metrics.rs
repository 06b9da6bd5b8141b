//! Generates the tables of metrics.

use streamkeeper_server::metric_descriptions::{METRICS, Start};

use super::{Row, expect_rows};

#[test]
fn the_metrics_page_lists_every_metric() {
    let mut rows = Vec::new();
    for &(kind, start, name, text) in METRICS {
        let labels = match start {
            Start::Labels(labels) => format!("`{}`", labels.join("`, `")),
            Start::Zero | Start::Later => String::new(),
        };
        let cells = vec![format!("`{name}`"), format!("{kind:?}").to_lowercase(), labels];
        rows.push(Row { cells, meaning: text.to_owned() });
    }
    expect_rows("docs/reference/metrics.md", "| metric | type | labels | meaning |", &rows);
}
