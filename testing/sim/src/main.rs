//! `fencepost-sim`: runs fresh seeds and all saved ones, or traces a single seed.

use std::path::Path;
use std::process::ExitCode;
use std::sync::atomic::{AtomicUsize, Ordering};

use clap::Parser;
use fencepost_sim::runner::{self, Run};
use fencepost_sim::scenarios::Scenario;

/// The simulator: the engine on a simulated disk, network and clock.
#[derive(Parser, Debug)]
struct Options {
    /// How many fresh seeds of each scenario. Without --scenario, those with three brokers run a part of them.
    #[arg(long, default_value_t = 200)]
    seeds: u64,
    /// The first fresh seed.
    #[arg(long, default_value_t = 0)]
    base: u64,
    /// Run only this seed.
    #[arg(long)]
    seed: Option<u64>,
    /// Run only this scenario.
    #[arg(long)]
    scenario: Option<String>,
    /// Run each fresh seed once. The second run only shows that the first can be repeated.
    #[arg(long)]
    once: bool,
    /// With --seed: print what happens, line by line, and what the engine logs.
    #[arg(long)]
    trace: bool,
}

/// The directory of seeds that once found a bug.
const SAVED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/seeds");

/// How many runs there are, and how many have passed.
static RUNS: AtomicUsize = AtomicUsize::new(0);
static PASSED: AtomicUsize = AtomicUsize::new(0);

fn main() -> ExitCode {
    match run(&Options::parse()) {
        Ok(code) => code,
        Err(sentence) => {
            eprintln!("fencepost-sim: {sentence}");
            ExitCode::from(2)
        }
    }
}

fn run(options: &Options) -> Result<ExitCode, String> {
    let scenarios = match &options.scenario {
        None => Scenario::ALL.to_vec(),
        Some(name) => vec![Scenario::from_name(name).ok_or_else(|| format!("there is no scenario {name}"))?],
    };
    report_failures();
    if let Some(seed) = options.seed {
        RUNS.store(scenarios.len(), Ordering::Relaxed);
        for scenario in scenarios {
            play_one(Run { scenario, seed }, options.trace);
        }
        return Ok(summarise());
    }
    let seeds = options.base..options.base + options.seeds;
    let times = if options.once { "once" } else { "twice" };
    println!("fresh seeds {} to {}, each {times}", seeds.start, seeds.end.saturating_sub(1));
    let step = |scenario: Scenario| if options.scenario.is_some() { 1 } else { scenario.seed_step() };
    let fresh = scenarios
        .iter()
        .flat_map(|&scenario| seeds.clone().step_by(step(scenario)).map(move |seed| Run { scenario, seed }));
    let saved = runner::saved(Path::new(SAVED))?;
    let runs: Vec<Run> =
        fresh.chain(saved.into_iter().filter(|run| scenarios.contains(&run.scenario))).collect();
    RUNS.store(runs.len(), Ordering::Relaxed);
    play_all(&runs, if options.once { Run::passes_once } else { Run::passes });
    Ok(summarise())
}

fn play_one(run: Run, trace: bool) {
    if trace {
        let subscriber = tracing_subscriber::fmt()
            .without_time()
            .with_max_level(tracing_subscriber::filter::LevelFilter::DEBUG);
        subscriber.with_writer(std::io::stdout).init();
        println!("{:?}", run.play(true));
        PASSED.fetch_add(1, Ordering::Relaxed);
    } else if run.passes() {
        PASSED.fetch_add(1, Ordering::Relaxed);
    }
}

/// Executes the runs in parallel. Each one is single-threaded.
#[expect(clippy::disallowed_methods, reason = "the threads are outside the simulation")]
fn play_all(runs: &[Run], passes: fn(Run) -> bool) {
    let next = AtomicUsize::new(0);
    let work = || {
        while let Some(run) = runs.get(next.fetch_add(1, Ordering::Relaxed)) {
            if passes(*run) {
                PASSED.fetch_add(1, Ordering::Relaxed);
            }
        }
    };
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(work);
        }
    });
}

/// Installs a panic hook that prints the replay command. With `panic = "abort"` it also prints the summary.
fn report_failures() {
    let say = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        say(panic);
        if let Some(run) = runner::playing() {
            println!("FAILED {} seed {}; again: {}", run.scenario.name(), run.seed, run.command());
        }
        if cfg!(panic = "abort") {
            std::process::exit(i32::from(print_summary()));
        }
    }));
}

fn summarise() -> ExitCode {
    ExitCode::from(print_summary())
}

/// Prints the summary line and returns the exit code.
fn print_summary() -> u8 {
    let (runs, passed) = (RUNS.load(Ordering::Relaxed), PASSED.load(Ordering::Relaxed));
    // With `panic = "abort"` the first failure ends the process. The remaining runs count as neither passed
    // nor failed.
    let failed = if cfg!(panic = "abort") { usize::from(passed < runs) } else { runs - passed };
    println!("{runs} seeds: {passed} passed, {failed} failed");
    u8::from(failed > 0)
}
