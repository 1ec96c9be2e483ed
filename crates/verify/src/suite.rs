//! The order of the runs: two without faults, and then one for each fault.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use crate::error::Error;
use crate::fault::Fault;
use crate::judge::evidence::Evidence;
use crate::judge::report::{Case, Finding, Report, Status};
use crate::judge::story::{judge, unfit, unsteady};
use crate::plan::Plan;
use crate::run::script::{Setting, run};

/// A run mostly waits for the client's timers, so several fit on one core.
const JOBS: usize = 4;
/// An application that takes longer to start is short of processor time.
const QUICK_STARTUP_MAX: Duration = Duration::from_secs(4);
const FAILURES_MAX: usize = 3;
/// How often a run is tried alone after its output was wrong beside others.
const REPEATS_MAX: usize = 3;

/// News of a test under way.
pub enum Progress<'a> {
    /// Something begins that may take a while.
    Begun(&'a str),
    /// A fault is done with: its result, its number, and the number of all.
    Judged(&'a Case, usize, usize),
}

/// Carries out a test. It ends early once `is_interrupted` is set.
pub fn verify(
    plan: &Plan,
    is_interrupted: &AtomicBool,
    show: &dyn Fn(Progress<'_>),
) -> Result<Report, Error> {
    let setting =
        Setting { plan, reference: None, stall: plan.stall, is_cancelled: &|| is_interrupted.load(SeqCst) };
    show(Progress::Begun("running without faults"));
    let reference = run(setting, None)?;
    let report = |runs| Ok(Report::new(plan.input.records.len(), reference.output.len(), runs));
    if let Some(case) = unfit(&plan.compare, &reference) {
        return report(vec![case]);
    }
    let setting = Setting { reference: Some(&reference), ..setting };
    show(Progress::Begun("running without faults, in other batches"));
    let second = run(setting, None)?;
    if let Some(case) = unsteady(&plan.compare, &reference, &second) {
        return report(vec![case]);
    }

    let faults = if plan.faults.is_empty() { faults_for(&reference) } else { plan.faults.clone() };
    let cases = faults.iter().map(|fault| Case::new(fault, Status::NotRun)).collect();
    let mut suite = Suite { setting, reference: &reference, faults: &faults, cases, show };
    let is_quick = reference.startup.min(second.startup) <= QUICK_STARTUP_MAX;
    let jobs = plan.jobs.unwrap_or(if is_quick { JOBS } else { 1 }).min(faults.len());
    suite.run(jobs)?;
    report(suite.cases)
}

/// Kills at requests that the application never sends are not worth a line.
fn faults_for(reference: &Evidence) -> Vec<Fault> {
    let mut faults = Fault::all();
    faults.retain(
        |it| !matches!(it, Fault::KillBefore(api) | Fault::KillAfter(api) if !reference.habits.sends(*api)),
    );
    faults
}

struct Suite<'a> {
    setting: Setting<'a>,
    reference: &'a Evidence,
    faults: &'a [Fault],
    cases: Vec<Case>,
    show: &'a dyn Fn(Progress<'_>),
}

impl Suite<'_> {
    fn run(&mut self, mut jobs: usize) -> Result<(), Error> {
        while let Some(&next) = self.pending().first()
            && !self.has_seen_enough()
        {
            if jobs == 1 {
                self.record(next, attempt(self.setting, self.reference, self.faults[next])?);
            } else if let Some((index, suspicion)) = self.run_together(jobs)? {
                let case = self.confirm(self.faults[index], suspicion)?;
                if case.status != Status::Failed {
                    jobs = 1;
                }
                self.record(index, case);
            }
        }
        Ok(())
    }

    /// Runs the pending faults until one goes wrong, and returns that one.
    fn run_together(&mut self, jobs: usize) -> Result<Option<(usize, Case)>, Error> {
        let (pending, next, is_over) = (self.pending(), AtomicUsize::new(0), AtomicBool::new(false));
        let Self { setting: alone, reference, faults, .. } = *self;
        let is_cancelled = || is_over.load(SeqCst) || (alone.is_cancelled)();
        // A stall gets its full time when it is repeated.
        let setting = Setting { stall: alone.stall / 3, is_cancelled: &is_cancelled, ..alone };
        let work = |results: mpsc::Sender<_>| {
            while let Some(&index) = pending.get(next.fetch_add(1, SeqCst))
                && !is_over.load(SeqCst)
            {
                drop(results.send((index, attempt(setting, reference, faults[index]))));
            }
        };
        thread::scope(|scope| {
            let (sender, results) = mpsc::channel();
            for sender in vec![sender; jobs] {
                scope.spawn(|| work(sender));
            }
            for (index, result) in results {
                match result {
                    Ok(case) if matches!(case.status, Status::Passed | Status::NotHit) => {
                        self.record(index, case)
                    }
                    wrong => {
                        is_over.store(true, SeqCst);
                        return wrong.map(|case| Some((index, case)));
                    }
                }
            }
            Ok(None)
        })
    }

    /// Runs may have disturbed each other through a port, a file or the processor (VF4).
    fn confirm(&self, fault: Fault, suspicion: Case) -> Result<Case, Error> {
        (self.show)(Progress::Begun(&format!("repeating {fault} alone")));
        let had_wrong_output = suspicion.finding.is_some_and(|it| it != Finding::Stall);
        for _ in 0..REPEATS_MAX {
            let case = attempt(self.setting, self.reference, fault)?;
            if case.status == Status::Failed || !had_wrong_output {
                return Ok(case);
            }
        }
        let hint = Some(
            "the application has a race, or its copies share a file; --jobs 1 rules out the latter".into(),
        );
        Ok(Case { status: Status::CannotJudge, finding: None, hint, ..suspicion }
            .because("the output was wrong beside other runs, but not alone"))
    }

    fn record(&mut self, index: usize, case: Case) {
        self.cases[index] = case;
        (self.show)(Progress::Judged(
            &self.cases[index],
            self.cases.len() - self.pending().len(),
            self.cases.len(),
        ));
    }

    fn pending(&self) -> Vec<usize> {
        (0..self.cases.len()).filter(|index| self.cases[*index].status == Status::NotRun).collect()
    }

    /// One mistake fails many runs, and each stall takes long.
    fn has_seen_enough(&self) -> bool {
        let wrong = self.cases.iter().filter(|it| matches!(it.status, Status::Failed | Status::CannotJudge));
        let has_stalled = self.cases.iter().any(|it| it.finding == Some(Finding::Stall));
        !self.setting.plan.keeps_going && (has_stalled || wrong.count() >= FAILURES_MAX)
    }
}

fn attempt(setting: Setting<'_>, reference: &Evidence, fault: Fault) -> Result<Case, Error> {
    if let Some(reason) = reference.habits.immunity(fault) {
        return Ok(Case::new(fault, Status::NotHit).because(reason));
    }
    let Plan { compare, repeat: (before, after), .. } = setting.plan;
    let case = judge(compare, fault, reference, &run(setting, Some(fault))?);
    Ok(Case { repeat: Some(format!("{before} --fault {fault} {after}")), ..case })
}
