//! Which parts a release runs, and at what size.

use anyhow::Result;

use crate::nightly::parts::{self, Job, PARTS};

/// The part that builds the executable. It always runs, and takes seconds if nothing has changed.
pub const BUILD: &str = "dist";
/// This part always runs too, because its database changes.
pub const ADVISORIES: &str = "advisories";

/// A part, its effort, and further options that shorten it.
type Row = (&'static str, f64, &'static str);

/// The parts that must pass on the released sources, in order of harm: lost or repeated records, then clients that stop working, then
/// cost. Those that need the machine to themselves come late, because they wait for the parts that compute.
const SELECTION: &[Row] = &[
    (BUILD, 1.0, ""),
    (ADVISORIES, 1.0, ""),
    ("ci", 1.0, ""),
    // These run only if a document has changed since the part that includes them passed.
    ("links", 1.0, ""),
    ("covers", 1.0, ""),
    ("docs", 1.0, ""),
    ("monitoring", 1.0, ""),
    ("tools", 1.0, ""),
    ("chart-lint", 1.0, ""),
    ("quick-secure", 1.0, ""),
    ("page-tests", 1.0, ""),
    ("table-tests", 1.0, ""),
    ("backup-page", 1.0, ""),
    // The parts that guard records or one of the two promises.
    ("power", 0.1, ""),
    ("sim", 0.05, ""),
    ("late-commit", 1.0, ""),
    ("overtaking-commit", 1.0, ""),
    ("delayed-requests", 1.0, ""),
    ("two-phase", 1.0, ""),
    ("remedies", 1.0, ""),
    ("restarts", 0.3, ""),
    ("crash", 0.1, ""),
    ("full-disk", 1.0, ""),
    ("damage", 0.05, ""),
    ("swap", 0.1, ""),
    ("backup-full", 0.5, ""),
    ("machines", 0.05, ""),
    ("cluster-newest", 0.1, ""),
    ("share-kills", 0.1, ""),
    ("released-docs", 1.0, ""),
    ("stored-settings", 1.0, ""),
    ("conformance", 1.0, ""),
    ("conformance-secure", 1.0, ""),
    ("groups-tool", 1.0, ""),
    ("transactions-tool", 1.0, ""),
    ("packages", 1.0, ""),
    ("exactly-once-full", 0.1, ""),
    // Kafka's gauge would take five minutes to move.
    ("hanging", 0.25, "--scenario fencepost"),
    // It takes seconds, and only it shows what the shipped build costs.
    ("bench-counts", 1.0, ""),
];

/// The effort of each other nightly part, unless [`SHORTENED`] has a row for it.
const LOW_EFFORT: f64 = 0.1;

/// The other parts that the low effort alone would leave long, or too short. The benchmarks come last, because they rewrite pages in
/// the copy of the tree.
const SHORTENED: &[Row] = &[
    ("ecosystem", 0.5, ""),
    ("verify-full", 0.15, ""),
    ("quick-kafka-tests", 1.0, ""),
    ("systemd-short", 1.0, ""),
    ("chart-short", 1.0, ""),
    ("dev", LOW_EFFORT, "--rounds 100"),
    ("history-full", LOW_EFFORT, "--rounds 5"),
    ("cluster-full", LOW_EFFORT, "--percent 25"),
    ("machines-2ms", LOW_EFFORT, "--percent 30"),
    ("machines-20ms", LOW_EFFORT, "--percent 30"),
    ("suites", LOW_EFFORT, "--client franz-go"),
    ("mutants", 0.02, ""),
    ("bench-backup", LOW_EFFORT, "--quick"),
];

/// The rest leaves these to the nightly run. They take an hour to build, or they measure. The sizes apply if one is named.
const ONLY_AT_NIGHT: &[Row] = &[
    ("arm64", LOW_EFFORT, ""),
    ("mutate", 0.05, ""),
    ("bench", LOW_EFFORT, "--quick"),
    ("bench-builds", LOW_EFFORT, ""),
    ("bench-scripts", LOW_EFFORT, ""),
    ("bench-compaction", LOW_EFFORT, ""),
    ("bench-metadata", LOW_EFFORT, ""),
    ("bench-authorizer", LOW_EFFORT, ""),
    ("bench-security", LOW_EFFORT, "--runs 1"),
    ("bench-failover", LOW_EFFORT, "--runs 1"),
    ("bench-tiered", LOW_EFFORT, "--quick"),
    ("bench-silence", LOW_EFFORT, "--runs 1"),
    ("cluster-measured", LOW_EFFORT, "--rounds 1"),
    ("exactly-once-measured", LOW_EFFORT, ""),
];

/// The jobs that must pass on the released sources.
pub fn check() -> Result<Vec<Job>> {
    SELECTION.iter().map(job).collect()
}

/// Most other nightly parts, in a short form. A release does not need them.
pub fn rest() -> Result<Vec<Job>> {
    let has_row = |name| rows().any(|row| row.0 == name);
    let others = PARTS.iter().filter(|part| part.is_nightly() && !has_row(part.name));
    others.map(|part| Ok(Job::new(part, LOW_EFFORT))).chain(SHORTENED.iter().map(job)).collect()
}

/// The parts with these names, each at the size that a release gives it.
pub fn named(names: &[String]) -> Result<Vec<Job>> {
    let find = |name: &String| match rows().find(|row| row.0 == name) {
        Some(row) => job(row),
        None => Ok(Job::new(parts::find(name)?, LOW_EFFORT)),
    };
    names.iter().map(find).collect()
}

fn rows() -> impl Iterator<Item = &'static Row> {
    SELECTION.iter().chain(SHORTENED).chain(ONLY_AT_NIGHT)
}

fn job(&(name, effort, options): &Row) -> Result<Job> {
    Ok(Job { part: parts::find(name)?, effort, options })
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    fn all() -> Vec<Job> {
        [check().unwrap(), rest().unwrap(), ONLY_AT_NIGHT.iter().map(|row| job(row).unwrap()).collect()]
            .concat()
    }

    #[test]
    fn every_nightly_part_is_in_one_list() {
        let jobs = all();
        for part in PARTS.iter().filter(|part| part.is_nightly()) {
            assert_eq!(jobs.iter().filter(|job| job.part.name == part.name).count(), 1, "{}", part.name);
        }
    }

    #[test]
    fn every_short_form_parses() {
        for job in all() {
            let line = [vec!["xtask".into()], job.arguments(), job.seed_arguments(7)].concat();
            assert!(crate::Task::try_parse_from(&line).is_ok(), "{line:?}");
        }
    }

    // Otherwise a changed page would leave the pass of the whole part standing, and its tests would not run at all.
    #[test]
    fn the_check_has_each_part_that_repeats_tests_of_pages() {
        for part in PARTS.iter().filter(|part| part.repeats_pages) {
            assert!(SELECTION.iter().any(|row| row.0 == part.name), "{}", part.name);
        }
    }

    // The exception spends its time on builds.
    #[test]
    fn a_long_part_of_the_rest_is_shortened() {
        let mut jobs = rest().unwrap();
        jobs.retain(|job| {
            job.limit().as_secs() > 3_600 && job.arguments() == Job::new(job.part, 1.0).arguments()
        });
        assert_eq!(jobs.iter().map(|job| job.part.name).collect::<Vec<_>>(), ["package"]);
    }
}
