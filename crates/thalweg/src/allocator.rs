//! The memory allocator, and how long it keeps what was freed.

/// Takes less processor time than that of glibc, see `docs/decisions.md`.
#[cfg(all(feature = "jemalloc", target_os = "linux", target_arch = "x86_64"))]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// With less memory, a node gives freed memory back at once.
const PLENTY_BYTES: u64 = 1024 * 1024 * 1024;
/// With plenty, it keeps freed memory for so long. That saves a third of the processor time of writes, but under load it
/// is as much as all buffers of a small node together.
const KEPT_MS: isize = 3_000;

/// Sets how soon the allocator returns freed memory, by what this process may use.
pub(crate) fn adapt_to(memory_bytes: u64) {
    return_freed_memory_after(if memory_bytes < PLENTY_BYTES { 0 } else { KEPT_MS });
}

#[cfg(all(feature = "jemalloc", target_os = "linux", target_arch = "x86_64"))]
fn return_freed_memory_after(kept_ms: isize) {
    use tikv_jemalloc_ctl::{Access, AsName, background_thread};
    let set = |name: String| name.as_str().name().write(kept_ms);
    // Without a thread of its own, jemalloc returns the memory of an arena only while that arena is used.
    if let Err(error) = set("arenas.dirty_decay_ms\0".to_owned()).and_then(|()| background_thread::write(kept_ms > 0)) {
        tracing::warn!(%error, "cannot configure the allocator; freed memory may be returned to the system late");
    }
    // The arenas that exist already. The others take the value above.
    let arenas: u32 = b"arenas.narenas\0"[..].name().read().unwrap_or(0);
    for arena in 0..arenas {
        // Fails for an arena that does not exist yet.
        let _ = set(format!("arena.{arena}.dirty_decay_ms\0"));
    }
}

#[cfg(not(all(feature = "jemalloc", target_os = "linux", target_arch = "x86_64")))]
fn return_freed_memory_after(_kept_ms: isize) {}

#[cfg(all(test, feature = "jemalloc", target_os = "linux", target_arch = "x86_64"))]
mod tests {
    use tikv_jemalloc_ctl::{Access, AsName, background_thread};

    #[test]
    fn a_large_node_returns_freed_memory_in_the_background_and_a_small_one_at_once() {
        let kept_ms = || -> isize { b"arenas.dirty_decay_ms\0"[..].name().read().unwrap() };
        super::adapt_to(super::PLENTY_BYTES);
        assert_eq!((kept_ms(), background_thread::read()), (super::KEPT_MS, Ok(true)));
        super::adapt_to(super::PLENTY_BYTES - 1);
        assert_eq!(kept_ms(), 0);
    }
}
