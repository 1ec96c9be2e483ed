//! A table that shows one page of its rows.

use maud::{Html, html};

use crate::limits::{ROWS_MAX, TABLE_BYTES_MAX};
use crate::url::Url;

/// The fixed parts of a table.
pub(crate) struct Table<'a> {
    label: &'a str,
    columns: &'a str,
    empty: &'a str,
    parameter: &'a str,
    total: usize,
    bytes_max: usize,
    is_stacked: bool,
}

impl<'a> Table<'a> {
    /// `columns` are separated by `|`. One that starts with `#` holds numbers. `empty` is shown if there are no rows.
    pub fn new(label: &'a str, columns: &'a str, empty: &'a str) -> Self {
        Self {
            label,
            columns,
            empty,
            parameter: "skip",
            total: 0,
            bytes_max: TABLE_BYTES_MAX,
            is_stacked: false,
        }
    }

    /// How many rows a view must have to fill the page of `url`.
    pub(crate) fn rows_needed(url: &Url) -> usize {
        url.skipped("skip").saturating_add(ROWS_MAX)
    }

    /// Makes it the second table of a page, which is paged by itself.
    pub fn second(self) -> Self {
        Self { parameter: "skip2", ..self }
    }

    /// Makes it the third.
    pub fn third(self) -> Self {
        Self { parameter: "skip3", ..self }
    }

    /// Makes it the only table of a page that has a pager of its own, and at most [`ROWS_MAX`] rows. It shows them all.
    pub fn alone(self) -> Self {
        Self { bytes_max: usize::MAX, ..self }
    }

    /// On a narrow screen, shows the cells of a row below each other.
    pub fn stacked(self) -> Self {
        Self { is_stacked: true, ..self }
    }

    /// Sets the number of all rows, if only the first of them were read.
    pub fn of(self, total: usize) -> Self {
        Self { total, ..self }
    }

    /// `cells` gives one cell for each column.
    pub fn show<T>(&self, url: &Url, rows: &[T], cells: impl Fn(&T) -> Vec<Html>) -> Html {
        self.render(url, rows.len(), &|at| cells(&rows[at]))
    }

    fn render(&self, url: &Url, count: usize, cells: &dyn Fn(usize) -> Vec<Html>) -> Html {
        if count == 0 {
            return html! { p.empty { (self.empty) } };
        }
        let columns = || {
            self.columns.split('|').map(|it| (it.trim_start_matches('#'), it.starts_with('#').then_some("n")))
        };
        // Rows may have gone since the link was made.
        let first = Some(url.skipped(self.parameter))
            .filter(|first| *first < count)
            .unwrap_or(count.saturating_sub(ROWS_MAX));
        let (mut body, mut end, total) = (String::new(), first, self.total.max(count));
        while end < count.min(first + ROWS_MAX) && body.len() < self.bytes_max {
            let row = html! { tr { @for ((title, class), cell) in columns().zip(cells(end)) {
                td class=[class] data-title=[self.is_stacked.then_some(title)] { (cell) }
            } } };
            body += &row.into_string();
            end += 1;
        }
        let from = |row: usize| url.with(self.parameter, &row);
        html! {
            div.scroll {
                table class=[self.is_stacked.then_some("stacked")] aria-label=(self.label) {
                    thead { tr { @for (title, class) in columns() { th scope="col" class=[class] { (title) } } } }
                    tbody { (Html::from_already_escaped(body)) }
                }
            }
            @if first > 0 || end < total {
                nav.pager aria-label={ (self.label) ", pages" } {
                    span { (first + 1) " to " (end) " of " (total) }
                    @if first > 0 { a.button rel="prev" href=(from(first.saturating_sub(ROWS_MAX))) { "Previous" } }
                    @if end < total { a.button rel="next" href=(from(end)) { "Next" } }
                }
            }
        }
    }
}
