//! Another program on a broker's machine, which now and then takes all free space of the disk.

use fencepost_kit::{Rng, TestDisk};
use fencepost_storage::Disk;

use crate::actors::Handle;
use crate::cluster::BROKERS;

/// Gives everything back before it ends.
pub(crate) async fn hoard(handle: Handle, mut rng: Rng) {
    loop {
        handle.sleep(rng.below(if handle.is_cluster() { 3_000 } else { 500 })).await;
        if handle.is_at_peace() {
            return;
        }
        let (id, mut disks) = match &handle {
            Handle::Alone(world) => (1, vec![world.borrow().disk.clone()]),
            Handle::Cluster(world) => {
                let id = rng.pick(&BROKERS);
                (id, world.cluster.disks(id))
            }
        };
        // One that has replaced a lost disk has no size.
        disks.retain(|disk| matches!(disk.space(), Ok(Some(_))));
        handle.note(&format!("fault: the disks of broker {id} are full"));
        handle.notebook().mark("fault: full-disk");
        disks.iter().for_each(TestDisk::fill);
        handle.sleep(rng.pick(&[20, 300, 1_500])).await;
        handle.note(&format!("the disks of broker {id} have room"));
        disks.iter().for_each(TestDisk::unfill);
    }
}
