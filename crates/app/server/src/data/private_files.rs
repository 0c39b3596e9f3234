//! Keeps records and secrets from other users of the machine.
//!
//! Only the owner of a data directory can read it. Its group can too, if the operator chose so: a directory with the
//! setgid bit is shared by its group, which is how Kubernetes marks a volume for `fsGroup`, and so is one that is open
//! to its group and closed to others.

use std::fs::{self, DirBuilder, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::Path;

use rustix::fs::Mode;

const SETGID: u32 = 0o2000;
const GROUP: u32 = 0o070;
const OTHERS: u32 = 0o007;
const OTHERS_READ: u32 = 0o004;
const OTHERS_ENTER: u32 = 0o001;

/// Makes the data directory if it is missing, and withdraws access that files of earlier versions gave to other users.
/// Files that belong to another user stay as they are, with a warning.
pub(crate) fn protect(data_dir: &Path) -> io::Result<()> {
    let (withheld, is_new) = (withheld(data_dir), !data_dir.exists());
    DirBuilder::new().recursive(true).mode(0o777 & !withheld).create(data_dir)?;
    if is_new {
        // The umask of the process may have withheld more.
        let mode = fs::metadata(data_dir)?.mode() & 0o7777 | 0o777 & !withheld;
        fs::set_permissions(data_dir, Permissions::from_mode(mode))?;
    }
    let mut failed = None;
    withhold(data_dir, withheld, &mut failed);
    if let Some((path, error)) = failed {
        tracing::warn!(path, %error, "other users of this machine may be able to read the data directory");
    }
    Ok(())
}

/// Lets this process create files that only their owner can read, or the group as well if it shares `data_dir`. Holds
/// for all files of the process, so a program calls it once, when it starts.
pub fn create_files_privately(data_dir: &Path) {
    rustix::process::umask(Mode::from_raw_mode(withheld(data_dir)));
}

/// The permissions that the files withhold: those of all others, and those of the group unless it shares the directory.
fn withheld(data_dir: &Path) -> u32 {
    let existing = data_dir.ancestors().find_map(|dir| {
        let dir = if dir.as_os_str().is_empty() { Path::new(".") } else { dir };
        Some((dir == data_dir, fs::metadata(dir).ok()?.mode()))
    });
    match existing {
        Some((is_data_dir, mode)) if is_shared_by_group(is_data_dir, mode) => OTHERS,
        _ => GROUP | OTHERS,
    }
}

/// Whether the mode of the data directory, or of the directory in which it will be made, gives it to a group.
fn is_shared_by_group(is_data_dir: bool, mode: u32) -> bool {
    mode & SETGID != 0 || (is_data_dir && mode & GROUP != 0 && mode & OTHERS == 0)
}

/// Whether every user of this machine can read the file. `None` if that is not known.
pub(crate) fn is_public(file: &Path) -> Option<bool> {
    let file = fs::canonicalize(file).ok()?;
    let mode = |path: &Path| fs::metadata(path).ok().map(|about| about.mode());
    let mut dirs = file.ancestors().skip(1);
    Some(mode(&file)? & OTHERS_READ != 0 && dirs.all(|dir| mode(dir).is_none_or(|mode| mode & OTHERS_ENTER != 0)))
}

/// Withdraws the permissions from a path and from all below it. Does not follow symbolic links. What this process
/// cannot read, such as `lost+found`, is not its data.
fn withhold(path: &Path, withheld: u32, failed: &mut Option<(String, io::Error)>) {
    let Ok(about) = fs::symlink_metadata(path) else { return };
    if about.is_symlink() {
        return;
    }
    if about.mode() & withheld != 0
        && let Err(error) = fs::set_permissions(path, Permissions::from_mode(about.mode() & 0o7777 & !withheld))
    {
        failed.get_or_insert((path.display().to_string(), error));
    }
    if about.is_dir() {
        let entries = fs::read_dir(path).into_iter().flatten().flatten();
        entries.for_each(|entry| withhold(&entry.path(), withheld, failed));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).unwrap().mode() & 0o7777
    }

    /// A data directory of an earlier version, with this mode.
    fn earlier(root: &Path, mode: u32) -> std::path::PathBuf {
        let (dir, file) = (root.join("node"), root.join("node/wal/1"));
        fs::create_dir_all(dir.join("wal")).unwrap();
        fs::write(&file, "records").unwrap();
        fs::set_permissions(&file, Permissions::from_mode(0o664)).unwrap();
        fs::set_permissions(dir.join("wal"), Permissions::from_mode(0o775)).unwrap();
        fs::set_permissions(&dir, Permissions::from_mode(mode)).unwrap();
        dir
    }

    #[test]
    fn other_users_lose_access_to_an_existing_directory_and_get_none_to_a_new_one() {
        let root = tempfile::tempdir().unwrap();
        let new = root.path().join("a/b");
        protect(&new).unwrap();
        assert_eq!(mode(&new), 0o700);
        let dir = earlier(root.path(), 0o755);
        protect(&dir).unwrap();
        assert_eq!((mode(&dir), mode(&dir.join("wal")), mode(&dir.join("wal/1"))), (0o700, 0o700, 0o600));
    }

    #[test]
    fn a_file_is_public_if_others_can_read_it_and_reach_it() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("key");
        fs::write(&file, "secret").unwrap();
        for (of_dir, of_file, expected) in
            [(0o755, 0o644, true), (0o755, 0o640, false), (0o755, 0o440, false), (0o750, 0o644, false)]
        {
            fs::set_permissions(&file, Permissions::from_mode(of_file)).unwrap();
            fs::set_permissions(dir.path(), Permissions::from_mode(of_dir)).unwrap();
            assert_eq!(is_public(&file), Some(expected), "{of_dir:o} {of_file:o}");
        }
        assert_eq!(is_public(&dir.path().join("none")), None);
    }

    #[test]
    fn a_group_that_the_operator_has_chosen_keeps_its_access() {
        for chosen in [0o750, 0o2775] {
            let root = tempfile::tempdir().unwrap();
            let dir = earlier(root.path(), chosen);
            protect(&dir).unwrap();
            assert_eq!((mode(&dir), mode(&dir.join("wal/1"))), (chosen & !OTHERS, 0o660));
        }
        // A volume of Kubernetes, in which the node makes its directory.
        let volume = tempfile::tempdir().unwrap();
        fs::set_permissions(volume.path(), Permissions::from_mode(0o2775)).unwrap();
        let dir = volume.path().join("node");
        protect(&dir).unwrap();
        assert_eq!(mode(&dir) & 0o777, 0o770);
    }
}
