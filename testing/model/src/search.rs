//! The search through all states of a scenario, and the story of a claim that breaks.

use std::fmt::{self, Display, Formatter};

use stateright::{Checker, HasDiscoveries, Model};

use crate::claims::Claim;
use crate::scenario::Scenario;
use crate::world::{Step, Turn, World};

/// What a search has found.
pub struct Outcome {
    /// The number of different states that were reached.
    pub states: usize,
    /// The name of a claim that does not hold in every state.
    pub broken: Option<&'static str>,
    /// A shortest way to break it, one line for each step, and then the state of each partition.
    pub story: Vec<String>,
    /// The names of the claims that no state has shown.
    pub unreached: Vec<&'static str>,
}

impl Scenario {
    /// Visits all states, or as many as it takes to break a claim.
    pub fn search(&self) -> Outcome {
        let checker = self.clone().checker().finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();
        let mut found = checker.discoveries();
        let states = checker.unique_state_count();
        let (always, sometimes): (Vec<_>, Vec<_>) =
            self.claims.iter().partition(|claim| claim.expectation.discovery_is_failure());
        let Some(broken) = always.into_iter().find(|claim| found.contains_key(claim.name)) else {
            let unreached = sometimes.iter().map(|it| it.name).filter(|it| !found.contains_key(it)).collect();
            return Outcome { states, broken: None, story: Vec::new(), unreached };
        };
        // With several claims the checker runs on for a while, and keeps the last counterexample instead of the shortest.
        if self.claims.len() > 1 {
            return Self { claims: vec![broken.clone()], ..self.clone() }.search();
        }
        let steps = found.remove(broken.name).expect("it was found").into_actions();
        Outcome { states, broken: Some(broken.name), story: self.story(steps), unreached: Vec::new() }
    }

    fn story(&self, steps: Vec<Step>) -> Vec<String> {
        let mut turn = Turn { scenario: self, world: World::new(self), story: None };
        let mut lines = Vec::new();
        for (number, step) in (1..).zip(steps) {
            turn.story = Some(Vec::new());
            turn.take(step).expect("the search has taken this step");
            lines.push(format!("{number:>2}. {}", turn.story.take().unwrap_or_default().join("; ")));
        }
        for (index, partition) in turn.world.partitions.iter().enumerate() {
            let read: Vec<_> = partition.read_committed().iter().map(ToString::to_string).collect();
            lines.push(format!(
                "    partition {index} ends at offset {}, its last stable offset is {}, and readers see [{}]",
                partition.states.map_end_offset(),
                partition.last_stable_offset(),
                read.join(", ")
            ));
        }
        lines
    }
}

impl Model for Scenario {
    type State = World;
    type Action = Step;

    fn init_states(&self) -> Vec<World> {
        vec![World::new(self)]
    }

    fn actions(&self, world: &World, steps: &mut Vec<Step>) {
        world.steps(self, steps);
    }

    fn next_state(&self, world: &World, step: Step) -> Option<World> {
        let mut turn = Turn { scenario: self, world: world.clone(), story: None };
        turn.take(step)?;
        Some(turn.world)
    }

    fn properties(&self) -> Vec<Claim> {
        self.claims.clone()
    }
}

impl Display for Outcome {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{} states", self.states)?;
        match self.broken {
            Some(claim) => write!(f, ", and \"{claim}\" is broken:\n{}", self.story.join("\n")),
            None if self.unreached.is_empty() => write!(f, ", and all claims hold"),
            None => write!(f, ", and none in which {}", self.unreached.join(", or ")),
        }
    }
}
