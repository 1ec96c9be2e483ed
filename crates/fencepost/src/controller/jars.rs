//! The cache of Kafka's jars (CT3).

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::ensure;
use fencepost_cli::{Failure, Session};
use indicatif::{ProgressBar, ProgressStyle};
use ring::digest::{SHA256, digest};

use super::download::Repository;

/// The release that `jars.txt` pins.
pub const RELEASE: (u32, u32) = (4, 4);
const MAVEN_CENTRAL: &str = "https://repo.maven.apache.org/maven2";
const ATTEMPTS_MAX: u32 = 3;
const RETRY_PAUSE: Duration = Duration::from_millis(500);
const BAR: &str = "{wide_bar} {decimal_bytes}/{decimal_total_bytes} ETA {eta}";

struct Jar {
    sha256: &'static str,
    bytes: usize,
    /// In a Maven repository.
    path: &'static str,
}

/// The paths of all jars. Those that are missing or damaged are fetched first.
pub fn provide(session: &Session, cache: &Path, mirror: Option<&str>) -> Result<Vec<PathBuf>, Failure> {
    let folder = cache.join(format!("controller-{}.{}", RELEASE.0, RELEASE.1));
    // A whole cache needs no lock, and may be read-only.
    if !pinned().all(|jar| jar.is_in(&folder)) {
        let url = mirror.filter(|url| !url.is_empty()).unwrap_or(MAVEN_CENTRAL);
        fill(session, &folder, &Repository::new(url).map_err(Failure::usage)?)?;
    }
    Ok(pinned().map(|jar| folder.join(jar.name())).collect())
}

fn fill(session: &Session, folder: &Path, repository: &Repository) -> Result<(), Failure> {
    let unwritable = |error| {
        Failure::local(format!("cannot write to {}: {error}", folder.display()))
            .hint("--cache DIR chooses another place")
    };
    let lock =
        fs::create_dir_all(folder).and_then(|()| File::create(folder.join(".lock"))).map_err(unwritable)?;
    if lock.try_lock().is_err() {
        session.note("Waiting for another process that fetches the jars.");
        lock.lock().map_err(unwritable)?;
    }
    let lacking: Vec<_> = pinned().filter(|jar| !jar.is_in(folder)).collect();
    if lacking.is_empty() {
        return Ok(());
    }
    for jar in lacking.iter().filter(|jar| folder.join(jar.name()).exists()) {
        session.warn(format!("{} in the cache is damaged", jar.name()));
    }
    let bytes: usize = lacking.iter().map(|jar| jar.bytes).sum();
    session.note(format!("Fetching {:.1} MB of Apache Kafka's jars from {repository}.", bytes as f64 / 1e6));
    let bar = session.progress("", Some(bytes as u64));
    bar.set_style(ProgressStyle::with_template(BAR).expect("a valid template"));
    let part = folder.join("download.part");
    for jar in lacking {
        let content = jar.fetch(repository, &bar).map_err(|error| {
            Failure::local(format!("cannot fetch {} from {repository}: {error:#}", jar.name())).hint(
                "name another Maven repository with --mirror URL, or an installed Kafka with --kafka DIR",
            )
        })?;
        // No sync: what a power cut damages is fetched again.
        fs::write(&part, content)
            .and_then(|()| fs::rename(&part, folder.join(jar.name())))
            .map_err(unwritable)?;
    }
    Ok(())
}

fn pinned() -> impl Iterator<Item = Jar> {
    include_str!("jars.txt").lines().filter(|line| !line.starts_with('#')).map(|line| {
        let words: Vec<_> = line.split(' ').collect();
        Jar { sha256: words[0], bytes: words[1].parse().expect("a size"), path: words[2] }
    })
}

impl Jar {
    fn name(&self) -> &'static str {
        self.path.rsplit('/').next().unwrap_or(self.path)
    }

    fn is_in(&self, folder: &Path) -> bool {
        let path = folder.join(self.name());
        path.metadata().is_ok_and(|it| it.len() == self.bytes as u64)
            && fs::read(path).is_ok_and(|it| self.is(&it))
    }

    fn is(&self, content: &[u8]) -> bool {
        hex::encode(digest(&SHA256, content)) == self.sha256
    }

    fn fetch(&self, repository: &Repository, bar: &ProgressBar) -> anyhow::Result<Vec<u8>> {
        let before = bar.position();
        let attempt =
            || repository.get(self.path, self.bytes, &|bytes| bar.set_position(before + bytes as u64));
        let mut result = attempt();
        for _ in 1..ATTEMPTS_MAX {
            if result.is_err() {
                std::thread::sleep(RETRY_PAUSE);
                result = attempt();
            }
        }
        let content = result?;
        ensure!(self.is(&content), "it does not have the pinned SHA-256 checksum");
        Ok(content)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The release decides the first feature levels, so it must be that of the jars.
    #[test]
    fn the_pins_are_of_the_release() {
        let raft = format!("kafka-raft-{}.{}.", RELEASE.0, RELEASE.1);
        assert!(pinned().any(|jar| jar.name().starts_with(&raft)));
        assert!(pinned().all(|jar| jar.sha256.len() == 64));
    }
}
