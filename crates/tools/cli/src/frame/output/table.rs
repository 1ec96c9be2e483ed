//! Tables for people. On a terminal they fit its width; in a pipe each row is one line.

use std::io::{self, Write};

use clap::builder::styling::Style;
use fencepost_inspect::shape::Shape;

use super::cell::{Cells, Typed};
use super::fields::{self, Column};
use super::grid::{self, EMPTY, Grid};
use super::value::Value;
use super::wrap;
use crate::frame::spec::{Spec, Table};

/// Ends each cell of a table that waits for the widths of its columns. Escaped text never contains it.
const CELL_END: char = '\0';

/// Lays out the tables of one command.
pub(super) struct Layout {
    pub(super) is_wide: bool,
    /// The terminal's width.
    pub(super) screen: Option<usize>,
    header: Style,
    /// That of the current table's rows.
    shape: &'static Shape,
    /// Those of the current table.
    columns: Vec<Typed>,
    /// The cells that are not written yet, each with its [`CELL_END`].
    pending: String,
    /// Of the current table in a pipe. In a stream they grow with the rows.
    widths: Vec<usize>,
    /// Of the current table on a terminal.
    grid: Option<Grid>,
    /// When the current view was read, by the clock of its times.
    at_ms: Option<i64>,
}

impl Layout {
    pub(super) fn new(is_wide: bool, has_color: bool) -> Self {
        let header = if has_color { Style::new().bold() } else { Style::new() };
        Self {
            is_wide,
            screen: None,
            header,
            shape: &Shape::Any,
            columns: Vec::new(),
            pending: String::new(),
            widths: Vec::new(),
            grid: None,
            at_ms: None,
        }
    }

    /// All tables of a view. Only the first is shown without rows.
    pub(super) fn view(&mut self, spec: &Spec, view: &Value, out: &mut impl Write) -> io::Result<()> {
        let by_age = || Some(view["started_at_ms"].as_i64()?.saturating_add(view["age_ms"].as_i64()?));
        self.at_ms = view["at_ms"].as_i64().or_else(by_age);
        let mut has_written = false;
        for (at, table) in spec.tables.iter().enumerate() {
            let is_list = self.begin(spec, table);
            let (cells, mut lines, mut has_rows) = (self.cells(), Vec::new(), false);
            let is_piped = is_list && self.screen.is_none();
            if is_piped {
                self.add_header();
            }
            fields::each(view, table.path, &mut |row| {
                has_rows = true;
                if is_piped { self.add_row(&cells, row) } else { lines.push(self.line(&cells, row)) }
            });
            if !(has_rows || (at == 0 && is_list)) || self.columns.is_empty() {
                continue;
            }
            out.write_all(if std::mem::replace(&mut has_written, true) { b"\n" } else { b"" })?;
            match self.screen {
                _ if !is_list => out.write_all(self.object(lines.swap_remove(0)).as_bytes())?,
                Some(screen) => {
                    out.write_all(self.fitted(table, (view, table.path), lines, screen).as_bytes())?
                }
                None => self.write_pending(out)?,
            }
        }
        Ok(())
    }

    pub(super) fn item(
        &mut self,
        spec: &Spec,
        item: &Value,
        is_first: bool,
        out: &mut impl Write,
    ) -> io::Result<()> {
        let Some(table) = spec.tables.first() else { return Ok(()) };
        if is_first {
            self.begin(spec, table);
        }
        if is_first && self.screen.is_none() {
            self.add_header();
        }
        self.append(table, (item, ""), out)
    }

    /// Continues the only table of the last view.
    pub(super) fn more(&mut self, table: &Table, view: &Value, out: &mut impl Write) -> io::Result<()> {
        self.at_ms = view["at_ms"].as_i64();
        self.append(table, (view, table.path), out)
    }

    /// Writes the rows at a path of a value into the current table.
    fn append(
        &mut self,
        table: &Table,
        (value, path): (&Value, &str),
        out: &mut impl Write,
    ) -> io::Result<()> {
        let cells = self.cells();
        let Some(screen) = self.screen else {
            fields::each(value, path, &mut |row| self.add_row(&cells, row));
            return self.write_pending(out);
        };
        let mut lines = Vec::new();
        fields::each(value, path, &mut |row| lines.push(self.line(&cells, row)));
        out.write_all(self.fitted(table, (value, path), lines, screen).as_bytes())
    }

    /// Makes it the current table, and returns whether it is a list.
    fn begin(&mut self, spec: &Spec, table: &Table) -> bool {
        let found = spec.shape.and_then(|view| fields::follow(view, table.path));
        let is_list;
        (self.shape, is_list) = found.unwrap_or((&Shape::Any, true));
        let columns = fields::columns(table.columns, self.is_wide).into_iter();
        self.columns = columns.map(|column| Typed::new(column, self.shape)).collect();
        (self.pending, self.widths, self.grid) = (String::new(), vec![0; self.columns.len()], None);
        is_list
    }

    fn cells(&self) -> Cells {
        let now_ms = self.at_ms.unwrap_or_else(fencepost_inspect::text::now_ms);
        Cells { is_terminal: self.screen.is_some(), now_ms, is_brief: false }
    }

    fn headers(&self) -> Vec<String> {
        self.columns.iter().map(|it| it.column.header.clone()).collect()
    }

    fn line(&self, cells: &Cells, row: &Value) -> Vec<String> {
        self.columns.iter().map(|column| cells.of(row, column)).collect()
    }

    fn add_header(&mut self) {
        for (at, header) in self.headers().into_iter().enumerate() {
            grid::make_room(&mut self.widths[at], &header);
            self.pending += &self.styled(&header);
            self.pending.push(CELL_END);
        }
    }

    fn add_row(&mut self, cells: &Cells, row: &Value) {
        for (column, width) in self.columns.iter().zip(&mut self.widths) {
            let start = self.pending.len();
            cells.add(row, column, &mut self.pending);
            grid::make_room(width, &self.pending[start..]);
            self.pending.push(CELL_END);
        }
    }

    fn write_pending(&mut self, out: &mut impl Write) -> io::Result<()> {
        for (cell, at) in self.pending.split_terminator(CELL_END).zip((0..self.widths.len()).cycle()) {
            out.write_all(cell.as_bytes())?;
            out.write_all(
                if at + 1 == self.widths.len() { "\n" } else { grid::padding(cell, self.widths[at]) }
                    .as_bytes(),
            )?;
        }
        self.pending.clear();
        Ok(())
    }

    /// The rows at a path of a value, whose cells are `lines`, in the terminal's width.
    fn fitted(
        &mut self,
        table: &Table,
        (value, path): (&Value, &str),
        mut lines: Vec<Vec<String>>,
        screen: usize,
    ) -> String {
        let (headers, cells) = (self.headers(), self.cells());
        let is_cramped = !self.is_wide && one_line_width(&headers, &lines) > screen;
        if is_cramped && !table.block.is_empty() {
            let mut blocks = Vec::new();
            fields::each(value, path, &mut |row| blocks.push(self.block(table, &cells, row, screen)));
            return blocks.join("\n");
        }
        if is_cramped {
            lines.clear();
            fields::each(value, path, &mut |row| {
                lines.push(self.line(&Cells { is_brief: true, ..cells }, row))
            });
        }
        match self.grid.as_mut() {
            Some(grid) => {
                grid.widen(&lines);
                grid.rows(&lines)
            }
            None => {
                let grid = self.grid.insert(Grid::compact(headers, &lines, screen, self.header));
                grid.header() + &grid.rows(&lines)
            }
        }
    }

    fn object(&self, cells: Vec<String>) -> String {
        let pairs = Vec::from_iter(self.headers().into_iter().zip(cells));
        if let Some(screen) = self.screen {
            return grid::labelled(&pairs, 0, screen, self.header);
        }
        let lines: Vec<_> =
            pairs.into_iter().map(|(label, value)| vec![self.styled(&label), value]).collect();
        grid::aligned(&lines)
    }

    fn block(&self, table: &Table, cells: &Cells, row: &Value, screen: usize) -> String {
        let line = |(label, value): &(&'static str, &'static str)| {
            Some((fill(label, self.shape, cells, row)?.to_uppercase(), fill(value, self.shape, cells, row)?))
        };
        let lines: Vec<_> = table.block.iter().filter_map(line).collect();
        let (title, rest) = lines.split_at(lines.len().min(1));
        grid::labelled(title, 0, screen, self.header) + &grid::labelled(rest, 2, screen, Style::new())
    }

    fn styled(&self, header: &str) -> String {
        format!("{}{header}{:#}", self.header, self.header)
    }
}

/// The template with the cell of each `{path}`. `None` if all of them are empty.
fn fill(template: &'static str, shape: &'static Shape, cells: &Cells, row: &Value) -> Option<String> {
    let (mut text, mut has_value) = (String::new(), !template.contains('{'));
    for (words, path) in fields::placeholders(template) {
        text += &wrap::prose(words);
        if let Some(path) = path {
            let column = Column { header: String::new(), path, is_count: false, is_exact: false };
            let cell = cells.of(row, &Typed::new(column, shape));
            has_value |= cell != EMPTY;
            text += &cell;
        }
    }
    has_value.then_some(text)
}

fn one_line_width(headers: &[String], lines: &[Vec<String>]) -> usize {
    let column = |at: usize| {
        lines.iter().map(|line| &line[at]).chain([&headers[at]]).map(|cell| wrap::width(cell)).max()
    };
    (0..headers.len()).filter_map(column).sum::<usize>() + 2 * (headers.len() - 1)
}
