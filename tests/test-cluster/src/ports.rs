//! Chooses ports that no other process takes before a node listens on them, or while it is down.
//!
//! The ports are below the range that the system uses for outgoing connections. Otherwise such a
//! connection could take the port of a killed node before the node is back.
//!
//! Holds: as long as a [`Port`] exists, no test program with the same temporary folder chooses its number. The kernel
//! releases the locks of a program however it ends. The files are empty and stay, because a program could otherwise lock a
//! file that another one has just deleted.

use std::fs::{File, Permissions, TryLockError};
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

const FIRST: u32 = 10_000;
const COUNT: u32 = 22_000;

static NEXT: AtomicU32 = AtomicU32::new(0);

/// A reserved port of 127.0.0.1. It takes one open file until its last clone is dropped.
#[derive(Clone, Debug)]
pub struct Port {
    address: SocketAddr,
    _lock: Arc<File>,
}

impl Port {
    /// Reserves a port that is free now.
    pub fn reserve() -> Port {
        // Processes that run at the same time start at different ports. A released port is not chosen again soon, because
        // clients of its last node may still call it.
        let beginning = std::process::id().wrapping_mul(97) % COUNT;
        let next = |_| FIRST + (beginning + NEXT.fetch_add(1, Ordering::Relaxed)) % COUNT;
        let port = (0..COUNT).map(next).find_map(|number| Port::try_reserve(number as u16));
        port.unwrap_or_else(|| panic!("no port of {FIRST}..{} is free", FIRST + COUNT))
    }

    /// `None` if the port is reserved or in use.
    fn try_reserve(number: u16) -> Option<Port> {
        let folder = std::env::temp_dir().join("thalweg-ports");
        let file = lock_file(&folder, number);
        let file = file.unwrap_or_else(|error| panic!("cannot open a file in {}: {error}", folder.display()));
        match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return None,
            Err(TryLockError::Error(error)) => panic!("cannot lock a file in {}: {error}", folder.display()),
        }
        let address = SocketAddr::from(([127, 0, 0, 1], number));
        TcpListener::bind(address).is_ok().then(|| Port { address, _lock: Arc::new(file) })
    }

    /// The address with this port.
    pub fn address(&self) -> SocketAddr {
        self.address
    }
}

/// Opens the file of a port. All users of the machine share the ports, and so the files.
fn lock_file(folder: &Path, number: u16) -> std::io::Result<File> {
    if std::fs::create_dir(folder).is_ok() {
        std::fs::set_permissions(folder, Permissions::from_mode(0o1777))?;
    }
    let path = folder.join(number.to_string());
    // A lock needs no right to write.
    File::create_new(&path).or_else(|_| File::open(&path))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_on_which_nothing_listens_is_not_given_out_twice() {
        let port = Port::reserve();
        assert!(Port::try_reserve(port.address().port()).is_none());
    }
}
