//! Files that last, and that others may read.

use std::fs::Permissions;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

/// The permissions of the files and folders that a node creates: only the node's user may read them. `publish` changes
/// these, and leaves permissions that an operator has set.
const PRIVATE: [u32; 2] = [0o600, 0o700];

/// Syncs a file, and the folders up to the one of the place, in which it may be new.
pub fn sync(place: &Path, file: &Path) -> io::Result<()> {
    for path in file.ancestors() {
        std::fs::File::open(path)?.sync_all()?;
        if path == place {
            break;
        }
    }
    Ok(())
}

/// Makes a file readable for everyone who may read the folder of its place.
pub fn publish(place: &Path, file: &Path) -> io::Result<()> {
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
    fn what_was_private_can_be_read_and_what_somebody_has_changed_stays() {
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
