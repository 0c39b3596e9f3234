//! Files that last, and that others may read.

use std::fs::{File, Permissions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use thalweg_types::HashKey;

/// The permissions of the files and folders that a node creates: only the node's user may read them. `publish` changes
/// these, and leaves permissions that an operator has set.
const PRIVATE: [u32; 2] = [0o600, 0o700];

/// The folder of a place for files that are being written. Programs that read the others must not find them.
const PARTIAL: &str = ".partial";
/// A file there that is so much older than a new one was left by a node that crashed.
const ABANDONED_AFTER: Duration = Duration::from_secs(3_600);

/// Writes a file below the folder of a place, or replaces it. Readers see all of it or nothing, also after a power failure.
pub fn write(place: &Path, file: &Path, pieces: &[impl AsRef<[u8]>]) -> io::Result<()> {
    let (partial, mut written) = begin(&place.join(PARTIAL), file)?;
    let mut write = || {
        remove_abandoned(&place.join(PARTIAL), &written)?;
        pieces.iter().try_for_each(|piece| written.write_all(piece.as_ref()))?;
        written.sync_all()?;
        std::fs::create_dir_all(file.parent().unwrap_or(place))?;
        std::fs::rename(&partial, file)
    };
    write().inspect_err(|_| drop(std::fs::remove_file(&partial)))?;
    publish(place, file)?;
    sync(place, file)
}

/// Creates a file of its own for this writer. Another node may be writing the same file.
fn begin(folder: &Path, file: &Path) -> io::Result<(PathBuf, File)> {
    std::fs::create_dir_all(folder)?;
    let name = HashKey::of_partition_key(&file.to_string_lossy()).0;
    for attempt in 0..u16::MAX {
        let path = folder.join(format!("{name:032x}.{attempt}"));
        match File::create_new(&path) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
            created => return Ok((path, created?)),
        }
    }
    Err(ErrorKind::AlreadyExists.into())
}

/// The time is that of the file system, which all nodes share.
fn remove_abandoned(folder: &Path, newest: &File) -> io::Result<()> {
    let now = newest.metadata()?.modified()?;
    for entry in std::fs::read_dir(folder)?.flatten() {
        // Another writer may have renamed or removed it meanwhile.
        if entry.metadata().and_then(|facts| facts.modified()).is_ok_and(|changed| changed + ABANDONED_AFTER < now) {
            let _ = std::fs::remove_file(entry.path());
        }
    }
    Ok(())
}

/// Syncs a file, and the folders up to the one of the place, in which it may be new.
pub fn sync(place: &Path, file: &Path) -> io::Result<()> {
    for path in file.ancestors() {
        File::open(path)?.sync_all()?;
        if path == place {
            break;
        }
    }
    Ok(())
}

/// Makes a file readable for all users that may read the folder of its place.
fn publish(place: &Path, file: &Path) -> io::Result<()> {
    for path in file.ancestors().take_while(|path| *path != place) {
        let mode = std::fs::metadata(path)?.permissions().mode() & 0o777;
        if PRIVATE.contains(&mode) {
            let readable = if mode == PRIVATE[0] { 0o644 } else { 0o755 };
            std::fs::set_permissions(path, Permissions::from_mode(readable))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_crashed_writer_has_left_is_not_beside_the_files_and_goes_later() {
        let place = tempfile::tempdir().unwrap();
        let (partial, file) = (place.path().join(PARTIAL), place.path().join("a/b"));
        let count = |folder: &Path| std::fs::read_dir(folder).unwrap().count();
        let (_, crashed) = begin(&partial, &file).unwrap();
        write(place.path(), &file, &["one ", "two"]).unwrap();
        assert_eq!(std::fs::read_to_string(&file).unwrap(), "one two");
        assert_eq!((count(&place.path().join("a")), count(&partial)), (1, 1));
        crashed.set_modified(std::time::UNIX_EPOCH).unwrap();
        write(place.path(), &file, &["three"]).unwrap();
        assert_eq!((std::fs::read_to_string(&file).unwrap().as_str(), count(&partial)), ("three", 0));
    }

    #[test]
    fn what_was_private_can_be_read_and_what_an_operator_has_changed_stays() {
        let place = tempfile::tempdir().unwrap();
        let (folder, file) = (place.path().join("a"), place.path().join("a/b"));
        std::fs::create_dir(&folder).unwrap();
        std::fs::write(&file, "").unwrap();
        let set = |path: &Path, mode| std::fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
        let mode = |path: &Path| std::fs::metadata(path).unwrap().permissions().mode() & 0o777;
        set(place.path(), 0o700);
        set(&folder, 0o700);
        set(&file, 0o600);
        publish(place.path(), &file).unwrap();
        assert_eq!((mode(place.path()), mode(&folder), mode(&file)), (0o700, 0o755, 0o644));
        set(&folder, 0o750);
        publish(place.path(), &file).unwrap();
        assert_eq!(mode(&folder), 0o750);
    }
}
