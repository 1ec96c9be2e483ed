//! Rows under a header: in a terminal's width, or for a pipe on one line each.
//!
//! Prose wraps in its column. What is still too wide leaves the row whole: a cell of the first column goes on a line above,
//! and any other below, after its header.
//!
//! ```text
//! TOPIC  PARTITION  LAG
//! shop-KSTREAM-AGGREGATE-STATE-STORE-0000000003-repartition
//!        0          12
//!   HOLDER  shop-6f1c0b0e-5a53-4d5c-9f0b-1d2a7c3e9b41-1
//! ```

use clap::builder::styling::Style;

use super::wrap::{self, BREAK, width};

/// What a cell without a value shows.
pub(crate) const EMPTY: &str = "-";
/// Stands in a column for a cell that is below the row.
const BELOW: &str = "↓";
const GAP: usize = 2;
/// Prose is not wrapped in less.
const PROSE_WIDTH_MIN: usize = 20;
/// A column of this width, such as one of numbers, is not narrowed.
const NARROW_WIDTH: usize = 12;
/// A column with more cells below their rows goes there as a whole.
const DISPLACED_PERCENT_MAX: usize = 10;
/// In a pipe, a wider cell shifts the rest of its own row, so that one long name does not pad every row.
const ALIGNED_WIDTH_MAX: usize = 64;

/// The columns of one table on a terminal.
pub(crate) struct Grid {
    headers: Vec<String>,
    /// `None` for a column that is shown below the rows. The first never is.
    widths: Vec<Option<usize>>,
    screen: usize,
    header_style: Style,
    /// The first cell of the last row, which is not repeated on a line of its own.
    above: String,
}

impl Grid {
    /// Narrows the widest columns until `rows` fit in `screen` cells.
    pub(crate) fn new(
        headers: Vec<String>,
        rows: &[Vec<String>],
        screen: usize,
        header_style: Style,
    ) -> Self {
        let floors: Vec<_> = headers.iter().map(|header| width(header)).collect();
        let needs_of = |column: usize| -> Vec<usize> {
            rows.iter()
                .map(|row| &row[column])
                .filter(|cell| !is_empty(cell))
                .map(|cell| need(cell))
                .collect()
        };
        let needs: Vec<_> = (0..headers.len()).map(needs_of).collect();
        let widths =
            needs.iter().zip(&floors).map(|(needs, floor)| needs.iter().chain([floor]).max().copied());
        let mut grid = Self { widths: widths.collect(), headers, screen, header_style, above: String::new() };
        while grid.used() > screen {
            let floor = |column: usize| if column == 0 { 0 } else { floors[column] };
            let wide = grid.shown().filter(|(column, width)| *width > floor(*column).max(NARROW_WIDTH));
            if let Some((column, width)) = wide.max_by_key(|(_, width)| *width) {
                let needs = &needs[column];
                let next = needs.iter().copied().filter(|need| *need < width).fold(floor(column), usize::max);
                let displaced = needs.iter().filter(|need| **need > next).count();
                let holds_most = displaced * 100 <= needs.len() * DISPLACED_PERCENT_MAX;
                grid.widths[column] = (column == 0 || holds_most).then_some(next);
            } else if let Some((last @ 1.., _)) = grid.shown().last() {
                grid.widths[last] = None;
            } else {
                break;
            }
        }
        grid.widen(&[grid.headers.clone()]);
        grid.widen(rows);
        grid
    }

    pub(crate) fn header(&self) -> String {
        let style = self.header_style;
        let headers: Vec<_> = self.headers.iter().map(|header| format!("{style}{header}{style:#}")).collect();
        self.row(&headers, true)
    }

    /// Gives the spare room to the columns in which `rows` can use it: first to bring cells into the row, then to wrap less.
    pub(crate) fn widen(&mut self, rows: &[Vec<String>]) {
        let mut spare = self.screen.saturating_sub(self.used());
        let mut wanted = Vec::new();
        for (column, old) in self.shown().collect::<Vec<_>>() {
            let fitting = || rows.iter().map(|row| &row[column]).filter(|cell| need(cell) <= old + spare);
            let new = fitting().map(|cell| need(cell)).fold(old, usize::max);
            wanted.push((column, fitting().map(|cell| width(cell)).fold(new, usize::max) - new));
            self.widths[column] = Some(new);
            spare -= new - old;
        }
        wanted.sort_by_key(|(_, more)| *more);
        for (served, (column, more)) in wanted.iter().enumerate() {
            let share = (spare / (wanted.len() - served)).min(*more);
            self.widths[*column] = self.widths[*column].map(|width| width + share);
            spare -= share;
        }
    }

    pub(crate) fn rows(&mut self, rows: &[Vec<String>]) -> String {
        let mut text = String::new();
        for cells in rows {
            text += &self.row(cells, false);
            self.above.clone_from(&cells[0]);
        }
        text
    }

    fn row(&self, cells: &[String], is_header: bool) -> String {
        let (mut text, mut beside, mut below) = (String::new(), Vec::new(), Vec::new());
        for (column, cell) in cells.iter().enumerate() {
            match self.widths[column] {
                Some(width) if need(cell) <= width => beside.push((width, wrap::lines(cell, width))),
                Some(width) if column == 0 => {
                    if *cell != self.above {
                        text += &(wrap::lines(cell, self.screen).join("\n") + "\n");
                    }
                    beside.push((width, Vec::new()));
                }
                Some(width) => {
                    beside.push((width, vec![BELOW.to_owned()]));
                    below.push((self.headers[column].clone(), cell.clone()));
                }
                None if is_header || is_empty(cell) => {}
                None => below.push((self.headers[column].clone(), cell.clone())),
            }
        }
        for at in 0..beside.iter().map(|(_, lines)| lines.len()).max().unwrap_or(0) {
            let parts =
                beside.iter().map(|(width, lines)| padded(lines.get(at).map_or("", String::as_str), *width));
            text += parts.collect::<String>().trim_end();
            text.push('\n');
        }
        text + &labelled(&below, GAP, self.screen, self.header_style)
    }

    /// The index and width of each column that is in the rows.
    fn shown(&self) -> impl Iterator<Item = (usize, usize)> {
        self.widths.iter().enumerate().filter_map(|(column, width)| Some((column, (*width)?)))
    }

    fn used(&self) -> usize {
        self.shown().map(|(_, width)| width + GAP).sum::<usize>().saturating_sub(GAP)
    }
}

/// A line for each pair of a label and a value, with the values aligned.
pub(crate) fn labelled(pairs: &[(String, String)], indent: usize, screen: usize, style: Style) -> String {
    let label_width = pairs.iter().map(|(label, _)| width(label)).max().unwrap_or(0);
    let line = |(label, value): &(String, String)| {
        let label = padded(&format!("{style}{label}{style:#}"), label_width);
        wrap::labelled(&format!("{:indent$}{label}", ""), value, screen)
    };
    pairs.iter().map(line).collect()
}

/// Each row on one line, however long. `widths` grow with the rows of a stream.
pub(crate) fn aligned(rows: &[Vec<String>], widths: &mut Vec<usize>) -> String {
    for cells in rows {
        widths.resize(cells.len(), 0);
        for (column_width, cell) in
            widths.iter_mut().zip(cells).filter(|(_, cell)| width(cell) <= ALIGNED_WIDTH_MAX)
        {
            *column_width = width(cell).max(*column_width);
        }
    }
    let mut text = String::new();
    for (last, others) in rows.iter().filter_map(|cells| cells.split_last()) {
        text.extend(others.iter().zip(widths.iter()).map(|(cell, width)| padded(cell, *width)));
        text += last;
        text.push('\n');
    }
    text.replace(BREAK, "")
}

/// The narrowest column that can hold the cell.
fn need(cell: &str) -> usize {
    width(cell).min(wrap::widest_word(cell).max(PROSE_WIDTH_MIN))
}

fn is_empty(cell: &str) -> bool {
    cell.is_empty() || cell == EMPTY
}

fn padded(cell: &str, column_width: usize) -> String {
    cell.to_owned() + &" ".repeat(column_width.saturating_sub(width(cell)) + GAP)
}
