//! No read returns a damaged batch, although no scrub has found it yet.

use fencepost_kit::TestDisk;
use fencepost_storage::{BatchListing, FilePart, Log, LogConfig, LogRecords};
use fencepost_types::Offset;

use crate::common::*;
use crate::writer::Writer;

const SEGMENT: &str = "t-0/00000000000000000000.log";
/// Batches within a chunk of the verification, across chunks, and across its reads.
const VALUE_BYTES: [usize; 6] = [10, 5_000, 10, 300_000, 70_000, 10];
const END: Offset = Offset(VALUE_BYTES.len() as i64);

/// A log with one batch for each of [`VALUE_BYTES`], and the position at which each ends.
fn written() -> (Writer<TestDisk>, Vec<usize>) {
    let mut writer = Writer::new(TestDisk::new(), LogConfig::default());
    let ends = VALUE_BYTES.map(|bytes| {
        writer.plain(&[("key", Some(&"v".repeat(bytes)))]);
        writer.disk.content(SEGMENT).len()
    });
    (writer, ends.to_vec())
}

fn whole_part(writer: &Writer<TestDisk>) -> FilePart {
    match writer.log.find(Offset(0), 1 << 20, END, true, 0).unwrap().records {
        LogRecords::File(part) => part,
        LogRecords::Held(_) => panic!("nothing may be held"),
    }
}

/// Where a share group's listing from `from` ends; `None` if it fails.
fn listed_end(log: &Log, from: Offset) -> Option<Offset> {
    let mut listing = BatchListing::begin(log, from..END, END, 1 << 20).unwrap().unwrap();
    listing.read();
    listing.finish(log).ok().map(|_| listing.offsets().end)
}

/// That holds for a read into memory, for a range that is left in the file, and for a share group's listing.
/// Covers: damage/old-batch
#[test]
fn a_read_ends_before_a_damaged_batch_and_fails_at_it() {
    let (Writer { disk, log, .. }, ends) = written();
    for (damaged, end) in (0..).map(Offset).zip(ends) {
        disk.flip_bits(SEGMENT, end - 3, 1);
        for from in (0..END.0).map(Offset) {
            let expected = (from != damaged).then_some(if from < damaged { damaged } else { END });
            let read = read_both(&log, from, 1 << 20, END, true);
            assert_eq!(read.ok().map(|slice| slice.next_offset), expected, "{damaged}, from {from}");
            assert_eq!(listed_end(&log, from), expected);
        }
        disk.flip_bits(SEGMENT, end - 3, 1);
    }
}

/// The checksum covers none of these bytes: two of the base offset, three of the length, and one of the leader epoch.
/// Covers: damage/old-batch-header
#[test]
fn a_damaged_header_holds_back_no_batch_before_it() {
    let (Writer { disk, log, .. }, ends) = written();
    for (damaged, start) in (1..END.0).map(Offset).zip(ends) {
        for (byte, is_fresh) in [0, 7, 8, 10, 11, 12].into_iter().flat_map(|it| [(it, false), (it, true)]) {
            disk.faults.set_fresh(is_fresh);
            disk.flip_bits(SEGMENT, start + byte, 2);
            for from in (0..damaged.0).map(Offset) {
                let case = format!("byte {byte} of {damaged}, from {from}, fresh: {is_fresh}");
                let read = read_both(&log, from, 1 << 20, END, true);
                assert_eq!(read.ok().map(|slice| slice.next_offset), Some(damaged), "{case}");
                assert_eq!(listed_end(&log, from), Some(damaged), "{case}");
            }
            assert!(read_both(&log, damaged, 1 << 20, END, true).is_err(), "byte {byte} of {damaged}");
            assert_eq!(listed_end(&log, damaged), None, "byte {byte} of {damaged}");
            disk.flip_bits(SEGMENT, start + byte, 2);
        }
    }
}

/// A slow client lets the pages of its response be evicted, whether they were fresh or verified at the search.
/// Covers: damage/while-sending
#[test]
fn damage_after_the_search_fails_the_response() {
    for was_fresh in [false, true] {
        let (writer, ends) = written();
        let (disk, intact) = (&writer.disk, writer.disk.content(SEGMENT));
        for position in ends.iter().map(|end| end - 3) {
            disk.faults.set_fresh(was_fresh);
            let part = whole_part(&writer);
            disk.faults.set_fresh(false);
            disk.flip_bits(SEGMENT, position, 1);
            assert!(part.read_exact(position, &mut [0]).is_err());
            assert!(part.try_read_exact(position - 20, &mut [0; 22]).is_err());
            assert_eq!(writer.log.failed_read(), None, "the replica would go offline");
            disk.flip_bits(SEGMENT, position, 1);
            for (at, expected) in (0..).step_by(9_999).zip(intact.chunks(9_999)) {
                let mut piece = vec![0; expected.len()];
                part.read_exact(at, &mut piece).unwrap();
                assert_eq!(piece, expected);
            }
        }
    }
}

/// Covers: damage/fresh-pages
#[test]
fn fresh_batches_are_read_only_to_be_sent() {
    let (writer, ends) = written();
    let faults = &writer.disk.faults;
    faults.set_fresh(true);
    let before = faults.read_bytes();
    let LogRecords::File(part) = writer.log.find(Offset(3), 1 << 20, END, true, 0).unwrap().records else {
        panic!("nothing may be held");
    };
    let searched = faults.read_bytes();
    assert!(searched - before < ends[3] / 10, "{}", searched - before);
    part.read_exact(1, &mut [0; 100]).unwrap();
    assert_eq!(faults.read_bytes() - searched, 100);
}
