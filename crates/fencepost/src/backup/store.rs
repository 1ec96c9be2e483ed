//! What the commands share: the store's argument, a point as output, and the exit codes.

use std::rc::Rc;
use std::time::Duration;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use fencepost_backup::edge::open_bucket;
use fencepost_backup::{Error, Head, Store};
use fencepost_cli::prelude::*;
use fencepost_inspect::text;

use super::memory::Memory;
use super::operator::Operator;

const GUIDE: &str = "`fencepost help backups` has the manual";
pub const POINT_TABLE: &[Table] =
    &[Table::new("", "point TIME=!time_ms partitions size_bytes excluded_topics doubtful +cluster_id")];

fencepost_inspect::view! {
    pub struct Point {
        /// Its number. Saved progress takes numbers too, so there can be gaps.
        point: u64,
        /// When its cut was read, by the backup's clock.
        time_ms: i64,
        /// The number of partitions, including the internal ones.
        partitions: u64,
        /// What a restore reads. Points share most of it.
        size_bytes: u64,
        /// The id of the source's cluster.
        cluster_id: String,
        /// The number of topics that the backup was told to leave out.
        excluded_topics: u64,
        /// Whether an unclean election could not be ruled out, so that it may lack records.
        doubtful: bool,
    }
}

impl From<Head> for Point {
    fn from(head: Head) -> Self {
        let Head { number, time_ms, partitions, bytes, cluster_id, excluded_topics, is_doubtful, .. } = head;
        Self {
            point: number,
            time_ms,
            partitions,
            size_bytes: bytes,
            cluster_id,
            excluded_topics,
            doubtful: is_doubtful,
        }
    }
}

#[derive(Args)]
pub struct Location {
    /// A directory, or s3://BUCKET/PREFIX with AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and AWS_ENDPOINT_URL.
    #[arg(value_name = "STORE", value_parser = NonEmptyStringValueParser::new())]
    store: String,
}

impl Location {
    pub fn open(&self, writes: bool) -> Result<(Store, Rc<Operator>), Failure> {
        let operator = Rc::new(Operator::new());
        Ok((Store::new(open_bucket(&self.store, writes).map_err(failure)?, operator.clone()), operator))
    }

    pub fn memory(&self) -> Option<Memory> {
        Memory::of(&self.store)
    }
}

/// Says how a time was read. A time on the wall that is read as UTC can lie after the mistake that a restore is to undo.
pub fn tell_time(session: &Session, at_ms: i64) {
    let time = text::exact_timestamp(at_ms);
    match text::now_ms().saturating_sub(at_ms) {
        age_ms @ 0.. => session.note(format!(
            "--at is {time}, {} ago; a time without a zone is read as UTC",
            text::duration(age_ms)
        )),
        age_ms => session.warn(format!(
            "--at is {time}, which is {} in the future, so it stands for the newest point; a time without a zone is read as \
             UTC, and one with a zone ends like +01:00",
            text::duration(age_ms.saturating_neg())
        )),
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "the enum may grow")]
pub fn failure(error: Error) -> Failure {
    match error {
        Error::Source(error) => error.into(),
        Error::Denied(_) => Failure::new(Exit::Refused, &error).hint("`fencepost help backups` lists the rights of a backup"),
        Error::Damage(_) => Failure::found(error).hint(
            "restore another point with --point, or leave the damaged topics out with --exclude; `fencepost backup verify` checks all points",
        ),
        Error::Unsettled(_) => Failure::found(format!("no point was written: {error}")).hint(GUIDE),
        _ => Failure::local(error).hint(GUIDE),
    }
}

pub fn millis(duration: Duration) -> i64 {
    // Sums of it and a time must not overflow.
    duration.as_millis().min(1 << 60) as i64
}
