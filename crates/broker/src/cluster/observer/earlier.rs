//! The topics that a broker knew before it started. One that is missing now was deleted, but only if the controllers still have the
//! log that the broker had copied.

use std::collections::BTreeSet;

use fencepost_metadata::Image;
use fencepost_metadata::observer::ObservedLog;
use fencepost_types::{BrokerId, Uuid};

pub(super) struct EarlierTopics {
    node_id: BrokerId,
    /// The end of the local copy, until it is compared with the first image.
    copy: Option<Image>,
    pub(super) confirmed: BTreeSet<Uuid>,
}

impl EarlierTopics {
    pub(super) fn new(node_id: BrokerId, mut copy: ObservedLog) -> Self {
        let copy = copy.commit(copy.end().0).ok().map(|()| copy.image().clone());
        Self { node_id, copy, confirmed: BTreeSet::new() }
    }

    /// The controllers lack a part of the copy. They may have been restored from a backup.
    pub(super) fn diverged(&mut self) {
        self.copy = None;
    }

    /// Takes the first image, which precedes this process's registration. No other log has the random incarnation id of the last one.
    pub(super) fn compare(&mut self, first: &Image) {
        let incarnation = |image: &Image| image.broker(self.node_id).map(|own| own.incarnation_id);
        let continued = self.copy.take().filter(|copy| {
            incarnation(copy).is_some()
                && incarnation(copy) == incarnation(first)
                && copy.offset() <= first.offset()
        });
        for image in continued.iter().chain([first]) {
            self.confirmed.extend(image.topics().iter().map(|topic| topic.id));
        }
    }
}
