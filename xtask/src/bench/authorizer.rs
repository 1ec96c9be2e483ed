//! `cargo xtask bench authorizer`: runs the criterion benchmark in `testing/bench` and publishes its medians.

use std::fs;

use anyhow::{Context, Result, ensure};

use super::machine;
use crate::summary::Summary;
use crate::workspace;

/// The target for a decision.
const DECISION_US_MAX: f64 = 2.0;
/// The groups of the benchmark.
const SHAPES: [(&str, &str); 5] = [
    ("mixed", "25,000 topics and prefixes, 1,000 principals"),
    ("one-resource", "one topic, 100,000 principals"),
    ("one-principal", "one principal, 100,000 topics"),
    ("prefixes", "one principal, 100,000 prefixes nested five deep"),
    ("networks", "one topic and principal, 100,000 networks"),
];

/// Measures, and prints the report.
pub fn run() -> Result<Summary> {
    let results = workspace::scratch("bench-authorizer")?;
    let mut bench = workspace::cargo();
    bench.args(["bench", "--quiet", "--manifest-path", "testing/bench/Cargo.toml", "--target-dir"]);
    bench.arg(workspace::target_dir().join("criterion-build")).env("CRITERION_HOME", &results);
    ensure!(bench.status()?.success(), "the benchmark failed");
    let mut text = format!(
        "## The authorizer with 100,000 ACLs\n\n`cargo xtask bench authorizer`, on {}.\n\nMedian processor time in µs, over 100,000 different questions \
         in scattered order. The target for a decision is {DECISION_US_MAX} µs. *Model* is the list that the\nproperty tests compare the \
         index with. *Any topic* is the question of InitProducerId. *Change* copies the index and replaces one ACL.\n\n\
         | ACLs | Decision | Model | Any topic | Model | Change |\n|---|---|---|---|---|---|\n",
        machine::describe(&results)
    );
    let mut passed = 0;
    for (shape, about) in SHAPES {
        let median_us = |name: &str| -> Result<f64> {
            let file = fs::read(results.join(shape).join(name).join("new/estimates.json"))?;
            let estimates: serde_json::Value = serde_json::from_slice(&file)?;
            Ok(estimates["median"]["point_estimate"].as_f64().context("a median")? / 1_000.0)
        };
        passed += usize::from(median_us("decision")? < DECISION_US_MAX);
        text += &format!("| {about} |");
        for (name, digits) in
            [("decision", 2), ("decision-model", 0), ("any", 2), ("any-model", 0), ("change", 0)]
        {
            text += &format!(" {:.digits$} |", median_us(name)?);
        }
        text += "\n";
    }
    println!("{text}");
    let line = format!("bench: authorizer: {passed} of {} targets met", SHAPES.len());
    Ok(Summary { line, passed, failed: SHAPES.len() - passed })
}
