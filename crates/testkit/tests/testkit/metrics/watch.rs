//! Compares a broker's metrics before and after a cause.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use fencepost_kit::PATIENCE;
use fencepost_testkit::{Builder, TestBroker};

/// The names of the series that have moved.
pub type Moved = BTreeSet<String>;

/// A broker with the topic `t` of two partitions, and its last scrape.
pub struct Watch<'a> {
    pub broker: TestBroker,
    before: BTreeMap<String, f64>,
    moved: &'a mut Moved,
}

impl<'a> Watch<'a> {
    pub fn start(builder: Builder, moved: &'a mut Moved) -> Self {
        let broker = builder.topic("t", 2).set("fencepost.metrics.listener", "127.0.0.1:0").start().unwrap();
        let mut watch = Self { broker, before: BTreeMap::new(), moved };
        watch.before = watch.scrape();
        watch
    }

    pub fn get(&self, path: &str) -> String {
        let (mut stream, mut answer) =
            (TcpStream::connect(self.broker.metrics_address().unwrap()).unwrap(), String::new());
        write!(stream, "GET {path} HTTP/1.0\r\n\r\n").unwrap();
        stream.read_to_string(&mut answer).unwrap();
        answer.split_once("\r\n\r\n").unwrap().1.to_owned()
    }

    /// Waits until every line holds. A line is a series without quotes, then how it has changed since the last call: `up`,
    /// `moved`, `gone`, or its new value. An absent series counts as 0.
    #[track_caller]
    pub fn expect(&mut self, lines: &str) {
        let (lines, begun): (Vec<_>, _) =
            (lines.lines().map(|line| line.trim().rsplit_once(' ').unwrap()).collect(), Instant::now());
        self.before = loop {
            let now = self.scrape();
            let unmet = lines.iter().filter_map(|(series, expected)| {
                let (old, new) = (self.before.get(*series).copied(), now.get(*series).copied());
                let has_moved = new.is_some_and(|new| new != old.unwrap_or(0.0));
                let holds = match *expected {
                    "up" => has_moved && new > old,
                    "moved" => has_moved,
                    "gone" => old.is_some() && new.is_none(),
                    value => has_moved && new == value.parse().ok(),
                };
                (!holds).then(|| format!("{series}: expected {expected}, went from {old:?} to {new:?}"))
            });
            let unmet: Vec<_> = unmet.collect();
            if unmet.is_empty() {
                break now;
            }
            assert!(begun.elapsed() < PATIENCE, "{unmet:#?}");
            std::thread::sleep(Duration::from_millis(10) + begun.elapsed() / 2);
        };
        self.moved.extend(lines.iter().filter_map(|(series, _)| series.split('{').next()).map(str::to_owned));
    }

    /// [`Self::expect`] for what has happened since the process started.
    #[track_caller]
    pub fn expect_since_start(&mut self, lines: &str) {
        self.before.clear();
        self.expect(lines);
    }

    fn scrape(&self) -> BTreeMap<String, f64> {
        let page = self.get("/metrics").replace('"', "");
        let rows =
            page.lines().filter(|line| !line.starts_with('#')).map(|line| line.rsplit_once(' ').unwrap());
        rows.map(|(series, value)| (series.to_owned(), value.parse().unwrap())).collect()
    }
}
