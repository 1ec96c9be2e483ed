//! One edit to the log directory of a broker that was killed or stopped: to a segment, an index, a snapshot, a checkpoint,
//! `meta.properties`, the journal, or the name of a file. The broker refuses to start, or starts and answers a Fetch.
//!
//! The input is a byte of flags, the number of the file, a position (two bytes), the number of bytes to remove, and those to insert.
#![no_main]

use std::rc::Rc;

use fencepost_kit::requests::{READ_COMMITTED, commit_offset, fetch};
use fencepost_kit::{Producer, TestDisk, World};
use fencepost_types::Millis;
use libfuzzer_sys::fuzz_target;

const IS_STOPPED: u8 = 1;
const SEALS: u8 = 2;
const EDITS_NAME: u8 = 4;
/// The journal has the most to parse, so it need not wait for its turn among the files.
const EDITS_JOURNAL: u8 = 8;

const SETTINGS: [(&str, &str); 3] = [
    ("offsets.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "1"),
    ("fencepost.journal.bytes", "65536"),
];
const SECTOR_BYTES: usize = 512;
const SECTOR_CRC_AT: usize = 500;

thread_local! {
    static DISKS: [(TestDisk, Millis); 2] = [used_disk(false), used_disk(true)];
}

/// A directory with a committed, an aborted and an open transaction, and the time at which its broker ended.
fn used_disk(is_stopped: bool) -> (TestDisk, Millis) {
    let world = World::with(&SETTINGS);
    world.create_topic("t", 1);
    world.client().call(8, &commit_offset("g", 1));
    let producer = Producer::start(world.client(), "id");
    for is_committed in [true, false] {
        producer.produce(12, "t", 0, &["a", "b"]);
        producer.end(5, is_committed);
    }
    producer.produce(12, "t", 0, &["c"]);
    producer.produce(12, "t", 0, &["d"]);
    if is_stopped {
        world.broker().stop(&|| world.now()).unwrap();
    }
    (world.disk.copy(), world.now().wall)
}

fn seal(path: &str, content: &mut [u8]) {
    match path.rsplit('.').next() {
        Some("log" | "checkpoint") => fencepost_fuzz::seal_batches(content),
        Some("snapshot" | "window") => fencepost_fuzz::seal(content, 2),
        Some("journal") => {
            for sector in content.as_chunks_mut::<SECTOR_BYTES>().0.iter_mut().skip(1) {
                let crc = crc32c::crc32c(&sector[..SECTOR_CRC_AT]);
                sector[SECTOR_CRC_AT..][..4].copy_from_slice(&crc.to_be_bytes());
            }
        }
        _ => {}
    }
}

fuzz_target!(|input: &[u8]| {
    let [flags, file, high, low, removed, inserted @ ..] = input else { return };
    let edit = |bytes: &mut Vec<u8>| {
        let start = usize::from(u16::from_be_bytes([*high, *low])) % (bytes.len() + 1);
        let end = bytes.len().min(start + usize::from(*removed));
        bytes.splice(start..end, inserted.iter().copied());
    };
    let (disk, wall) = DISKS.with(|disks| {
        let (disk, wall) = &disks[usize::from(flags & IS_STOPPED)];
        (disk.copy(), *wall)
    });
    let files = disk.files();
    let journal = files.iter().find(|path| flags & EDITS_JOURNAL != 0 && path.ends_with(".journal"));
    let path = journal.unwrap_or(&files[usize::from(*file) % files.len()]);
    let mut content = disk.content(path);
    if flags & EDITS_NAME != 0 {
        let (directory, name) = path.split_at(path.rfind('/').map_or(0, |slash| slash + 1));
        let mut name = name.as_bytes().to_vec();
        edit(&mut name);
        let name = String::from_utf8_lossy(&name).replace('/', "");
        // The test disk panics where a real one would refuse the name.
        let is_taken = files.iter().any(|other| other.starts_with(&format!("{directory}{name}/")));
        if !name.trim_matches('.').is_empty() && !is_taken {
            disk.put(&format!("{directory}{name}"), &content);
        }
    } else {
        edit(&mut content);
        if flags & SEALS != 0 {
            seal(path, &mut content);
        }
        disk.put(path, &content);
    }
    let world = Rc::new(World::bare(disk, &SETTINGS, wall));
    if world.try_start().is_ok() {
        let call = world.client().send(12, &fetch("t", 0, 0, READ_COMMITTED));
        world.advance_ms(1_000);
        assert!(call.is_done());
    }
});
