//! Tables. On narrow screens each row becomes a card with the name of its column beside each cell.

use maud::{Html, html};

/// A column of a table. Numbers are aligned to the right, everything else to the left.
pub(crate) struct Column<'a> {
    heading: &'a str,
    is_number: bool,
    sorting: Option<Sorting>,
}

/// The link of a heading that sorts the table.
struct Sorting {
    link: String,
    /// The value of `aria-sort`, if the table is sorted by this column.
    order: Option<&'static str>,
}

impl<'a> Column<'a> {
    pub(crate) const fn text(heading: &'a str) -> Self {
        Self { heading, is_number: false, sorting: None }
    }

    pub(crate) const fn number(heading: &'a str) -> Self {
        Self { heading, is_number: true, sorting: None }
    }

    /// Makes the heading a link that sorts the table. `order` is `ascending` or `descending` if the
    /// table is sorted by this column.
    pub(crate) fn sorted_by(mut self, link: String, order: Option<&'static str>) -> Self {
        self.sorting = Some(Sorting { link, order });
        self
    }

    fn class(&self) -> Option<&'static str> {
        self.is_number.then_some("amount")
    }
}

/// Renders a table. The first cell of each row is its heading. `label` names the table for screen
/// readers.
pub(crate) fn render(label: &str, columns: &[Column<'_>], rows: Vec<Vec<Html>>) -> Html {
    html! {
        div.scroll tabindex="0" role="region" aria-label=(label) {
            table {
                thead class=[columns.iter().any(|column| column.sorting.is_some()).then_some("sorts")] { tr {
                    @for column in columns { (heading(column)) }
                } }
                tbody {
                    @for row in rows { tr {
                        @for (at, (column, cell)) in columns.iter().zip(row).enumerate() {
                            @if at == 0 { th class=[column.class()] scope="row" { (cell) } }
                            @else { td class=[column.class()] data-label=(column.heading) { (cell) } }
                        }
                    } }
                }
            }
        }
    }
}

fn heading(column: &Column<'_>) -> Html {
    let order = column.sorting.as_ref().and_then(|sorting| sorting.order);
    html! {
        th class=[column.class()] scope="col" aria-sort=[order] {
            @match &column.sorting {
                Some(sorting) => a href=(sorting.link) { (column.heading) },
                None => (column.heading),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_and_texts_have_their_sides_and_each_cell_its_label() {
        let columns = [Column::text("Name"), Column::number("Size")];
        let table = render("Streams", &columns, vec![vec![html! { "a" }, html! { "1 B" }]]);
        let table = table.into_string();
        for part in [
            "<th scope=\"row\">a</th>",
            "<th class=\"amount\" scope=\"col\">Size</th>",
            "<td class=\"amount\" data-label=\"Size\">1 B</td>",
        ] {
            assert!(table.contains(part), "{table}");
        }
    }
}
