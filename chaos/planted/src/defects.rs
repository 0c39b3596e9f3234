//! Reads and checks the defects in `defects/CRATE.txt`, one file per crate.
//!
//! ```text
//! DirectoryNotSynced: A new segment's name is not made durable.
//! in crates/log/wal/src/segments.rs
//! - self.disk.sync_dir(self.dir())
//! + Ok(())
//! ```
//!
//! The `-` lines are an expression of the source file, and the `+` lines the wrong expression that
//! replaces it. A defect may have several such pairs. Blank lines separate defects, and `#` starts a
//! comment.

use std::path::Path;

use anyhow::{Context, bail};

use crate::source::Source;

/// What to do if an original expression is not found exactly once.
const ADVICE: &str = "
Each defect names an expression of the source that `make planted` replaces by a wrong one. These expressions are \
not exactly once in their files any more, usually because the code was renamed, moved or rewritten. Put the \
expression as the file has it behind `- `, its file behind `in `, and adapt the `+ ` lines to new names. White space \
does not matter. Should the promise that the defect breaks be gone from the code, delete the defect.
";

/// A defect and its place in the source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Defect {
    pub(crate) name: String,
    /// The effect of the defect, in one sentence.
    pub(crate) effect: String,
    /// The crate in whose folder the source file lies, without the prefix `thalweg-`.
    pub(crate) home: String,
    /// The source file, from the root of the workspace.
    pub(crate) file: String,
    pub(crate) changes: Vec<Change>,
}

/// An original expression and its wrong replacement.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Change {
    pub(crate) original: String,
    pub(crate) wrong: String,
}

/// Loads all defects, crate by crate.
pub(crate) fn load(root: &Path) -> anyhow::Result<Vec<Defect>> {
    let dir = root.join("chaos/planted/defects");
    let listed = std::fs::read_dir(&dir).with_context(|| dir.display().to_string())?;
    let mut files = listed.map(|entry| Ok(entry?.path())).collect::<anyhow::Result<Vec<_>>>()?;
    files.sort();
    let mut defects = Vec::new();
    for file in files.iter().filter(|file| file.extension().is_some_and(|ending| ending == "txt")) {
        let text = std::fs::read_to_string(file).with_context(|| file.display().to_string())?;
        defects.extend(parse(&text).with_context(|| file.display().to_string())?);
    }
    Ok(defects)
}

fn parse(text: &str) -> anyhow::Result<Vec<Defect>> {
    let lines: Vec<&str> = text.lines().filter(|line| !line.starts_with('#')).collect();
    let blocks = lines.split(|line| line.trim().is_empty()).filter(|block| !block.is_empty());
    blocks.map(|block| parse_defect(block).with_context(|| block[0].to_owned())).collect()
}

fn parse_defect(block: &[&str]) -> anyhow::Result<Defect> {
    let [title, place, changes @ ..] = block else { bail!("a title and a line `in FILE` are expected") };
    let (name, effect) = title.split_once(": ").context("the title is `Name: What goes wrong.`")?;
    let file = place.strip_prefix("in ").context("the second line is `in FILE`")?;
    let package = file.strip_prefix("crates/").and_then(|path| path.split_once("/src/"));
    let home = package.and_then(|(folder, _)| folder.rsplit('/').next()).context("FILE is a source below `crates/`")?;
    let (name, effect, home, file) = (name.to_owned(), effect.to_owned(), home.to_owned(), file.to_owned());
    Ok(Defect { name, effect, home, file, changes: parse_changes(changes)? })
}

fn parse_changes(lines: &[&str]) -> anyhow::Result<Vec<Change>> {
    let mut changes: Vec<Change> = Vec::new();
    for line in lines {
        if let Some(original) = line.strip_prefix("- ") {
            if changes.last().is_none_or(|change| !change.wrong.is_empty()) {
                changes.push(Change::default());
            }
            let change = changes.last_mut().expect("one was just pushed if there was none");
            push_line(&mut change.original, original);
        } else if let (Some(wrong), Some(change)) = (line.strip_prefix("+ "), changes.last_mut()) {
            push_line(&mut change.wrong, wrong);
        } else {
            bail!("`{line}` is neither `- original` nor `+ wrong` after an original");
        }
    }
    if changes.last().is_none_or(|change| change.wrong.is_empty()) {
        bail!("lines with `- ` and then lines with `+ ` are expected");
    }
    Ok(changes)
}

fn push_line(text: &mut String, line: &str) {
    if !text.is_empty() {
        text.push('\n');
    }
    text.push_str(line);
}

/// Checks that each original expression occurs exactly once in its file below `root`. The error
/// says what to do.
pub(crate) fn check(root: &Path, defects: &[Defect]) -> anyhow::Result<()> {
    let misplaced = |(defect, change): (&Defect, &Change)| {
        let text = std::fs::read_to_string(root.join(&defect.file));
        let count = text.as_ref().map(|text| Source::new(text).find(&change.original).len());
        let found = match count {
            Ok(1) => return None,
            Ok(count) => format!("{} has it {count} times", defect.file),
            Err(_) => format!("{} is not there", defect.file),
        };
        let (name, home, original) = (&defect.name, &defect.home, &change.original);
        Some(format!("{name} in chaos/planted/defects/{home}.txt: {found}:\n    {original}"))
    };
    let changes = defects.iter().flat_map(|defect| defect.changes.iter().map(move |change| (defect, change)));
    let misplaced: Vec<String> = changes.filter_map(misplaced).collect();
    if !misplaced.is_empty() {
        bail!("{}\n{ADVICE}", misplaced.join("\n"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn every_defect_has_its_place_in_the_source() {
        let root = crate::build::root();
        check(&root, &load(&root).unwrap()).unwrap_or_else(|error| panic!("\n\n{error}"));
    }

    /// Building the copy takes too long for every change, but rustfmt shows whether a file still parses.
    #[test]
    fn every_defect_replaces_a_whole_expression() {
        let (root, planted) = (crate::build::root(), tempfile::NamedTempFile::new().unwrap());
        for defect in load(&root).unwrap() {
            let text = std::fs::read_to_string(root.join(&defect.file)).unwrap();
            std::fs::write(&planted, crate::source::plant(&text, &[&defect]).unwrap()).unwrap();
            let mut rustfmt = Command::new("rustfmt");
            rustfmt.args(["--edition", "2024"]).stdin(planted.reopen().unwrap()).stdout(Stdio::null());
            let parsed = rustfmt.output().expect("rustfmt is installed");
            let errors = String::from_utf8_lossy(&parsed.stderr);
            assert!(parsed.status.success(), "the lines of {} must be whole expressions:\n{errors}", defect.name);
        }
    }

    #[test]
    fn names_are_unique_and_effects_are_sentences() {
        let defects = load(&crate::build::root()).unwrap();
        let names: BTreeSet<&str> = defects.iter().map(|defect| defect.name.as_str()).collect();
        assert_eq!(names.len(), defects.len());
        assert!(defects.iter().all(|defect| defect.effect.ends_with('.')));
    }

    #[test]
    fn a_defect_may_have_several_changes_of_several_lines() {
        let text = "# why\nA: It fails.\nin crates/log/wal/src/wal.rs\n- a\n- b\n+ c\n- d\n+ e\n+ f\n\n";
        let change = |original: &str, wrong: &str| Change { original: original.into(), wrong: wrong.into() };
        let defects = parse(text).unwrap();
        assert_eq!(defects[0].changes, [change("a\nb", "c"), change("d", "e\nf")]);
        assert_eq!((defects.len(), defects[0].home.as_str()), (1, "wal"));
    }

    #[test]
    fn a_defect_without_its_parts_is_refused() {
        for text in
            ["A: It fails.", "A: It fails.\nin crates/a/src/b.rs", "A: It fails.\nin crates/a/src/b.rs\n+ wrong\n"]
        {
            assert!(parse(text).is_err(), "{text}");
        }
        assert!(parse("A: It fails.\nin crates/a/src/b.rs\n- original").is_err());
    }
}
