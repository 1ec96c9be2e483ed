//! Tunes when the C library's allocator returns memory to the operating system.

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

/// Lets the allocator reuse buffers of a few megabytes, for a command that takes several for each request and then ends.
///
/// After [`give_large_buffers_back`], each of their pages costs a fault, and those take most of such a command's time.
pub fn reuse_large_buffers() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    #[allow(unsafe_code, reason = "the allocator's settings have no safe interface")]
    {
        const POOLED_BYTES_MAX: i32 = 4 << 20;
        const KEPT_BYTES_MAX: i32 = 32 << 20;
        for (setting, bytes) in
            [(libc::M_MMAP_THRESHOLD, POOLED_BYTES_MAX), (libc::M_TRIM_THRESHOLD, KEPT_BYTES_MAX)]
        {
            // SAFETY: the values are within the allowed ranges. Each is one word, and another thread may use its old or its new value.
            let is_taken = unsafe { libc::mallopt(setting, bytes) };
            assert_eq!(is_taken, 1, "the allocator rejected a threshold of {bytes} bytes");
        }
    }
}

/// Gives the allocator one arena for each core instead of eight, unless the environment sets the number.
///
/// An arena keeps as much as it has ever held, and no other can use its free space. A broker's work moves between its threads, so
/// with many arenas its memory grows for hours after the data in it has stopped growing.
///
/// Source: mallopt(3); docs/design/engine.md.
pub fn limit_arenas() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    #[allow(unsafe_code, reason = "the allocator's settings have no safe interface")]
    {
        let is_tuned = std::env::var("GLIBC_TUNABLES").is_ok_and(|it| it.contains("glibc.malloc.arena_max"));
        if is_tuned || std::env::var_os("MALLOC_ARENA_MAX").is_some_and(|it| !it.is_empty()) {
            return;
        }
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let arenas = i32::try_from(cores.max(2)).unwrap_or(i32::MAX);
        // SAFETY: any positive number is allowed, and no other thread is running yet.
        let is_taken = unsafe { libc::mallopt(libc::M_ARENA_MAX, arenas) };
        assert_eq!(is_taken, 1, "the allocator rejected a limit of {arenas} arenas");
    }
}
