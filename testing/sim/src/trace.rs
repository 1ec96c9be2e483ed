//! The trace of a run, and its fingerprint for comparing two runs of one seed.

use fencepost_kit::TestDisk;

/// Collects lines.
#[derive(Clone, Debug)]
pub struct Trace {
    prints: bool,
    lines: u64,
    hash: u64,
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
        Self { prints, lines: 0, hash: HASH_START }
    }

    /// Adds a line with its time in nanoseconds.
    pub fn line(&mut self, at: u64, text: &str) {
        if self.prints {
            println!("{:>12.3} ms  {text}", at as f64 / 1e6);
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
