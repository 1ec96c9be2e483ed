//! Turns a point into the data directory of a standalone node that has shut down cleanly.

mod logs;
mod metadata_log;
mod transactions;

use std::collections::BTreeSet;
use std::sync::Arc;

use fencepost_broker::{BrokerSettings, Format};
use fencepost_client::security::sasl::NewUser;
use fencepost_config::{
    BrokerConfig, ConfigResource, ConfigView, RemedyConfig, TRANSACTION_STATE_TOPIC, ignored_settings,
};
use fencepost_metadata::{Image, MetadataRecord};
use fencepost_records::persisted::ProducerIdsRecord;
use fencepost_storage::{Checkpoint, Disk, LogDir, MetaProperties};
use fencepost_types::{Now, Uuid};
use futures_util::TryStreamExt;

use crate::error::{Error, Result};
use crate::format::contents::StoredMetadata;
use crate::format::entry::Head;
use crate::rules::coverage::Coverage;
use crate::rules::image::{self, fold, setting};
use crate::store::{Choice, Entry, LARGE_CALLS_MAX, Store};
use logs::Logs;
use transactions::Transactions;

const BOOTSTRAP_SCRAM: &str = "fencepost.bootstrap.scram";
const NEVER_EXPIRE: &str = "fencepost.transaction.never.expire.prefixes";
/// The source may have gone on after the point, but has not given out producer ids faster than this. They stay below 2^53.
const PRODUCER_IDS_PER_MS: i64 = 1_000;
/// The distance from the ids of a source that is ahead of the clock.
const PRODUCER_ID_MARGIN: i64 = 1_000_000;

/// A point that has been found.
pub struct Restore {
    store: Store,
    point: Entry,
    metadata: StoredMetadata,
    source: Image,
}

/// What a restore has done.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Restored {
    pub cluster_id: String,
    pub topics: usize,
    /// The transactions that were decided and not yet complete, and those that were ongoing.
    pub finished: usize,
    pub aborted: usize,
    /// The transactional ids that keep their producer ids and their transactions.
    pub exempt: Vec<String>,
    /// The topics that retention would shorten at once.
    pub expiring: BTreeSet<String>,
    /// What else the operator must know.
    pub warnings: Vec<String>,
}

impl Restore {
    pub async fn find(store: &Store, choice: Choice) -> Result<Self> {
        let point = store.entry(store.find(choice).await?.number, &mut Entry::default()).await?;
        let metadata =
            point.contents.metadata.clone().ok_or_else(|| Error::missing("the point's metadata"))?;
        let source = store.read_image(metadata.snapshot).await?;
        Ok(Self { store: store.clone(), point, metadata, source })
    }

    pub fn point(&self) -> &Head {
        &self.point.head
    }

    /// `disk` must be empty. With `keeps_records`, retention is turned off for the topics that it would shorten at once.
    pub async fn write(
        &self,
        disk: Arc<dyn Disk>,
        settings: &BrokerSettings,
        keeps_records: bool,
    ) -> Result<Restored> {
        let (host, node_id) = (&*self.store.host, settings.node_id);
        let now = Now { wall: host.wall(), ..Now::default() };
        self.check_settings(settings)?;
        let level =
            self.source.metadata_version().ok_or_else(|| Error::missing("the point's metadata.version"))?;
        let format = Format { features: vec![format!("metadata.version={}", level.0)], ..Format::default() };
        let formatted =
            format.run(&disk, settings, now.wall, &|| host.random()).map_err(Error::unwritable)?;
        let cluster_id = formatted.ok_or_else(|| Error::unwritable("it is not empty"))?;
        let log_dir = LogDir::open(disk, MetaProperties::new(&cluster_id, node_id, Uuid::ZERO))?;

        let mut records = image::standalone(
            &self.with_first_users(settings)?,
            &self.point.contents,
            (node_id, log_dir.directory_id()),
        )?;
        records.extend(self.never_expiring(settings));
        let image = fold(records.clone())?;
        let view = ConfigView { statics: &settings.statics, configs: image.configs(), node_id };
        let mut logs = Logs::open(&log_dir, &self.point, &image, view, now)?;
        let transactions = match self.fill(&mut logs).await {
            Err(Error::Damage(_)) if self.store.oldest().await? > self.point.head.number => {
                return Err(Error::Unusable(
                    "a running backup has pruned this point meanwhile; stop it, and choose another".into(),
                ));
            }
            filled => filled?,
        };

        let mut restored = Restored { cluster_id, topics: image.topics().len(), ..Restored::default() };
        let known =
            image.next_producer_id().max(logs.highest_producer_id).max(transactions.highest_producer_id);
        let by_clock = now.wall.0.max(self.point.head.time_ms).saturating_mul(PRODUCER_IDS_PER_MS);
        let mut next_producer_id = by_clock.max(known.0.saturating_add(PRODUCER_ID_MARGIN));
        let exempt = RemedyConfig::resolve(view).never_expire;
        let ended =
            transactions.end(&mut logs, &exempt, image.transaction_version(), &mut next_producer_id)?;
        (restored.finished, restored.aborted, restored.exempt) =
            (ended.finished, ended.aborted, ended.exempt);
        let ignored = ignored_settings(image.configs(), image.configs().iter().map(|(resource, _)| resource));
        restored.warnings = [ended.hanging, self.warnings(settings, now), ignored].concat();
        restored.expiring = logs.expiring();

        records.push(ProducerIdsRecord { broker_id: -1, broker_epoch: -1, next_producer_id }.into());
        for topic in restored.expiring.iter().filter(|_| keeps_records) {
            records.extend(
                ["retention.ms", "retention.bytes"]
                    .map(|key| setting(&ConfigResource::topic(topic), key, "-1")),
            );
        }
        let mut offsets = logs.close()?;
        offsets.add(&metadata_log::write(&log_dir, &fold(records)?, now)?);
        log_dir.write_checkpoints(&Checkpoint::ALL, || Ok(offsets))?;
        log_dir.mark_clean(-1)?;
        Ok(restored)
    }

    /// Fails for settings that no restored node can have.
    pub fn check_settings(&self, settings: &BrokerSettings) -> Result<()> {
        let refusal = if !settings.statics.is_standalone() {
            "a restore gives a standalone node, and these are the settings of a broker in a cluster; `fencepost cluster grow` \
             makes the node a cluster afterwards"
        } else if settings.cluster_id.as_ref() == Some(&self.point.head.cluster_id) {
            "the settings name the source's cluster id, and a restored node needs a new one, so that no old broker can join it"
        } else {
            return Ok(());
        };
        Err(Error::Unusable(refusal.to_owned()))
    }

    /// If the source has withheld its users, nobody could log in to create them again. Otherwise a setting that was left in a
    /// file must not bring back a deleted user or an old password.
    fn with_first_users(&self, settings: &BrokerSettings) -> Result<Image> {
        let list = settings.statics.get(BOOTSTRAP_SCRAM).filter(|_| !self.metadata.withheld.is_empty());
        list.unwrap_or_default().trim().split_inclusive("];").try_fold(self.source.clone(), |image, text| {
            let user = NewUser::parse(text.trim_end_matches(';'), self.store.host.random());
            user.and_then(|user| image.with_user(user))
                .map_err(|why| Error::Unusable(format!("{BOOTSTRAP_SCRAM} is invalid: {why}")))
        })
    }

    /// The source may have had these prefixes in its file. Without them, the transactions that stay open would time out.
    fn never_expiring(&self, settings: &BrokerSettings) -> Option<MetadataRecord> {
        let view = ConfigView {
            statics: &settings.statics,
            configs: self.source.configs(),
            node_id: settings.node_id,
        };
        let own = RemedyConfig::resolve(view).never_expire;
        let lacking = Vec::from_iter(self.metadata.never_expire.iter().filter(|prefix| !own.matches(prefix)));
        let all =
            Vec::from_iter(own.as_slice().iter().chain(lacking.clone()).map(|prefix| format!("{prefix}*")));
        (!lacking.is_empty()).then(|| setting(&ConfigResource::all_brokers(), NEVER_EXPIRE, &all.join(",")))
    }

    /// Reads each pack once, and appends what the point needs of it.
    async fn fill(&self, logs: &mut Logs) -> Result<Transactions> {
        let contents = &self.point.contents;
        let state_topic = self.source.topic_by_name(TRANSACTION_STATE_TOPIC).map(|topic| topic.id);
        let (mut coverage, mut transactions, mut done) = (Coverage::of(contents), Transactions::default(), 0);
        let mut packs = self.store.read_packs(contents.packs.values(), LARGE_CALLS_MAX);
        while let Some(pieces) = packs.try_next().await? {
            for (piece, batches) in pieces {
                done += u64::from(piece.bytes);
                let Some(log) = coverage.take(&piece)? else { continue };
                let appended = logs.append(log, &piece, batches)?;
                if Some(log.topic_id) == state_topic {
                    transactions.replay(log, appended)?;
                }
            }
            self.store.host.progress("restoring", done, self.point.head.bytes);
        }
        coverage.finish().map(|()| transactions)
    }

    fn warnings(&self, settings: &BrokerSettings, now: Now) -> Vec<String> {
        let mut warnings = Vec::new();
        if !self.metadata.withheld.is_empty() {
            warnings.push(format!(
                "the source did not give these out, so set them again: {}",
                self.metadata.withheld.join(", ")
            ));
        }
        let has_authorizer =
            settings.statics.get("authorizer.class.name").is_some_and(|name| !name.trim().is_empty());
        if !has_authorizer && self.source.acls().iter().next().is_some() {
            warnings.push(
                "the point has ACLs, which protect nothing unless the node runs with authorizer.class.name"
                    .into(),
            );
        }
        let minutes = BrokerConfig::from_static(&settings.statics).offsets_retention_minutes;
        if now.wall.0.saturating_sub(self.point.head.time_ms) > i64::from(minutes) * 60_000 {
            warnings.push(format!(
                "the point is older than offsets.retention.minutes={minutes}, so groups without members lose their offsets \
                 unless you raise that"
            ));
        }
        warnings
    }
}
