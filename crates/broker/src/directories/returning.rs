//! Puts a stray back whose replica would otherwise start empty. If that were elected, the others would truncate everything.

use std::collections::BTreeMap;

use fencepost_engine::{Cx, Directory, Replicas};
use fencepost_metadata::Image;
use fencepost_metadata::image::LOST;
use fencepost_storage::{DiskErrorKind, LogFiles, StorageError, Stray};
use fencepost_types::{BrokerId, Offset, TopicPartition};

/// Of several strays of one partition, the one with the newest records returns.
///
/// Errors: as for [`Replicas::in_each_directory`].
pub(super) fn put_back(
    cx: &mut Cx,
    node_id: BrokerId,
    replicas: &Replicas,
    image: &Image,
) -> Result<(), StorageError> {
    let mut wanted = BTreeMap::<_, Vec<_>>::new();
    replicas.in_each_directory(cx, &mut |_, directory| {
        for stray in directory.log_dir.strays()?.into_iter().filter(|_| directory.position.is_some()) {
            if let Some(name) = missing_replica(node_id, replicas, image, &stray)
                && let Some(last) = LogFiles::new(directory.log_dir.disk(), stray.name.clone())
                    .last_batch(Offset(i64::MAX))?
            {
                wanted.entry(name).or_default().push((
                    last.leader_epoch,
                    last.next_offset(),
                    directory.id(),
                    stray.name,
                ));
            }
        }
        Ok(())
    })?;
    // The replica itself may be in a directory that is offline.
    if replicas.offline_directory_count() > 0 {
        return Ok(());
    }
    replicas.in_each_directory(cx, &mut |_, directory| {
        for (name, strays) in &wanted {
            if let Some((.., stray)) = strays.iter().max().filter(|(_, _, home, _)| *home == directory.id()) {
                // It may have been set aside after a crash, and then still needs its recovery.
                directory.log_dir.forget(name);
                directory.log_dir.disk().rename(stray, &name.to_string())?;
                directory.log_dir.disk().sync_dir("")?;
                tracing::warn!(partition = %name, directory = stray, "a stray directory was put back, because its replica had no other");
            }
        }
        Ok(())
    })
}

/// A replica that is known to have lost its files is not meant: it cannot be elected, and its stray is damaged or outdated.
fn missing_replica(
    node_id: BrokerId,
    replicas: &Replicas,
    image: &Image,
    stray: &Stray,
) -> Option<TopicPartition> {
    let topic = image.topic(stray.topic_id)?;
    let assigned = topic.partitions.get(&stray.partition)?.directory(node_id)?;
    let name = TopicPartition { topic: topic.name.clone(), partition: stray.partition };
    let knows_nothing = |Directory { log_dir, .. }: &Directory| {
        !log_dir.remembers_data(&name)
            && log_dir
                .disk()
                .list(&name.to_string())
                .is_err_and(|error| error.kind == DiskErrorKind::NotFound)
    };
    (assigned != LOST && replicas.data_directories().all(knows_nothing)).then_some(name)
}
