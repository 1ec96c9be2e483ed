//! What the commands share: the store's argument, a point as output, and the exit codes.

use std::rc::Rc;
use std::time::Duration;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use fencepost_backup::edge::open_bucket;
use fencepost_backup::{Error, Head, Store};
use fencepost_cli::prelude::*;

use super::operator::Operator;

const GUIDE: &str = "`fencepost help backups` has the manual";
pub const POINT_TABLE: &[Table] = &[Table::new("", "point time_ms partitions size_bytes +cluster_id")];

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
    }
}

impl From<Head> for Point {
    fn from(Head { number, time_ms, partitions, bytes, cluster_id, .. }: Head) -> Self {
        Self { point: number, time_ms, partitions, size_bytes: bytes, cluster_id }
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
}

#[expect(clippy::wildcard_enum_match_arm, reason = "the enum may grow")]
pub fn failure(error: Error) -> Failure {
    match error {
        Error::Source(error) => error.into(),
        Error::Denied(_) => Failure::new(Exit::Refused, &error).hint("`fencepost help backups` lists the rights of a backup"),
        Error::Damage(_) => Failure::found(error).hint(
            "`fencepost backup verify` names the points that are lost; restore another with --point, and write new ones to a new store",
        ),
        Error::Unsettled(_) => Failure::found(format!("no point was written: {error}")).hint(GUIDE),
        _ => Failure::local(error).hint(GUIDE),
    }
}

pub fn millis(duration: Duration) -> i64 {
    // Sums of it and a time must not overflow.
    duration.as_millis().min(1 << 60) as i64
}
