//! Deletes the `-stray` directories that have been needless for `fencepost.stray.retention.ms`.
//!
//! That the metadata lacks a topic proves nothing: the controllers may have been formatted again, and the stray be the last copy. A
//! topic counts as deleted only if this broker has seen it in the same metadata log that lacks it now.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use fencepost_engine::{Cx, Directory, Lane, Replicas};
use fencepost_metadata::Image;
use fencepost_metadata::image::LOST;
use fencepost_storage::{StorageError, Stray};
use fencepost_types::Uuid;

use crate::cluster::session::Lease;
use crate::cluster::source::MetadataSource;
use crate::cluster::view::ClusterView;

/// The interval between passes is a tenth of the retention, within these bounds.
const INTERVAL_MS_MIN: i64 = 1_000;
const INTERVAL_MS_MAX: i64 = 60_000;

/// The chore.
pub(crate) struct Strays {
    cluster: Arc<ClusterView>,
    replicas: Arc<Replicas>,
    source: Arc<dyn MetadataSource>,
    retention_ms: i64,
    previous: Seen,
}

/// What one pass has seen.
#[derive(Default)]
struct Seen {
    /// Topics that this metadata log has had.
    topics: BTreeSet<Uuid>,
    /// The strays whose partitions were whole, with their partition epochs.
    whole: BTreeMap<String, i32>,
}

impl Strays {
    /// Runs the first pass now, because the next process cannot tell which topics were deleted before this one.
    pub(crate) fn start(
        cx: &Cx,
        cluster: Arc<ClusterView>,
        replicas: Arc<Replicas>,
        source: Arc<dyn MetadataSource>,
        retention_ms: i64,
    ) {
        let previous = Seen { topics: source.take_earlier_topics(), ..Seen::default() };
        Self { cluster, replicas, source, retention_ms, previous }.pass(cx);
    }

    fn pass(mut self, cx: &Cx) {
        let image = self.source.image();
        let mut seen =
            Seen { topics: image.topics().iter().map(|topic| topic.id).collect(), ..Seen::default() };
        for directory in self.replicas.data_directories().filter(|directory| directory.is_online()) {
            let reviewed = directory.log_dir.strays().and_then(|strays| {
                let results = strays.into_iter().map(|it| self.review(cx, &image, directory, it, &mut seen));
                results.reduce(Result::and).unwrap_or(Ok(()))
            });
            if let Err(error) = reviewed {
                tracing::warn!(directory = directory.path, %error, "the review of stray directories is postponed");
                seen.topics.extend(&self.previous.topics);
            }
        }
        self.previous = seen;
        let interval_ms = if self.retention_ms < 0 { INTERVAL_MS_MAX } else { self.retention_ms / 10 };
        cx.after(Lane::Chores, interval_ms.clamp(INTERVAL_MS_MIN, INTERVAL_MS_MAX), move |cx| self.pass(cx));
    }

    fn review(
        &self,
        cx: &Cx,
        image: &Image,
        directory: &Directory,
        stray: Stray,
        seen: &mut Seen,
    ) -> Result<(), StorageError> {
        let is_deleted = image.topic(stray.topic_id).is_none()
            && (stray.is_topic_deleted || self.previous.topics.contains(&stray.topic_id));
        let epoch = self.epoch_if_whole(cx, image, &stray);
        seen.whole.extend(epoch.map(|epoch| (stray.name.clone(), epoch)));
        let has_stayed_whole = epoch.is_some() && epoch.as_ref() == self.previous.whole.get(&stray.name);
        if !is_deleted && !has_stayed_whole {
            return Ok(());
        }
        let since = stray.needless_since.unwrap_or(cx.now.wall);
        if (0..=cx.now.wall.0.saturating_sub(since.0)).contains(&self.retention_ms) {
            let reason =
                if is_deleted { "its topic was deleted" } else { "its partition is whole elsewhere" };
            tracing::info!(
                directory = format!("{}/{}", directory.path, stray.name),
                "deleting a stray directory: {reason}"
            );
            directory.unlink_directory(cx, stray.name, 0);
        } else if stray.needless_since.is_none() || stray.is_topic_deleted != is_deleted {
            directory.log_dir.note_needless(&stray, since, is_deleted)?;
        }
        Ok(())
    }

    /// The partition epoch, if the metadata is current and has every replica in sync, one of them on another broker.
    fn epoch_if_whole(&self, cx: &Cx, image: &Image, stray: &Stray) -> Option<i32> {
        let partition = image.topic(stray.topic_id)?.partitions.get(&stray.partition)?;
        let is_current = self.cluster.session.lease(cx.now.mono, 1) == Lease::Valid
            && self.source.reading().trouble.is_none();
        let is_sound = |id: &_| {
            partition.isr.contains(id) && image.is_alive(*id) && partition.directory(*id) != Some(LOST)
        };
        let is_whole = partition.has_leader()
            && partition.replicas.iter().all(is_sound)
            && partition.replicas != [self.cluster.node_id];
        (is_current && is_whole).then_some(partition.partition_epoch.0)
    }
}
