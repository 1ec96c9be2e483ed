//! Judges each object that leaves the store, from its name and from the log starts that clients have seen.

use std::collections::BTreeSet;
use std::ops::Range;

use fencepost_kit::{StoreCall, TestStore};
use fencepost_types::{Millis, Uuid};

/// The folder with the cluster's id and the claims.
pub(super) const CLUSTER: &str = "cluster";

pub(super) struct Watch {
    topic_id: Uuid,
    pub(super) delay_ms: i64,
    pub(super) deleted_topics: BTreeSet<Uuid>,
    /// The highest end of a description of the topic.
    pub(super) uploaded_end: i64,
    /// The highest end of an object that has gone because it had expired. No crash may put the log start below it.
    expired_end: i64,
    /// Each log start, with the earliest time at which the log can have had it.
    starts: Vec<(i64, Millis)>,
    /// The offsets that a lost list has taken from the log, although they had not expired.
    unlisted: Vec<Range<i64>>,
    looked_at: Millis,
    names: BTreeSet<String>,
    /// The descriptions that the broker has tried to write.
    attempted: BTreeSet<String>,
}

/// What the name of an object says.
struct Object<'a> {
    topic_id: Uuid,
    end: i64,
    uploaded_at: Millis,
    /// The name without its suffix.
    stem: &'a str,
    is_description: bool,
}

impl<'a> Object<'a> {
    fn of(name: &'a str) -> Self {
        let (stem, suffix) = name.split_once('.').expect("a suffix");
        let words = Vec::from_iter(stem.split(['-', '/']));
        let number = |at: usize| words[at].parse().expect("a number");
        let topic_id = Uuid(u128::from_str_radix(words[0], 16).expect("a topic id").to_be_bytes());
        Self {
            topic_id,
            end: number(3),
            uploaded_at: Millis(number(4)),
            stem,
            is_description: suffix == "description",
        }
    }
}

impl Watch {
    pub(super) fn new(topic_id: Uuid, delay_ms: i64, now: Millis) -> Self {
        let (deleted_topics, starts, unlisted, names, attempted) = Default::default();
        Self {
            topic_id,
            delay_ms,
            deleted_topics,
            uploaded_end: 0,
            expired_end: 0,
            starts,
            unlisted,
            looked_at: now,
            names,
            attempted,
        }
    }

    pub(super) fn note_start(&mut self, now: Millis, start: i64) {
        assert!(
            start >= self.expired_end,
            "the log starts at {start}, but the store has lost all below {}",
            self.expired_end
        );
        // A power cut can take a log start back.
        self.starts.iter_mut().for_each(|(earlier, _)| *earlier = start.min(*earlier));
        self.starts.push((start, std::mem::replace(&mut self.looked_at, now)));
    }

    /// Retention may move the log start in the moment of a power cut. The start after it then shows how far it has durably come.
    pub(super) fn note_unseen_start(&mut self, may_move: bool) {
        self.starts.extend(may_move.then_some((i64::MAX, self.looked_at)));
    }

    pub(super) fn note_lost_list(&mut self, offsets: Range<i64>) {
        self.unlisted.push(offsets);
    }

    pub(super) fn look(&mut self, now: Millis, store: &TestStore, mark: &dyn Fn(&str)) {
        let writes = store.take_calls().into_iter().filter(|(call, _)| *call == StoreCall::Create);
        self.attempted.extend(writes.map(|(_, name)| name).filter(|name| name.ends_with(".description")));
        let names =
            BTreeSet::from_iter(store.objects().into_keys().filter(|name| !name.starts_with(CLUSTER)));
        for name in self.names.difference(&names) {
            let object = Object::of(name);
            let is_old = |at: Millis| now.since(at) >= self.delay_ms;
            let has_expired = object.topic_id == self.topic_id
                && self.starts.iter().any(|(start, at)| *start >= object.end && is_old(*at))
                && !self.unlisted.iter().any(|lost| lost.contains(&(object.end - 1)));
            let is_described =
                object.is_description || names.contains(&format!("{}.description", object.stem));
            if self.deleted_topics.contains(&object.topic_id) {
                mark("store: a deleted topic's object goes");
            } else if !self.attempted.contains(&format!("{}.description", object.stem)) {
                mark("store: an upload gives its objects up");
            } else if !is_described
                && !self.names.contains(&format!("{}.description", object.stem))
                && is_old(object.uploaded_at)
            {
                mark("store: the rest of an upload goes");
            } else {
                assert!(has_expired, "{name} has left the store without evidence");
                self.expired_end = self.expired_end.max(object.end);
                mark("store: an expired object goes");
            }
        }
        let new = names.difference(&self.names).map(|name| Object::of(name));
        let described = new.filter(|it| it.is_description && it.topic_id == self.topic_id);
        self.uploaded_end = described.map(|it| it.end).fold(self.uploaded_end, i64::max);
        self.names = names;
    }

    /// After some delays without a fault, nothing is left that has the evidence.
    pub(super) fn assert_swept(&self, start: i64) {
        let origin = self.unlisted.last().map_or(0, |lost| lost.end);
        for name in &self.names {
            let object = Object::of(name);
            let has_expired = object.topic_id == self.topic_id && (origin + 1..=start).contains(&object.end);
            assert!(
                !has_expired && !self.deleted_topics.contains(&object.topic_id),
                "{name} stays in the store"
            );
        }
    }
}
