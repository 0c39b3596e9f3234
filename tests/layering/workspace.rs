//! Reads the workspace: members and dependencies from cargo, and the source files.

use std::collections::BTreeSet;
use std::fmt;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

/// One package of the workspace.
pub(crate) struct Member {
    /// Without the leading `thalweg-`.
    pub(crate) name: String,
    /// The top-level folder that contains it.
    pub(crate) home: Home,
    /// Its folder.
    pub(crate) dir: PathBuf,
    /// All dependencies in its manifest.
    pub(crate) dependencies: Vec<Dependency>,
}

/// The top-level folder of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Home {
    /// `crates/`, to which the table applies.
    Crates,
    /// `tests/` or `chaos/`, which may use any crate.
    Tests,
}

/// A dependency in a manifest.
pub(crate) struct Dependency {
    /// The name of the package, even if the manifest renames it.
    pub(crate) name: String,
    /// Its purpose.
    pub(crate) kind: DependencyKind,
}

/// The purpose of a dependency.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DependencyKind {
    /// Shipped code and build scripts.
    Shipped,
    /// Tests, examples and benches.
    Test,
}

impl fmt::Display for DependencyKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if *self == DependencyKind::Test { "in its tests" } else { "in shipped code" })
    }
}

impl Dependency {
    /// The short name of the workspace crate this is, if it is one.
    pub(crate) fn workspace_crate<'a>(&'a self, members: &[&str]) -> Option<&'a str> {
        let name = short(&self.name);
        members.contains(&name).then_some(name).filter(|_| self.name.starts_with("thalweg"))
    }
}

/// The folder of the workspace.
pub(crate) fn root() -> PathBuf {
    // The value at run time, because several checkouts may share a target folder.
    let here = PathBuf::from(std::env::var_os("CARGO_MANIFEST_DIR").expect("cargo runs this test"));
    here.ancestors().nth(2).expect("this package lies two folders below the root").to_path_buf()
}

/// All members, from `cargo metadata`, without the network and without changing the lock file.
pub(crate) fn members() -> Vec<Member> {
    let output = cargo(&["metadata", "--no-deps", "--offline", "--format-version", "1"]);
    let metadata: Value = serde_json::from_str(&output).expect("cargo metadata prints JSON");
    list(&metadata["packages"]).map(member).collect()
}

/// The names of all packages that a build with these arguments of cargo contains.
pub(crate) fn built_with(arguments: &[&str]) -> Vec<String> {
    let tree = cargo(&[&["tree", "--locked", "--edges", "normal", "--prefix", "none"], arguments].concat());
    tree.lines().filter_map(|line| line.split(' ').next()).map(str::to_owned).collect()
}

/// Each outside package of a build and its tests with these arguments of cargo, with its version and features.
pub(crate) fn variants(arguments: &[&str]) -> BTreeSet<String> {
    let tree = cargo(&[&["tree", "--locked", "--prefix", "none", "--format", "{p} with {f}"], arguments].concat());
    let outside = tree.lines().filter(|line| !line.is_empty() && !line.starts_with("thalweg"));
    outside.map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
}

fn cargo(arguments: &[&str]) -> String {
    let output = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()))
        .args(arguments)
        .current_dir(root())
        .output()
        .expect("cargo runs, since it runs this test");
    assert!(output.status.success(), "cargo {arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

fn member(package: &Value) -> Member {
    let manifest = PathBuf::from(text(&package["manifest_path"]));
    let dir = manifest.parent().expect("a manifest lies in a folder").to_path_buf();
    let home = if dir.starts_with(root().join("crates")) { Home::Crates } else { Home::Tests };
    let dependencies = list(&package["dependencies"]).map(dependency).collect();
    Member { name: short(text(&package["name"])).to_owned(), home, dir, dependencies }
}

fn dependency(entry: &Value) -> Dependency {
    let kind = if entry["kind"] == "dev" { DependencyKind::Test } else { DependencyKind::Shipped };
    Dependency { name: text(&entry["name"]).to_owned(), kind }
}

fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().expect("cargo metadata: a list").iter()
}

fn text(value: &Value) -> &str {
    value.as_str().expect("cargo metadata: a string")
}

fn short(package: &str) -> &str {
    package.strip_prefix("thalweg-").unwrap_or(package)
}

/// All `.rs` files of the members, sorted.
pub(crate) fn sources(members: &[Member]) -> Vec<PathBuf> {
    let mut found = Vec::new();
    members.iter().for_each(|member| collect_sources(&member.dir, &mut found));
    found.sort();
    found
}

fn collect_sources(dir: &Path, found: &mut Vec<PathBuf>) {
    let entries = std::fs::read_dir(dir).unwrap_or_else(|error| panic!("{}: {error}", dir.display()));
    for path in entries.map(|entry| entry.expect("a readable folder").path()) {
        if path.is_dir() && !path.ends_with("target") {
            collect_sources(&path, found);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            found.push(path);
        }
    }
}
