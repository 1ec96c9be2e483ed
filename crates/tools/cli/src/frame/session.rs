//! What a running command can use: the cluster, stdout, stderr and the user's confirmation.

use std::cell::{Cell, OnceCell, RefCell};
use std::fmt::Display;
use std::io::{self, IsTerminal, Write};
use std::time::Duration;

use clap::builder::StyledStr;
use clap::builder::styling::AnsiColor;
use fencepost_client::Cluster;
use fencepost_input::Priority;
use fencepost_inspect::view::Omission;
use fencepost_inspect::{Inspector, text};
use fencepost_types::ErrorCode;
use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use serde::Serialize;

use crate::frame::failure::{Exit, Failure};
use crate::frame::names::{Name, similar};
use crate::frame::options::{Change, Connection, Format, Options};
use crate::frame::output::{Printer, Value, wrap};
use crate::frame::plan::{DryRun, Plan};
use crate::frame::settings::{Settings, TIMEOUT_DEFAULT};
use crate::frame::spec::{Declaration, Spec, Table};
use crate::frame::terminal;

/// The surroundings of one run of a command.
pub struct Session {
    spec: Spec,
    pub(crate) options: Options,
    pub(crate) catalog: Vec<Declaration>,
    pub(crate) metrics_page: fn() -> String,
    /// Whether the command runs again when it returns.
    pub(crate) is_watching: Cell<bool>,
    settings: OnceCell<Result<Settings, Failure>>,
    cluster: OnceCell<Result<Cluster, Failure>>,
    printer: RefCell<Printer>,
}

impl Session {
    pub(crate) fn new(
        spec: Spec,
        options: Options,
        catalog: Vec<Declaration>,
        metrics_page: fn() -> String,
    ) -> Self {
        Self {
            printer: RefCell::new(Printer::new(spec, &options)),
            is_watching: Cell::new(options.watch.watch),
            settings: OnceCell::new(),
            cluster: OnceCell::new(),
            spec,
            options,
            catalog,
            metrics_page,
        }
    }

    /// A session for one of Kafka's scripts, which has a parser of its own and asks nothing. `path` is that of the command with the same job.
    pub fn of_script(path: &'static str, connection: Connection) -> Self {
        let change = Change { yes: true, dry_run: false };
        let options = Options { connection, change, ..Options::default() };
        Self::new(Spec::new(path, "").changes(), options, Vec::new(), String::new)
    }

    pub(crate) fn settings(&self) -> Result<&Settings, Failure> {
        let load = || {
            let settings = Settings::load(&self.options.connection)?;
            settings
                .warnings
                .iter()
                .chain(&settings.unread_by(self.spec.path))
                .for_each(|warning| self.warn(warning));
            Ok(settings)
        };
        self.settings.get_or_init(load).as_ref().map_err(Failure::clone)
    }

    /// The Kafka client properties from all sources. Of two names for one setting, the later one wins.
    pub fn properties(&self) -> Result<Vec<(String, String)>, Failure> {
        self.settings()?.resolved()
    }

    /// A client property as the user has written it, even one that our own commands do not read.
    pub fn given(&self, key: &str) -> Result<Option<&str>, Failure> {
        let Settings { all, ignored, .. } = self.settings()?;
        let known = all.iter().filter(|it| it.origin != "default").map(|it| (&it.key, &it.value));
        let mut given = known.chain(ignored.iter().map(|(key, value)| (key, value)));
        Ok(given.find(|(name, _)| *name == key).map(|(_, value)| value.trim()))
    }

    /// The values of `-X`, for a command that gives them to a node instead. `None` if another option names a cluster.
    pub fn node_properties(&self) -> Option<&[String]> {
        let it = &self.options.connection;
        (it.brokers.is_none() && it.context.is_none() && it.command_config.is_none())
            .then_some(&it.client_properties)
    }

    /// The selected cluster. It connects on first use.
    pub async fn cluster(&self) -> Result<Cluster, Failure> {
        self.cluster.get_or_init(|| self.settings()?.cluster()).clone()
    }

    /// Selects the cluster without needing credentials, for a command that brings its own for each connection.
    pub fn select_without_login(&self) -> Result<(), Failure> {
        let mut properties = self.properties()?;
        properties.retain(|(key, _)| !key.starts_with("sasl."));
        let unused = ["sasl.username", "sasl.password"].map(|key| (key.to_owned(), "unused".to_owned()));
        let cluster = Cluster::from_properties(&[properties, unused.into()].concat())?;
        self.select(cluster);
        Ok(())
    }

    /// Selects the cluster for a command that has no options to do so. It has no effect after [`Self::cluster`].
    pub fn select(&self, cluster: Cluster) {
        self.cluster.get_or_init(|| Ok(cluster));
    }

    /// The views of the selected cluster. The commands that they suggest select the same cluster.
    pub async fn inspector(&self) -> Result<Inspector, Failure> {
        let connection = &self.options.connection;
        let file = connection.command_config.as_ref().map(|path| path.display().to_string());
        // `-X` is left out because it may hold a secret.
        let given =
            [("-b", &connection.brokers), ("--context", &connection.context), ("--command-config", &file)];
        let arguments = given.into_iter().filter_map(|(flag, value)| Some([flag.to_owned(), value.clone()?]));
        Ok(Inspector::new(self.cluster().await?).with_arguments(arguments.flatten().collect()))
    }

    /// `--timeout`, or its default.
    pub fn timeout(&self) -> Duration {
        self.options.connection.timeout.unwrap_or(TIMEOUT_DEFAULT)
    }

    /// [`Self::timeout`] for the field of a request.
    pub(crate) fn timeout_ms(&self) -> i32 {
        self.timeout().as_millis().try_into().unwrap_or(i32::MAX)
    }

    /// `--output`, or its default.
    pub fn format(&self) -> Format {
        self.options.output.output.unwrap_or_default()
    }

    /// Whether the user chose the format.
    pub(crate) fn is_format_given(&self) -> bool {
        self.options.output.output.is_some()
    }

    /// Whether stdout may be colored.
    pub fn has_color(&self) -> bool {
        self.options.color.applies(io::stdout().is_terminal())
    }

    /// Whether `--dry-run` is given.
    pub fn is_dry_run(&self) -> bool {
        self.options.change.dry_run
    }

    /// Prints the view that the command's spec declares. A closed pipe does not fail it, so that a check still ends
    /// with its own exit code.
    pub fn print(&self, view: &(impl Serialize + ?Sized)) -> Result<(), Failure> {
        self.printer.borrow_mut().view(serde_json::to_string(view))
    }

    /// Prints the rows that a view with one table has so far. [`Self::print`] must follow, with the last rows and the final
    /// values of the other fields. A closed pipe is a failure with exit code 0 and no message.
    pub(crate) fn print_part(&self, view: &impl Serialize) -> Result<(), Failure> {
        self.printer.borrow_mut().part(serde_json::to_string(view))
    }

    /// Whether [`Self::print_part`] leaves a terminal's cursor within a line. In JSON, the next part decides on a comma there.
    pub(crate) fn part_ends_within_line(&self) -> bool {
        self.options.output.output == Some(Format::Json) && io::stdout().is_terminal()
    }

    /// Prints the tables of several views, which stay on the screen together during a watch.
    pub(crate) fn print_together(&self, views: impl Iterator<Item = impl Serialize>) -> Result<(), Failure> {
        self.printer.borrow_mut().views(views.map(|view| serde_json::to_string(&view)).collect())
    }

    /// Replaces the tables that the command's spec declares.
    pub fn set_tables(&self, tables: &'static [Table]) {
        self.printer.borrow_mut().set_tables(tables);
    }

    /// Shows the columns of `-o wide` in a table.
    pub(crate) fn widen(&self) {
        self.printer.borrow_mut().widen();
    }

    /// Prints one element of the list that the command's spec declares. It is buffered.
    pub(crate) fn print_item(&self, item: &impl Serialize) -> Result<(), Failure> {
        self.printer.borrow_mut().item(serde_json::to_string(item))
    }

    /// [`Self::print_item`] for any format but JSON, without the detour through JSON text.
    pub(crate) fn print_item_tree(&self, item: Value) -> Result<(), Failure> {
        self.printer.borrow_mut().item_tree(item)
    }

    /// Writes to stdout without escaping. It is buffered. A closed pipe is a failure with exit code 0 and no message.
    pub fn write(&self, bytes: &[u8]) -> Result<(), Failure> {
        self.printer.borrow_mut().write(bytes)
    }

    /// Shows the help of a command.
    pub(crate) fn write_styled(&self, text: &StyledStr) -> Result<(), Failure> {
        let text = if self.has_color() { text.ansi().to_string() } else { text.to_string() };
        self.page(&terminal::width().map(|screen| wrap::help(&text, screen)).unwrap_or(text))
    }

    /// Writes help to stdout, through the pager if it is longer than the terminal.
    pub(crate) fn page(&self, text: &str) -> Result<(), Failure> {
        if terminal::page(text, wrap::width) { Ok(()) } else { self.write(text.as_bytes()) }
    }

    /// If stdout is a terminal, what folds a line of a table that a command lays out itself to the terminal's width.
    pub fn line_folder(&self) -> Option<Box<dyn Fn(&str) -> String>> {
        let screen = terminal::width()?;
        Some(Box::new(move |line| wrap::fold(line, screen)))
    }

    /// Writes out what is buffered.
    pub fn flush(&self) -> Result<(), Failure> {
        self.printer.borrow_mut().flush()
    }

    pub(crate) fn finish(&self, has_succeeded: bool) -> Result<(), Failure> {
        self.printer.borrow_mut().finish(has_succeeded)
    }

    /// Writes a line to stderr.
    pub fn note(&self, text: impl Display) {
        self.aside(Priority::Info, "", AnsiColor::White, &text);
    }

    /// Writes a `warning:` line to stderr.
    pub fn warn(&self, text: impl Display) {
        self.aside(Priority::Warning, "warning: ", AnsiColor::Yellow, &text);
    }

    /// Warns that each of `values`, which the user gave to `option`, selects no `what`. For an argument without a flag,
    /// `option` is a noun such as `the key`.
    pub fn warn_unmatched(&self, option: &str, values: impl IntoIterator<Item = impl Display>, what: &str) {
        for value in values {
            self.warn(format!("{option} {} selects no {what}", text::shell_quote(&value.to_string())));
        }
    }

    /// Writes a `hint:` line to stderr.
    pub fn hint(&self, text: impl Display) {
        self.aside(Priority::Warning, "hint: ", AnsiColor::Cyan, &text);
    }

    /// Writes a failure and its hints to stderr.
    pub fn report(&self, failure: &Failure) {
        if failure.exit != Exit::Ok {
            self.aside(Priority::Error, "fencepost: ", AnsiColor::Red, failure);
            if failure.is_login
                && let Some(Ok(settings)) = self.settings.get()
            {
                settings.login_remarks.iter().for_each(|remark| self.hint(remark));
            }
            failure.hint.iter().for_each(|hint| self.hint(hint));
        }
    }

    fn aside(&self, priority: Priority, label: &str, color: AnsiColor, text: &dyn Display) {
        let has_color = self.options.color.applies(io::stderr().is_terminal());
        let style =
            if has_color && !label.is_empty() { color.on_default().bold() } else { Default::default() };
        let line = format!("{}{style}{label}{style:#}{}", priority.prefix(), text::escape(&text.to_string()));
        let line = terminal::stderr_width().map(|screen| wrap::message(&line, screen)).unwrap_or(line) + "\n";
        // If stderr is closed, the exit code still reports a failure.
        let _ = io::stderr().write_all(line.as_bytes());
    }

    /// A bar with rate and time left, or a spinner if the total is unknown. It is drawn only if stderr is a terminal,
    /// and is erased when dropped.
    pub fn progress(&self, label: &str, total: Option<u64>) -> ProgressBar {
        let (bar, template) = match total {
            Some(total) => (
                ProgressBar::new(total),
                "{prefix} {wide_bar} {human_pos}/{human_len} {per_sec:0} ETA {eta} {msg}",
            ),
            None => (ProgressBar::no_length(), "{spinner} {prefix} {elapsed} {wide_msg}"),
        };
        bar.set_style(ProgressStyle::with_template(template).expect("a valid template"));
        let bar = bar.with_prefix(text::escape(label).to_string()).with_finish(ProgressFinish::AndClear);
        if !bar.is_hidden() {
            bar.enable_steady_tick(Duration::from_millis(100));
        }
        bar
    }

    /// Whether to carry out `plan`. Under `--dry-run` it prints the plan and returns `false`.
    ///
    /// Fails if the plan is dangerous and neither `--yes` nor the user at a terminal confirms it.
    pub fn approve(&self, plan: &Plan) -> Result<bool, Failure> {
        assert!(self.spec.changes, "CL4: {} lacks --dry-run", self.spec.path);
        if self.is_dry_run() {
            self.printer.replace(Printer::new(DryRun::spec(self.spec.path), &self.options));
            return self.print(&plan.view).map(|()| false);
        }
        if !plan.is_dangerous || self.options.change.yes {
            return Ok(true);
        }
        self.note(&plan.view.effect);
        if let Some(Ok(settings)) = self.settings.get() {
            self.note(format!("Cluster: {}", settings.target()));
        }
        if !io::stdin().is_terminal() || !io::stderr().is_terminal() {
            return Err(Failure::usage("this needs a confirmation, and there is no terminal to ask on")
                .hint("add --yes to confirm, or --dry-run to see the requests"));
        }
        write!(io::stderr(), "Continue? [y/N] ")?;
        let mut reply = String::new();
        io::stdin().read_line(&mut reply)?;
        match reply.trim().to_lowercase().as_str() {
            "y" | "yes" => Ok(true),
            _ => {
                Err(Failure::usage("not confirmed; nothing was changed").hint("--dry-run shows the requests"))
            }
        }
    }

    /// Reports what a view lacks, and fails unless that is nothing.
    pub fn require_complete(&self, omissions: &[Omission]) -> Result<(), Failure> {
        const MESSAGE: &str = "the output is incomplete";
        omissions.iter().for_each(|omission| self.warn(omission));
        match omissions.first().map(|omission| omission.error_code) {
            None => Ok(()),
            Some(None) => Err(Failure::unreachable(MESSAGE)),
Some(Some(code)) if code == ErrorCode::LeaderNotAvailable.code() => Err(Failure::new(Exit::Refused, &MESSAGE)
.hint("the broker's log says why a partition is offline; for a damaged log, see `fencepost repair --help`")),
            Some(Some(code)) => Err(Failure::refused(MESSAGE, fencepost_client::requests::code(code), None)),
        }
    }

    /// The failure for a name that the cluster does not know, with a similar name as its hint.
    pub async fn not_found(&self, kind: Name, name: &str) -> Failure {
        self.with_suggestion(Failure::not_found(kind, name)).await
    }

    pub(crate) async fn with_suggestion(&self, mut failure: Failure) -> Failure {
        let Some((kind, name)) = failure.unknown.take() else { return failure };
        let Ok(inspector) = self.inspector().await else { return failure };
        failure
            .hint(format!("`fencepost {}` shows those that you may see", kind.listing()))
            .suggest(similar(&name, kind.all(&inspector).await))
    }
}
