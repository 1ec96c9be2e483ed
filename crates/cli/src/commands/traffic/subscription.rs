//! Which partitions `consume` reads, and from where: named or matched topics, alone or as a member of a group.

use std::time::{Duration, Instant};

use clap::Args;
use fencepost_client::consumer::{EARLIEST, Isolation, LATEST};
use fencepost_client::types::TopicPartition;
use fencepost_inspect::text::shell_quote;
use fencepost_re2::{Alphabet, NamePattern};

use super::Place;
use super::member::Member;
use super::reader::{Offsets, Reader, Start, name, offsets};
use crate::commands::positions::Position;
use crate::prelude::*;

/// How often a reader that awaits records looks for new topics and partitions.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Args)]
pub(super) struct Source {
    /// What to read.
    #[arg(value_name = "TOPIC[/PARTITION]", required = true, value_parser = Place::parse, add = complete::topics())]
    places: Vec<Place>,
    /// Take each topic as a regular expression for whole names. Internal topics never match; new ones are picked up.
    #[arg(long, short = 'r')]
    regex: bool,
    /// Read only this partition.
    #[arg(long, short = 'p', value_name = "N")]
    partition: Option<usize>,
    /// Join this group: share the partitions with its members, start at its offsets, and commit what has been printed.
    #[arg(long, short = 'g', value_name = "ID", conflicts_with = "partition", add = complete::groups())]
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub(super) group: Option<String>,
    /// Where to start in each partition, unless the group has an offset there: beginning, end, an offset, -COUNT before
    /// the end, or @TIME (a date, in UTC unless it has a zone; an age such as 2h; or milliseconds).
    #[arg(long, visible_alias = "from", default_value = "beginning", allow_negative_numbers = true, value_parser = Start::parse)]
    offset: Start,
    /// The default of --offset, as Kafka's tool spells it.
    #[arg(long = "from-beginning", conflicts_with = "offset")]
    _from_beginning: bool,
    /// Stop in each partition before this offset or the first record of @TIME or later, or at the current end if that comes first.
    #[arg(long, visible_alias = "to", value_name = "POSITION")]
    until: Option<Position>,
    /// Stop at the current end. Otherwise new records are awaited, until --timeout if that is given.
    #[arg(long, short = 'e')]
    exit: bool,
    /// read_uncommitted also prints aborted and undecided records.
    #[arg(long, alias = "isolation-level", value_name = "LEVEL", default_value = "read_committed", value_parser = super::isolations())]
    pub(super) isolation: Isolation,
}

impl Source {
    /// Whether new records are awaited.
    pub(super) fn follows(&self) -> bool {
        !self.exit && self.until.is_none()
    }

    /// Sorted; at least one.
    async fn partitions(&self, session: &Session) -> Result<Vec<TopicPartition>, Failure> {
        let mut partitions = Vec::new();
        for place in &self.places {
            if self.group.is_some() && place.partition.is_some() {
                return Err(
                    Failure::usage("a group assigns the partitions").hint("with -g, name whole topics")
                );
            }
            partitions.extend(match self.regex {
                true => matching(session, &place.topic, place.partition.or(self.partition)).await?,
                false => place.partitions(session, self.partition, false).await?,
            });
        }
        if partitions.is_empty() {
            return Err(Failure::new(Exit::Refused, &"no topic matches")
                .hint("the expression must match a whole name, as 'orders-.*' does; `fencepost topic list` shows the names"));
        }
        partitions.sort();
        partitions.dedup();
        Ok(partitions)
    }

    /// Reads `partitions` from `start`, or from `resumed` where that has an offset.
    async fn reader(
        &self,
        session: &Session,
        partitions: &[TopicPartition],
        start: Start,
        resumed: &Offsets,
    ) -> Result<Reader, Failure> {
        let cluster = session.cluster().await?;
        let mut reader =
            Reader::new(cluster.clone(), partitions, start, self.isolation, self.follows()).await?;
        if let Some(until) = self.until {
            reader.end_before(&until.find(&cluster, partitions).await?);
        }
        reader.resume(resumed);
        Ok(reader)
    }

    /// Joins the group, and reads this member's share. `--offset` applies only to the sorted `original` partitions.
    async fn share(
        &self,
        session: &Session,
        member: &mut Member,
        all: &[TopicPartition],
        original: &[TopicPartition],
    ) -> Result<Reader, Failure> {
        let progress = session.progress("Joining the group", None);
        let partitions = member.join(all).await?;
        drop(progress);
        if partitions.is_empty() {
            session.note("the other members of the group have all partitions");
        }
        let (cluster, mut committed) = (session.cluster().await?, member.committed().clone());
        let starts = offsets(&cluster, &partitions, EARLIEST, Isolation::ReadUncommitted).await?;
        let ends = offsets(&cluster, &partitions, LATEST, Isolation::ReadUncommitted).await?;
        for (partition, offset) in &mut committed {
            let (name, start, end) = (name(partition), starts[partition], ends[partition]);
            if *offset > end {
                let group = shell_quote(self.group.as_deref().unwrap_or_default());
                return Err(Failure::found(format!(
                    "the group is at offset {offset} of {name}, which ends at {end}"
                ))
                .hint(format!("`fencepost group seek {group} {name} --to earliest` moves it")));
            }
            if *offset < start {
                session.warn(format!("{name} was deleted from the group's offset {offset} up to {start}"));
                *offset = start;
            }
        }
        // All records of a new partition are newer than the start.
        for partition in partitions.iter().filter(|it| original.binary_search(it).is_err()) {
            committed.entry(partition.clone()).or_insert(starts[partition]);
        }
        self.reader(session, &partitions, self.offset, &committed).await
    }
}

/// A reader that keeps up with the topics and the group.
pub(super) struct Subscription<'a> {
    source: &'a Source,
    member: Option<&'a mut Member>,
    /// Of all topics, also those that other members read.
    partitions: Vec<TopicPartition>,
    /// Those of them that have existed since the start.
    original: Vec<TopicPartition>,
    refreshed_at: Instant,
    pub(super) reader: Reader,
}

impl<'a> Subscription<'a> {
    pub(super) async fn open(
        session: &Session,
        source: &'a Source,
        mut member: Option<&'a mut Member>,
    ) -> Result<Self, Failure> {
        let partitions = source.partitions(session).await?;
        let reader = match &mut member {
            Some(member) => source.share(session, member, &partitions, &partitions).await?,
            None => source.reader(session, &partitions, source.offset, &Offsets::new()).await?,
        };
        if member.as_ref().is_some_and(|it| !it.committed().is_empty())
            && !matches!(source.offset, Start::At(0))
        {
            session.note(
                "note: the group's offsets take precedence over --offset; `fencepost group seek` moves them",
            );
        }
        Ok(Self {
            source,
            member,
            original: partitions.clone(),
            partitions,
            refreshed_at: Instant::now(),
            reader,
        })
    }

    /// To be called when all that was read has reached stdout.
    pub(super) async fn commit(&mut self, session: &Session) -> Result<(), Failure> {
        let Some(member) = &mut self.member else { return Ok(()) };
        member.commit(session, &self.reader.reached()).await
    }

    /// Follows a rebalance or a change of the topics. `round` is the outcome of the last read, whose failure is returned
    /// unless such a change explains it.
    pub(super) async fn renew(
        &mut self,
        session: &Session,
        round: Result<(), Failure>,
    ) -> Result<(), Failure> {
        let mut has_changed = false;
        if self.source.follows() && (round.is_err() || self.refreshed_at.elapsed() >= REFRESH_INTERVAL) {
            // The reads report an outage or a named topic that is gone.
            if let Ok(partitions) = self.source.partitions(session).await {
                has_changed = partitions != self.partitions;
                self.original.retain(|it| partitions.binary_search(it).is_ok());
                self.partitions = partitions;
            }
            self.refreshed_at = Instant::now();
        }
        if !has_changed {
            round?;
        }
        let source = self.source;
        match &mut self.member {
            Some(member) if has_changed || member.must_rejoin() => {
                self.reader = source.share(session, member, &self.partitions, &self.original).await?;
            }
            // All records of a new partition are newer than the start.
            None if has_changed => {
                self.reader =
                    source.reader(session, &self.partitions, Start::At(0), &self.reader.reached()).await?;
            }
            Some(_) | None => {}
        }
        Ok(())
    }
}

/// The partitions of the topics that match, or those with one index.
async fn matching(
    session: &Session,
    pattern: &str,
    index: Option<usize>,
) -> Result<Vec<TopicPartition>, Failure> {
    let expression = NamePattern::new(pattern, Alphabet::Ascii).map_err(|why| {
        let why = why.lines().last().unwrap_or_default().trim_start_matches("error: ");
        Failure::usage(format!("`{pattern}` is not a regular expression: {why}"))
            .hint(".* stands for any text")
    })?;
    let mut partitions = Vec::new();
    for topic in session.inspector().await?.topics().await?.topics {
        if !topic.internal && expression.matches(&topic.name) {
            let wanted = (0..topic.partitions).filter(|at| index.is_none_or(|index| index == *at));
            partitions.extend(wanted.map(|at| TopicPartition::new(topic.name.as_str(), at as i32)));
        }
    }
    Ok(partitions)
}
