//! The development tasks: `cargo xtask TASK`. Each task ends with a one-line summary.

use std::process::ExitCode;

use anyhow::Result;
use clap::Parser;

mod bench;
mod book;
mod broker;
mod check;
mod ci;
mod codegen;
mod conformance;
mod cross;
mod dist;
mod fuzz;
mod interop;
mod model;
mod mutate;
mod nightly;
mod package;
mod prerequisites;
mod process;
mod python;
mod register;
mod release;
mod reports;
mod seed;
mod sim;
mod sources;
mod summary;
mod test;
mod threads;
mod tools;
mod workspace;

#[derive(Parser)]
#[command(name = "cargo xtask", about = "Builds, checks, tests and measures Fencepost")]
enum Task {
    /// Static checks: formatting, linters, dependencies, layering, documents, generated files.
    Check {
        /// The steps to run, such as clippy, deny or python; all by default. An unknown name prints the list.
        steps: Vec<String>,
    },
    /// The tests of the default members, each in its own process and with a time limit.
    Test(test::Test),
    /// The simulator of the whole engine.
    Sim(sim::Sim),
    /// The models of the transaction protocol, with their numbers of states and their stories.
    Model(model::Model),
    /// The races between threads, under many schedules.
    Threads(threads::Threads),
    /// Every scripted conversation with a broker; writes target/reports/conformance.md.
    Conformance(conformance::Conformance),
    /// Unmodified clients and Kafka's own tools against a broker.
    Interop(interop::Interop),
    /// Injects known bugs one at a time; the tests listed with each must fail. With --generated, runs cargo-mutants.
    Mutate(mutate::Mutate),
    /// Benchmarks against Apache Kafka on the same machine; writes docs/performance.md.
    Bench(bench::Bench),
    /// The broker as one static file, which loads nothing else.
    Dist(dist::Dist),
    /// Other platforms: Linux on arm64, and macOS.
    #[command(subcommand)]
    Cross(cross::Cross),
    /// The static executable, the image, the Debian package, the wheel and `cargo install`, each built and run.
    Package(package::Package),
    /// The documentation as a static site, in target/book, with the test reports.
    Book,
    /// Writes target/reports/tests.md from the `Covers:` comments beside the tests.
    Register,
    /// Writes the reference pages from the schema and the code, and a formatted copy of the generated codecs to `target/generated`.
    Codegen {
        /// Only fail where generated files are stale.
        #[arg(long)]
        check: bool,
    },
    /// Installs what the checks and the outside tests need besides Rust, or names what is missing. `ci` and `nightly` begin with this.
    Setup,
    /// Everything a change must pass: check, test, sim, conformance and the quick interop parts.
    Ci,
    /// The long runs that `ci` leaves out; writes target/reports/nightly.md.
    Nightly(nightly::Nightly),
    /// Builds the shipped executable, runs the parts that guard users on it, and records the release if all have passed.
    Release(release::Release),
    /// Coverage-guided fuzzing of the parsers.
    Fuzz(fuzz::Fuzz),
}

fn main() -> Result<ExitCode> {
    let task = Task::parse();
    prerequisites::activate()?;
    if matches!(task, Task::Ci | Task::Nightly(_)) {
        prerequisites::install()?;
        prerequisites::activate()?;
    }
    let summary = match task {
        Task::Setup => prerequisites::install()?,
        Task::Check { steps } => check::run(&steps)?,
        Task::Test(options) => test::run(&options)?,
        Task::Sim(options) => sim::run(&options)?,
        Task::Model(options) => model::run(&options)?,
        Task::Threads(options) => threads::run(&options)?,
        Task::Conformance(options) => conformance::run(&options)?,
        Task::Interop(options) => interop::run(&options)?,
        Task::Mutate(options) => mutate::run(&options)?,
        Task::Bench(options) => bench::run(&options)?,
        Task::Dist(options) => dist::run(&options)?,
        Task::Cross(platform) => cross::run(&platform)?,
        Task::Package(options) => package::run(&options)?,
        Task::Book => book::run()?,
        Task::Register => register::run()?,
        Task::Codegen { check } => generate(check)?,
        Task::Ci => ci::run(),
        Task::Nightly(options) => nightly::run(&options)?,
        Task::Release(options) => release::run(&options)?,
        Task::Fuzz(options) => fuzz::run(&options)?,
    };
    summary.finish()
}

fn generate(check: bool) -> Result<summary::Summary> {
    codegen::run(check)?;
    let line = match check {
        true => "codegen: the page of APIs is fresh",
        false => {
            check::write_reference_pages()?;
            "codegen: a copy of the codecs, the table of rights and the reference pages are written"
        }
    };
    Ok(summary::Summary { line: line.into(), passed: 1, failed: 0 })
}
