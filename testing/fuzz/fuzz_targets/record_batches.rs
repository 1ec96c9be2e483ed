//! Record batches in any codec, as a leader, a follower and a consumer read them. What a leader accepts, every reader can read.
#![no_main]

use std::ops::ControlFlow;

use bytes::Bytes;
use fencepost_client::committed::classify;
use fencepost_protocol::messages::fetch_response::Partitions;
use fencepost_records::compression::{decompress, inflated_bytes_max};
use fencepost_records::{AppendOrigin, AppendRules, Batch, Batches, EndTxnMarker, validate};
use fencepost_storage::FetchedBatches;
use fencepost_types::limits::DECOMPRESSED_BATCH_BYTES_MAX;
use fencepost_types::{LeaderEpoch, Millis, Offset};
use libfuzzer_sys::fuzz_target;

fn read(batch: &Batch) {
    let _ = EndTxnMarker::from_batch(batch);
    let Ok(codec) = batch.compression() else { return };
    let bytes_max = inflated_bytes_max(codec, &batch.payload());
    assert!(decompress(codec, &batch.payload()).map_or(0, |plain| plain.len()) <= bytes_max);
    let records = batch.records().ok().and_then(|records| records.collect::<Result<Vec<_>, _>>().ok());
    let origin = AppendOrigin::Client { produce_version: 12 };
    let is_accepted =
        validate(Some(batch.bytes().clone()), &AppendRules::default(), origin, Millis(i64::MAX)).is_ok();
    if is_accepted && bytes_max <= DECOMPRESSED_BATCH_BYTES_MAX {
        let records = records.expect("the records of an accepted batch can be read");
        assert_eq!(records.len(), batch.header().last_offset_delta as usize + 1);
    }
}

fuzz_target!(|input: &[u8]| {
    let mut sealed = input.to_vec();
    fencepost_fuzz::seal_batches(&mut sealed);
    let sealed = Bytes::from(sealed);
    Batches::new(sealed.clone()).map_while(Result::ok).for_each(|batch| read(&batch));
    assert!(sealed.starts_with(FetchedBatches::check(sealed.clone(), LeaderEpoch(i32::MAX)).bytes()));
    let fetched = Partitions { records: Some(sealed.into()), ..Partitions::default() };
    let _ = classify(&fetched, Offset(0), &mut |_| ControlFlow::Continue(()));
});
