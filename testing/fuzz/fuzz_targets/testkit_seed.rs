//! A seed file of `fencepost dev` and the testkit. It is refused, or each of its rules is malformed or stands for one ACL for each
//! operation.
#![no_main]

use fencepost_testkit::Partition;
use fencepost_testkit::fuzzing::read_seed;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|text: &str| {
    if let Ok(partition) = text.parse::<Partition>() {
        assert_eq!(partition.to_string().parse::<Partition>().ok(), Some(partition));
    }
    for (rule, count) in read_seed(text).unwrap_or_default() {
        let operations = rule.split(':').nth(1).map(|operations| operations.split(',').count());
        assert!(count.is_none() || count == operations, "{rule}");
    }
});
