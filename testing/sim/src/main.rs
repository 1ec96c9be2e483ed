//! `fencepost-sim`: runs consecutive seeds and all saved ones, or traces a single seed.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use clap::Parser;
use fencepost_sim::cut::Cut;
use fencepost_sim::runner::{self, Run};
use fencepost_sim::scenarios::Scenario;
use fencepost_sim::trace::Trace;

/// The simulator: the engine on a simulated disk, network and clock.
#[derive(Parser, Clone, Debug)]
struct Options {
    /// How many consecutive seeds of each scenario. Without --scenario, those with three brokers run a part of them.
    #[arg(long, default_value_t = 200)]
    seeds: u64,
    /// Run new seeds for this long instead, with an equal share of the time for each scenario.
    #[arg(long, conflicts_with = "seed")]
    minutes: Option<u64>,
    /// With --minutes: go on until each scenario has had this many seeds, however busy the machine is.
    #[arg(long, requires = "minutes")]
    seeds_min: Option<u64>,
    /// The first of these seeds.
    #[arg(long, default_value_t = 0)]
    base: u64,
    /// Run only this seed.
    #[arg(long)]
    seed: Option<u64>,
    /// Run only this scenario.
    #[arg(long)]
    scenario: Option<String>,
    /// Run each of these seeds once. The second run only shows that the first can be repeated.
    #[arg(long)]
    once: bool,
    /// Run the saved seeds once, and only the others twice.
    #[arg(long)]
    saved_once: bool,
    /// With --seed: print what happens, line by line, and what the engine logs.
    #[arg(long)]
    trace: bool,
    /// With --seed: print only the faults and what the clients saw.
    #[arg(long, requires = "seed", conflicts_with = "trace")]
    story: bool,
    /// With --seed: keep only these actors, faults and settings.
    #[arg(long, requires = "seed", value_name = "PART,...")]
    only: Option<String>,
    /// With --seed: stop each actor after this many steps.
    #[arg(long, requires = "seed")]
    steps: Option<u64>,
    /// With --seed: draw other delays.
    #[arg(long, requires = "seed", default_value_t = 0)]
    timing: u64,
    /// With --seed and --scenario: write what the clients saw to this file, for fencepost-history.
    #[arg(long, requires_all = ["seed", "scenario"], value_name = "FILE")]
    history: Option<PathBuf>,
    /// Print how often each outcome and path was reached.
    #[arg(long)]
    marks: bool,
    /// Do not cut the first failure down.
    #[arg(long)]
    no_shrink: bool,
}

/// Begins the line that names the kind of a failure.
const KIND: &str = "kind of failure: ";
/// The most lines of a shrunken run that are shown.
const STORY_LINES_MAX: usize = 60;

/// The directory of seeds that once found a bug.
const SAVED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/seeds");

/// How many runs there are, and how many have passed.
static RUNS: AtomicUsize = AtomicUsize::new(0);
static PASSED: AtomicUsize = AtomicUsize::new(0);
static MARKS: Mutex<BTreeMap<String, u64>> = Mutex::new(BTreeMap::new());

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
    report_failures(options.clone());
    if let Some(seed) = options.seed {
        RUNS.store(scenarios.len(), Ordering::Relaxed);
        for scenario in scenarios {
            play_one(Run { scenario, seed }, options)?;
        }
        return Ok(summarise(options));
    }
    let passes = if options.once { Run::passes_once } else { Run::passes };
    let times = if options.once { "once" } else { "twice" };
    if let Some(minutes) = options.minutes {
        println!("seeds from {} for {minutes} minutes, each {times}", options.base);
        let seeds_min = options.seeds_min.unwrap_or(1);
        play_for(Duration::from_mins(minutes), &scenarios, options.base, seeds_min, passes);
        return Ok(summarise(options));
    }
    let seeds = options.base..options.base + options.seeds;
    println!("seeds {} to {}, each {times}", seeds.start, seeds.end.saturating_sub(1));
    let step = |scenario: Scenario| if options.scenario.is_some() { 1 } else { scenario.seed_step() };
    let consecutive = scenarios
        .iter()
        .flat_map(|&scenario| seeds.clone().step_by(step(scenario)).map(move |seed| Run { scenario, seed }));
    let saved = runner::saved(Path::new(SAVED))?;
    let saved = saved.into_iter().filter(|run| scenarios.contains(&run.scenario));
    let saved_passes = if options.saved_once { Run::passes_once } else { passes };
    let runs: Vec<_> =
        consecutive.map(|run| (run, passes)).chain(saved.map(|run| (run, saved_passes))).collect();
    RUNS.store(runs.len(), Ordering::Relaxed);
    play_all(&runs);
    Ok(summarise(options))
}

fn play_one(run: Run, options: &Options) -> Result<(), String> {
    if options.trace {
        let subscriber = tracing_subscriber::fmt()
            .without_time()
            .with_max_level(tracing_subscriber::filter::LevelFilter::DEBUG);
        // It is set already if this is not the first scenario.
        let _ = subscriber.with_writer(std::io::stdout).try_init();
    }
    let only = options.only.as_ref().map(|only| only.split_terminator(',').map(str::to_owned).collect());
    let cut = Cut::new(only, options.steps, options.timing);
    let has_passed = if options.trace || options.story || options.once || cut != Cut::default() {
        let trace = if options.story { Trace::story() } else { Trace::new(options.trace) };
        let summary = catch_unwind(AssertUnwindSafe(|| run.play_with(trace.of(cut))));
        summary.iter().filter(|_| options.trace).for_each(|summary| println!("{summary:?}"));
        summary.is_ok()
    } else {
        run.passes()
    };
    count(has_passed);
    write_history(options)
}

/// Adds this thread's latest run to the totals.
fn count(has_passed: bool) {
    PASSED.fetch_add(usize::from(has_passed), Ordering::Relaxed);
    let mut totals = MARKS.lock().expect("counting does not panic");
    for (mark, count) in runner::notebook().map(|notebook| notebook.marks.take()).unwrap_or_default() {
        *totals.entry(mark).or_default() += count;
    }
}

fn write_history(options: &Options) -> Result<(), String> {
    let (Some(path), Some(notebook)) = (&options.history, runner::notebook()) else { return Ok(()) };
    let lines = fencepost_history::to_json_lines(&notebook.history.borrow());
    std::fs::write(path, lines).map_err(|error| format!("{}: {error}", path.display()))
}

fn play_all(runs: &[(Run, fn(Run) -> bool)]) {
    let next = AtomicUsize::new(0);
    on_each_core(&|| {
        while let Some((run, passes)) = runs.get(next.fetch_add(1, Ordering::Relaxed)) {
            count(passes(*run));
        }
    });
}

/// Plays seeds until `span` is over and each scenario has had `seeds_min` of them.
#[expect(clippy::disallowed_methods, reason = "the clock is outside the simulation")]
fn play_for(span: Duration, scenarios: &[Scenario], base: u64, seeds_min: u64, passes: fn(Run) -> bool) {
    let began = Instant::now();
    let shares = Mutex::new(vec![(Duration::ZERO, base); scenarios.len()]);
    let lock = || shares.lock().expect("counting does not panic");
    on_each_core(&|| {
        loop {
            let mut shares = lock();
            let Some(at) = next_scenario(&shares, began.elapsed() < span, base + seeds_min) else { return };
            let (run, started) = (Run { scenario: scenarios[at], seed: shares[at].1 }, Instant::now());
            shares[at].1 += 1;
            drop(shares);
            RUNS.fetch_add(1, Ordering::Relaxed);
            count(passes(run));
            lock()[at].0 += started.elapsed();
        }
    });
    for (scenario, (_, next)) in scenarios.iter().zip(lock().iter()) {
        println!("{:>10}  {}", next - base, scenario.name());
    }
}

/// The scenario that has had the least time. A share is that time and the next seed. When the time is over, only the scenarios
/// that have not reached `end_seed` go on.
fn next_scenario(shares: &[(Duration, u64)], has_time: bool, end_seed: u64) -> Option<usize> {
    (0..shares.len()).filter(|at| has_time || shares[*at].1 < end_seed).min_by_key(|at| shares[*at])
}

/// Each run is single-threaded.
#[expect(clippy::disallowed_methods, reason = "the threads are outside the simulation")]
fn on_each_core(work: &(dyn Fn() + Sync)) {
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(work);
        }
    });
}

/// Installs a panic hook that prints the replay command, and shrinks the first failure. With `panic = "abort"` it also
/// prints the summary.
fn report_failures(options: Options) {
    let say = std::panic::take_hook();
    // The lock also keeps a second failure from ending the process during the search.
    let shrinks = Mutex::new(!(options.no_shrink || options.trace || options.story));
    std::panic::set_hook(Box::new(move |panic| {
        let mut shrinks = shrinks.lock().expect("the hook does not panic");
        say(panic);
        if let (Some(run), Some(notebook)) = (runner::playing(), runner::notebook()) {
            let kind = runner::kind_of_failure(panic.payload_as_str().unwrap_or_default());
            let arguments = run.arguments(&notebook.cut).join(" ");
            println!(
                "FAILED {} seed {}; again: cargo xtask sim {arguments} --trace",
                run.scenario.name(),
                run.seed
            );
            println!("{KIND}{kind}");
            if std::mem::take(&mut *shrinks) {
                shrink(run, &notebook.cut, &kind);
            }
        }
        if cfg!(panic = "abort") {
            write_history(&options).unwrap_or_else(|sentence| eprintln!("fencepost-sim: {sentence}"));
            std::process::exit(i32::from(print_summary()));
        }
    }));
}

/// Prints a small cut of the run that fails in the same way, and its story. Each try is a process, because a failure may end it.
fn shrink(run: Run, cut: &Cut, kind: &str) {
    let replay = |cut: &Cut| {
        let output = Command::new(std::env::current_exe().ok()?)
            .args(run.arguments(cut))
            .arg("--story")
            .output()
            .ok()?;
        let [story, message] =
            [output.stdout, output.stderr].map(|it| String::from_utf8_lossy(&it).into_owned());
        story.lines().any(|line| line.strip_prefix(KIND) == Some(kind)).then_some((story, message))
    };
    println!("shrinking its {} parts", cut.parts().len());
    let small = cut.shrink(|candidate| replay(candidate).is_some());
    let Some((story, message)) = replay(&small) else { return println!("it does not fail again") };
    let mut lines: Vec<&str> = story.lines().take_while(|line| !line.starts_with("FAILED ")).collect();
    // What comes after the last evidence explains nothing.
    let last_evidence = lines.iter().rposition(|line| message.lines().any(|it| it == *line));
    lines.truncate(last_evidence.map_or(lines.len(), |at| at + 1));
    let left_out = lines.len().saturating_sub(STORY_LINES_MAX);
    if left_out > 0 {
        println!("({left_out} earlier lines are left out)");
    }
    lines[left_out..].iter().for_each(|line| println!("{line}"));
    message.lines().filter(|line| !line.starts_with("note: ")).for_each(|line| println!("{line}"));
    println!("SHRUNK to: cargo xtask sim {} --story", run.arguments(&small).join(" "));
}

fn summarise(options: &Options) -> ExitCode {
    if options.marks {
        let totals = MARKS.lock().expect("counting does not panic");
        totals.iter().for_each(|(mark, count)| println!("{count:>10}  {mark}"));
    }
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

#[cfg(test)]
mod tests {
    use super::{Duration, next_scenario};

    #[test]
    fn a_slow_scenario_gets_its_minimum_of_seeds_after_the_time_is_over() {
        let shares = [(Duration::from_secs(1), 500), (Duration::from_secs(9), 19)];
        assert_eq!(next_scenario(&shares, true, 20), Some(0));
        assert_eq!(next_scenario(&shares, false, 20), Some(1));
        assert_eq!(next_scenario(&shares, false, 19), None);
    }
}
