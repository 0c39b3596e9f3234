//! The name of a worker that was given none.

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

/// Containers may share the name of a host, and each have a process of this number.
pub fn made_up_member() -> String {
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let host = Some(host.trim()).filter(|host| !host.is_empty()).unwrap_or("worker").to_owned();
    let host: String = host.chars().take(64).collect();
    format!("{host}-{}-{:08x}", std::process::id(), StdRng::from_os_rng().random::<u32>())
}
