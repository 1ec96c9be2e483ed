//! Cuts a run down, and finds a small cut that still fails.

use std::cell::RefCell;
use std::collections::BTreeSet;

/// The most runs of one search.
const RUNS_MAX: u32 = 300;
/// A smaller run has other timing, so it gets several tries to fail.
const TIMINGS: u64 = 4;
const STEPS: [u64; 6] = [1, 2, 3, 5, 8, 16];

/// What is left of a run. The seed still decides everything else. The default leaves it whole.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cut {
    /// The actors, kinds of fault and settings that stay; `None` for all.
    pub only: Option<BTreeSet<String>>,
    /// The most transactions, batches, commands or cluster faults of each actor.
    pub steps: Option<u64>,
    /// Each value gives other delays.
    pub timing: u64,
    /// The parts that the run has.
    kept: RefCell<BTreeSet<String>>,
}

impl Cut {
    /// See the fields.
    pub fn new(only: Option<BTreeSet<String>>, steps: Option<u64>, timing: u64) -> Self {
        Self { only, steps, timing, kept: RefCell::default() }
    }

    /// Whether a part that the seed has drawn stays.
    pub(crate) fn keeps(&self, part: &str) -> bool {
        let keeps = self.only.as_ref().is_none_or(|only| only.contains(part));
        if keeps {
            self.kept.borrow_mut().insert(part.to_owned());
        }
        keeps
    }

    /// How many of `drawn` steps stay.
    pub(crate) fn steps(&self, drawn: u64) -> u64 {
        self.steps.map_or(drawn, |steps| steps.min(drawn))
    }

    /// The parts that the run has had so far.
    pub fn parts(&self) -> Vec<String> {
        self.kept.borrow().iter().cloned().collect()
    }

    /// The arguments that select it.
    pub fn arguments(&self) -> Vec<String> {
        let only =
            self.only.as_ref().map(|only| format!("--only={}", Vec::from_iter(only.clone()).join(",")));
        let steps = self.steps.map(|steps| format!("--steps={steps}"));
        let timing = (self.timing > 0).then(|| format!("--timing={}", self.timing));
        [only, steps, timing].into_iter().flatten().collect()
    }

    /// Takes parts and steps away from the cut of a failed run, for as long as `fails` holds.
    pub fn shrink(&self, fails: impl FnMut(&Self) -> bool) -> Self {
        let best = Self::new(Some(self.kept.borrow().clone()), self.steps, self.timing);
        let mut search = Search { best, fails, runs_left: RUNS_MAX };
        loop {
            let before = search.best.clone();
            search.drop_parts();
            search.drop_steps();
            if search.best == before {
                return search.best;
            }
        }
    }
}

struct Search<F> {
    best: Cut,
    fails: F,
    runs_left: u32,
}

impl<F: FnMut(&Cut) -> bool> Search<F> {
    /// Tries without each quarter of the parts, then without ever smaller pieces.
    fn drop_parts(&mut self) {
        let parts = |cut: &Cut| Vec::from_iter(cut.only.clone().unwrap_or_default());
        let mut size = parts(&self.best).len().div_ceil(4);
        while size > 0 {
            for piece in parts(&self.best).chunks(size) {
                let rest = parts(&self.best).into_iter().filter(|part| !piece.contains(part));
                self.accept(Some(rest.collect()), self.best.steps);
            }
            size /= 2;
        }
    }

    fn drop_steps(&mut self) {
        for steps in STEPS {
            if self.best.steps.is_some_and(|best| best <= steps)
                || self.accept(self.best.only.clone(), Some(steps))
            {
                return;
            }
        }
    }

    fn accept(&mut self, only: Option<BTreeSet<String>>, steps: Option<u64>) -> bool {
        let first = self.best.timing;
        for timing in [first].into_iter().chain((0..TIMINGS).filter(|it| *it != first)) {
            let Some(runs_left) = self.runs_left.checked_sub(1) else { break };
            self.runs_left = runs_left;
            let candidate = Cut::new(only.clone(), steps, timing);
            if (self.fails)(&candidate) {
                self.best = candidate;
                return true;
            }
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_parts(count: u32) -> Cut {
        let cut = Cut::default();
        (0..count).for_each(|number| assert!(cut.keeps(&format!("p{number}"))));
        cut
    }

    /// The failure needs two parts and three steps. Without `p5` it also needs another timing.
    #[test]
    fn only_what_the_failure_needs_is_left() {
        let fails = |cut: &Cut| {
            let has = |part: &str| cut.only.as_ref().unwrap().contains(part);
            has("p3") && has("p17") && cut.steps(100) >= 3 && (has("p5") || cut.timing == 2)
        };
        assert_eq!(with_parts(20).shrink(fails).arguments(), ["--only=p17,p3", "--steps=3", "--timing=2"]);
    }

    #[test]
    fn a_search_is_bounded() {
        let mut runs = 0;
        let shrunk = with_parts(200).shrink(|_| {
            runs += 1;
            false
        });
        assert_eq!((runs, shrunk.only.unwrap().len()), (RUNS_MAX, 200));
    }
}
