//! Tunes the C library's allocator to return memory to the operating system.

use std::convert::Infallible;
use std::time::{Duration, Instant};

/// The least time between two trims.
const TRIM_INTERVAL: Duration = Duration::from_secs(60);
/// A trim locks one arena after the other, and takes longer in a large heap. The pause is at least this many times as long.
const PAUSE_PER_TRIM: u32 = 2_000;

/// A buffer of at least this size gets its own mapping, which is unmapped when the buffer is freed. Typical
/// requests and responses are smaller.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
const MAPPED_BYTES_MIN: i32 = 256 << 10;

/// Keeps large buffers out of the allocator's pools.
///
/// By default glibc raises the mmap threshold to the size of the largest buffer freed so far, up to 32 MiB.
/// Such buffers then come from per-thread arenas, which keep the memory. Other C libraries do not do this.
///
/// Source: mallopt(3); docs/design/engine.md.
pub fn give_large_buffers_back() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    #[allow(unsafe_code, reason = "the allocator's settings have no safe interface")]
    {
        // SAFETY: the value is within the allowed range, and no other thread is running yet.
        let is_taken = unsafe { libc::mallopt(libc::M_MMAP_THRESHOLD, MAPPED_BYTES_MIN) };
        assert_eq!(is_taken, 1, "the allocator rejected an mmap threshold of {MAPPED_BYTES_MIN} bytes");
    }
}

/// Returns the free pages of the heap from time to time.
///
/// glibc only shrinks an arena at its end. The threads for disk work come and go, and each new one may get another arena. So every
/// arena would in the end keep as much as it has ever held.
///
/// Source: malloc_trim(3).
pub async fn give_free_pages_back() -> Infallible {
    trim_every(TRIM_INTERVAL).await
}

async fn trim_every(interval: Duration) -> Infallible {
    let mut pause = interval;
    loop {
        tokio::time::sleep(pause).await;
        let took = tokio::task::spawn_blocking(trim).await.unwrap_or_default();
        pause = interval.max(took * PAUSE_PER_TRIM);
    }
}

/// Returns how long it took.
fn trim() -> Duration {
    let begun = Instant::now();
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    #[allow(unsafe_code, reason = "the allocator has no safe interface")]
    // SAFETY: any thread may call it at any time.
    unsafe {
        libc::malloc_trim(0);
    }
    begun.elapsed()
}

#[cfg(all(test, target_os = "linux", target_env = "gnu"))]
mod tests {
    use super::*;

    fn resident_kib() -> u64 {
        let status = std::fs::read_to_string("/proc/self/status").unwrap();
        let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).unwrap();
        line.split_whitespace().next().unwrap().parse().unwrap()
    }

    /// The blocks that stay keep the arena from shrinking at its end.
    #[tokio::test]
    async fn free_pages_between_blocks_in_use_are_given_back() {
        let mut blocks = vec![vec![1u8; 64 << 10]; 2_048];
        blocks.chunks_mut(32).for_each(|blocks| blocks[..31].fill_with(Vec::new));
        let before = resident_kib();
        let shrunk = async {
            while resident_kib() + (64 << 10) > before {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::select! {
            never = trim_every(Duration::ZERO) => match never {},
            waited = tokio::time::timeout(fencepost_kit::PATIENCE, shrunk) => waited.unwrap(),
        }
    }
}
