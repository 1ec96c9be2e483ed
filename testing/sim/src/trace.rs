//! The trace of a run, and its fingerprint for comparing two runs of one seed.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use fencepost_history::{Entry, Event};
use fencepost_kit::TestDisk;

use crate::cut::Cut;

/// Begins each line that tells of a fault.
const FAULT: &str = "fault: ";

/// Collects lines.
#[derive(Clone, Debug)]
pub struct Trace {
    prints: bool,
    tells_story: bool,
    lines: u64,
    hash: u64,
    notebook: Rc<Notebook>,
}

/// What a run is cut to, and what it has noted. It outlives a run that fails.
#[derive(Debug, Default)]
pub struct Notebook {
    /// What is left out of the run.
    pub cut: Cut,
    /// What the clients saw.
    pub history: RefCell<Vec<Entry>>,
    /// How often each outcome or path was reached.
    pub marks: RefCell<BTreeMap<String, u64>>,
}

impl Notebook {
    /// Counts an outcome or a path.
    pub(crate) fn mark(&self, what: &str) {
        let mut marks = self.marks.borrow_mut();
        match marks.get_mut(what) {
            Some(count) => *count += 1,
            None => _ = marks.insert(what.to_owned(), 1),
        }
    }

    /// How often it was reached.
    pub fn count(&self, what: &str) -> u64 {
        self.marks.borrow().get(what).copied().unwrap_or(0)
    }
}

/// The start of an FNV-1a hash.
const HASH_START: u64 = 0xcbf2_9ce4_8422_2325;

/// Number of lines, and the hash of everything that was traced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fingerprint {
    /// How many lines.
    pub lines: u64,
    /// The hash of the lines, their times and the extra traced bytes.
    pub hash: u64,
}

impl Trace {
    /// A trace that is printed as it grows, or only fingerprinted.
    pub fn new(prints: bool) -> Self {
        Self { prints, tells_story: false, lines: 0, hash: HASH_START, notebook: Rc::default() }
    }

    /// A trace that prints only the faults and what the clients saw.
    pub fn story() -> Self {
        Self { tells_story: true, ..Self::new(false) }
    }

    /// The same for a run that is cut down.
    pub fn of(self, cut: Cut) -> Self {
        Self { notebook: Rc::new(Notebook { cut, ..Notebook::default() }), ..self }
    }

    /// The run's notebook.
    pub fn notebook(&self) -> Rc<Notebook> {
        Rc::clone(&self.notebook)
    }

    /// Whether every line is printed.
    pub(crate) fn prints(&self) -> bool {
        self.prints
    }

    /// Adds an entry to the history.
    pub(crate) fn record(&mut self, entry: Entry) {
        let is_routine = matches!(entry.event, Event::Ends { .. } | Event::Follow { .. });
        if self.prints || (self.tells_story && !is_routine) {
            println!("{entry}");
        }
        self.notebook.history.borrow_mut().push(entry);
    }

    /// Prints a line of the story.
    pub(crate) fn tell(&self, line: &dyn std::fmt::Display) {
        if self.prints || self.tells_story {
            println!("{line}");
        }
    }

    /// Adds a line with its time in nanoseconds.
    pub fn line(&mut self, at: u64, text: &str) {
        if self.prints || (self.tells_story && text.starts_with(FAULT)) {
            println!("{:>12.3} ms  {text}", (at / 1_000) as f64 / 1e3);
        }
        self.lines += 1;
        self.bytes(&at.to_be_bytes());
        self.bytes(text.as_bytes());
    }

    /// Adds bytes to the fingerprint without printing them.
    pub fn bytes(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.hash = (self.hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        }
    }

    /// Adds the names and contents of all files to the fingerprint.
    pub fn disk(&mut self, disk: &TestDisk) {
        for path in disk.files() {
            self.bytes(path.as_bytes());
            self.bytes(&disk.content(&path));
        }
    }

    /// The fingerprint of the trace so far.
    pub fn fingerprint(&self) -> Fingerprint {
        Fingerprint { lines: self.lines, hash: self.hash }
    }
}

/// The statistics of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Summary {
    /// Used to compare two runs of one seed.
    pub fingerprint: Fingerprint,
    /// The number of crashes and shutdowns.
    pub accidents: u64,
    /// Acknowledged commits, or batches in a scenario without transactions.
    pub committed: u64,
    /// Transactions whose outcome their client never learned, or batches that were retried.
    pub unknown: u64,
    /// All other transactions.
    pub aborted: u64,
}
