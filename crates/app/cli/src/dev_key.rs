//! Lets commands find the access key of a `thalweg dev --auth` that the same user runs on this machine.
//!
//! The development cluster links its file with the operator's key under its port in the user's home directory.
//! The key itself stays in the data directory, where only this user can read it.

use std::env;
use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

/// The link to a key, which exists as long as this value.
#[derive(Debug)]
pub struct DevKeyLink(PathBuf);

impl DevKeyLink {
    /// Links `key` as that of the cluster at `endpoint`.
    pub fn new(endpoint: &str, key: &Path) -> io::Result<DevKeyLink> {
        let link = path(endpoint).ok_or_else(|| io::Error::other("this user has no home directory"))?;
        std::fs::create_dir_all(link.parent().expect("the path has a directory"))?;
        // A cluster that was killed leaves its link.
        let _ = std::fs::remove_file(&link);
        symlink(std::path::absolute(key)?, &link)?;
        Ok(DevKeyLink(link))
    }
}

impl Drop for DevKeyLink {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.0);
    }
}

/// The file with the key of the development cluster at one of the endpoints, if there is one.
pub(crate) fn find(endpoints: &[String]) -> Option<PathBuf> {
    endpoints.iter().filter_map(|endpoint| path(endpoint)).find(|link| link.exists())
}

/// Where the link for an address of this machine lies. Other machines have none.
fn path(endpoint: &str) -> Option<PathBuf> {
    let address = endpoint.trim().replace("localhost", "127.0.0.1").parse::<SocketAddr>().ok()?;
    let home = env::home_dir().filter(|home| !home.as_os_str().is_empty() && address.ip().is_loopback())?;
    Some(home.join(".thalweg").join("dev").join(address.port().to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_addresses_of_this_machine_have_a_key_here() {
        assert!(path("127.0.0.1:4567").unwrap().ends_with("dev/4567"));
        assert_eq!(path("localhost:4567"), path("127.0.0.1:4567"));
        assert_eq!((path("10.0.0.1:4567"), path("example.com:4567")), (None, None));
    }
}
