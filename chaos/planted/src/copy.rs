//! Copies the tree and inserts the defects into the copy.
//!
//! Invariant: an unchanged file is not written again, so a second run compiles only changed crates.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, bail};

use crate::defects::Defect;
use crate::source::plant;

/// Copies the files of the working tree that git does not ignore into `copy`, with the defects.
pub(crate) fn make(root: &Path, copy: &Path, defects: &[Defect]) -> anyhow::Result<()> {
    let mut by_file: BTreeMap<&Path, Vec<&Defect>> = BTreeMap::new();
    for defect in defects {
        by_file.entry(Path::new(&defect.file)).or_default().push(defect);
    }
    let files = files_of(root)?;
    for file in &files {
        if let Ok(target) = std::fs::read_link(root.join(file)) {
            link_if_changed(&copy.join(file), &target).with_context(|| file.display().to_string())?;
            continue;
        }
        let mut bytes = std::fs::read(root.join(file)).with_context(|| file.display().to_string())?;
        if let Some(defects) = by_file.remove(file.as_path()) {
            let text = String::from_utf8(bytes).with_context(|| file.display().to_string())?;
            bytes = plant(&text, &defects).with_context(|| file.display().to_string())?.into_bytes();
        }
        write_if_changed(&copy.join(file), &bytes)?;
    }
    if let Some((file, defects)) = by_file.first_key_value() {
        bail!("{} has no place: {} is not there", defects[0].name, file.display());
    }
    remove_others(copy, copy, &files)
}

fn files_of(root: &Path) -> anyhow::Result<BTreeSet<PathBuf>> {
    let mut git = Command::new("git");
    git.current_dir(root).args(["ls-files", "-z", "--cached", "--others", "--exclude-standard"]);
    let output = git.output().context("running git")?;
    if !output.status.success() {
        bail!("git cannot list the files: {}", String::from_utf8_lossy(&output.stderr));
    }
    let listed = String::from_utf8(output.stdout).context("a file name is not UTF-8")?;
    let names = listed.split('\0').filter(|name| !name.is_empty()).map(PathBuf::from);
    // Git lists a deleted file until its deletion is staged.
    Ok(names.filter(|name| root.join(name).exists()).collect())
}

fn write_if_changed(path: &Path, bytes: &[u8]) -> anyhow::Result<()> {
    if std::fs::read(path).is_ok_and(|old| old == bytes) {
        return Ok(());
    }
    std::fs::create_dir_all(path.parent().context("a file lies in a folder")?)?;
    std::fs::write(path, bytes).with_context(|| path.display().to_string())
}

fn link_if_changed(path: &Path, target: &Path) -> anyhow::Result<()> {
    if std::fs::read_link(path).is_ok_and(|old| old == target) {
        return Ok(());
    }
    std::fs::create_dir_all(path.parent().context("a link lies in a folder")?)?;
    if path.symlink_metadata().is_ok() {
        std::fs::remove_file(path)?;
    }
    Ok(std::os::unix::fs::symlink(target, path)?)
}

/// Removes files of an earlier copy that the tree does not have.
fn remove_others(copy: &Path, dir: &Path, files: &BTreeSet<PathBuf>) -> anyhow::Result<()> {
    for entry in std::fs::read_dir(dir)? {
        let path = entry?.path();
        if path.is_dir() && !path.is_symlink() {
            remove_others(copy, &path, files)?;
        } else if !files.contains(path.strip_prefix(copy)?) {
            std::fs::remove_file(&path)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_copy_still_reaches_the_proto_files_through_their_link() {
        let (root, copy) = (crate::build::root(), tempfile::tempdir().unwrap());
        for _ in 0..2 {
            make(&root, copy.path(), &[]).unwrap();
            assert!(copy.path().join("crates/base/proto/proto/thalweg/v1/stream.proto").is_file());
        }
    }
}
