//! Finds the `thalweg` binary: the one that THALWEG_BIN names, or the one that was built beside the calling test
//! program.
//!
//! Holds: a binary that is older than its sources, or that was built from another checkout, is built again.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

/// The path of the binary. Builds it if necessary: `cargo test --workspace` has built it, a test of a single package
/// may not.
pub fn thalweg_binary() -> PathBuf {
    static BINARY: OnceLock<PathBuf> = OnceLock::new();
    BINARY.get_or_init(find).clone()
}

fn find() -> PathBuf {
    if let Some(named) = std::env::var_os("THALWEG_BIN") {
        return named.into();
    }
    let test = std::env::current_exe().expect("a running program has a path");
    // The test program is in `target/PROFILE/build/PACKAGE/HASH/out`.
    let profile = test.ancestors().nth(5).expect("tests lie four folders below their profile");
    let binary = profile.join("thalweg");
    // Cargo lists the sources of a binary only after `cargo build`, so `.ci/tests` says that it is new.
    if std::env::var_os("SERVER_IS_BUILT").is_none() && !is_fresh(&binary) {
        build(profile.ends_with("release"));
    }
    binary
}

fn is_fresh(binary: &Path) -> bool {
    // Cargo lists the binary's sources in this file.
    let Ok(list) = std::fs::read_to_string(binary.with_extension("d")) else { return false };
    let changed = |path: &Path| path.metadata().and_then(|metadata| metadata.modified()).ok();
    let Some(built) = changed(binary) else { return false };
    let mut sources = list.split_whitespace().skip(1).map(Path::new);
    let here = sources.clone().any(|source| source.starts_with(root().join("crates")));
    here && sources.all(|source| changed(source).is_some_and(|changed| changed <= built))
}

fn build(release: bool) {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    // With the features of the tests, as `.ci/cargo` builds it, so that no dependency is compiled again.
    let profile: &[&str] = if release { &["--release"] } else { &["-p", "thalweg-features", "--examples"] };
    command.args(["build", "-p", "thalweg", "--bin", "thalweg"]).args(profile).current_dir(root());
    // Cargo sets these for a test. The build script of `ring` watches them, so all that depends on it would be compiled again.
    let of_this_test = ["CARGO_MANIFEST_", "CARGO_PKG_", "OUT_DIR"];
    for (name, _) in std::env::vars_os() {
        if of_this_test.iter().any(|beginning| name.to_string_lossy().starts_with(beginning)) {
            command.env_remove(name);
        }
    }
    let status = command.status().expect("cargo runs, since it runs this test");
    assert!(status.success(), "cargo build -p thalweg: {status}");
}

fn root() -> PathBuf {
    let here = PathBuf::from(std::env::var_os("CARGO_MANIFEST_DIR").expect("cargo runs this"));
    here.ancestors().nth(2).expect("this package lies two folders below the root").to_path_buf()
}
