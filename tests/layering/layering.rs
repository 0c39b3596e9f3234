//! Checks the architecture: which crates and libraries a crate may use, and the form of source files.
//!
//! The table of crates is data ([`table`]), [`workspace`] reads the members and files, and the rules are pure functions
//! ([`rules`]). Each rule also has a test with a violation, so that a rule without effect is noticed.

mod positions;
mod rules;
mod table;
mod workspace;

use std::path::Path;

use workspace::{Dependency, DependencyKind, Home, Member};

/// The most lines of a source file. Aim for half of it.
const FILE_LINES_MAX: usize = 600;

#[test]
fn every_crate_has_a_row_in_the_table() {
    expect_none(rules::crates_without_a_row(&workspace::members()));
}

#[test]
fn crates_depend_only_on_what_the_table_allows() {
    expect_none(rules::forbidden_edges(&workspace::members()));
}

#[test]
fn fenced_libraries_stay_in_their_crates() {
    expect_none(rules::fence_breaches(&workspace::members()));
}

#[test]
fn neither_a_node_nor_a_default_build_has_datafusion() {
    let has_datafusion = |arguments: &[&str]| workspace::built_with(arguments).iter().any(|name| name == "datafusion");
    assert!(!has_datafusion(&["-p", "thalweg-server", "--all-features"]));
    assert!(!has_datafusion(&["-p", "thalweg"]));
    assert!(has_datafusion(&["-p", "thalweg", "--features", "sql"]));
    assert!(has_datafusion(&["-p", "thalweg-sql-cli"]));
}

#[test]
fn the_program_for_sql_has_no_node() {
    let packages = workspace::built_with(&["-p", "thalweg-sql-cli", "--all-features"]);
    let of_a_node = ["thalweg-server", "thalweg-storage", "thalweg-raft"];
    expect_none(packages.into_iter().filter(|name| of_a_node.contains(&name.as_str())).collect());
}

#[test]
fn the_tests_of_one_crate_share_all_dependencies_with_make_test() {
    let of_make_test =
        workspace::variants(&["--workspace", "--exclude", "thalweg-sql", "--exclude", "thalweg-sql-cli"]);
    let shared = workspace::variants(&["-p", "thalweg-features"]);
    let missing = of_make_test.difference(&shared);
    expect_none(missing.map(|variant| format!("tests/features/Cargo.toml does not bring in {variant}")).collect());
}

#[test]
fn the_table_has_no_circle_and_no_climbing_edge() {
    expect_none(rules::flaws_of_the_table(table::TABLE));
}

#[test]
fn the_architecture_page_describes_every_crate() {
    let page = read(&workspace::root().join("ARCHITECTURE.md"));
    let unnamed = table::TABLE.iter().filter(|row| !page.contains(&format!("| `{}` |", row.name)));
    expect_none(unnamed.map(|row| format!("ARCHITECTURE.md has no line for `{}`", row.name)).collect());
}

#[test]
fn every_member_forbids_unsafe_code() {
    let lax = workspace::members().into_iter().filter(|member| {
        let manifest = read(&member.dir.join("Cargo.toml"));
        !manifest.contains("[lints]\nworkspace = true") && !manifest.contains("unsafe_code = \"forbid\"")
    });
    expect_none(
        lax.map(|member| format!("{}: add `[lints]`, `workspace = true` to its manifest", member.name)).collect(),
    );
}

#[test]
fn every_source_file_opens_with_a_module_doc() {
    let bare = workspace::sources(&workspace::members()).into_iter().filter(|path| !read(path).starts_with("//!"));
    expect_none(bare.map(|path| format!("{}: say in `//!` what it owns and what must hold", path.display())).collect());
}

#[test]
fn no_source_file_outgrows_its_reader() {
    let sizes = workspace::sources(&workspace::members()).into_iter().map(|path| (read(&path).lines().count(), path));
    let long = sizes.filter(|(lines, _)| *lines > FILE_LINES_MAX);
    expect_none(long.map(|(lines, path)| format!("{}: {lines} lines, split it by idea", path.display())).collect());
}

#[test]
fn only_listed_files_handle_log_indexes_or_records_without_headers() {
    let crates = workspace::root().join("crates");
    let file = |path: &Path| Some((path.strip_prefix(&crates).ok()?.display().to_string(), read(path)));
    let files: Vec<_> = workspace::sources(&workspace::members()).iter().filter_map(|path| file(path)).collect();
    expect_none(positions::violations(&files, positions::EXCEPTIONS));
}

#[test]
fn a_planted_log_index_and_an_unused_exception_are_seen() {
    let count = |path: &str, text: &str, exceptions: &[positions::Exception]| {
        positions::violations(&[(path.to_owned(), text.to_owned())], exceptions).len()
    };
    let path = "app/sql/src/scan.rs";
    let exception: positions::Exception = (path, &["raft_index"], "a reason");
    assert_eq!(count(path, "number.raft_index()", &[]), 1);
    assert_eq!(count(path, "number.raft_index()", &[exception]), 0);
    assert_eq!(count(path, "Position::Index(number.raft_index())", &[exception]), 1);
    assert_eq!(count(path, "", &[exception]), 1);
    assert_eq!(count(path, "// raft_index\nmod tests {\nConsumedRecord", &[]), 0);
    for unrestricted in ["client/src/lib.rs", "log/shard/src/read.rs", "app/sql/src/scan_test.rs"] {
        assert_eq!(count(unrestricted, "ConsumedRecord", &[]), 0);
    }
}

#[test]
fn a_planted_offence_is_seen_by_its_rule() {
    let planted = |to: &str, kind| vec![crates_member("types", vec![]), crates_member("wal", vec![named(to, kind)])];
    assert_eq!(rules::forbidden_edges(&planted("thalweg-types", DependencyKind::Shipped)), [""; 0]);
    assert_eq!(
        rules::fence_breaches(&planted("rocksdb", DependencyKind::Test)),
        ["wal names `rocksdb`: RocksDB belongs to storage"]
    );
    assert_eq!(rules::fence_breaches(&planted("openraft-macros", DependencyKind::Shipped)).len(), 1);
    assert_eq!(rules::fence_breaches(&planted("tokio", DependencyKind::Shipped)).len(), 1);
    assert_eq!(rules::fence_breaches(&planted("tokio", DependencyKind::Test)), [""; 0]);
}

#[test]
fn a_planted_edge_is_seen_and_tests_may_only_reach_down() {
    let with = |kind| {
        let shard = crates_member("shard", vec![named("thalweg-controller", kind), named("thalweg-wal", kind)]);
        rules::forbidden_edges(&[shard, crates_member("controller", vec![]), crates_member("wal", vec![])])
    };
    let shipped =
        ["shard may not depend on controller (in shipped code)", "shard may not depend on wal (in shipped code)"];
    assert_eq!(with(DependencyKind::Shipped), shipped);
    assert_eq!(with(DependencyKind::Test), ["shard may not depend on controller (in its tests)"]);
}

#[test]
fn a_crate_without_a_row_is_seen() {
    assert_eq!(rules::crates_without_a_row(&[crates_member("common", vec![])]).len(), 1);
}

#[test]
fn only_what_is_not_shipped_may_name_what_lies_in_tests_or_chaos() {
    let checker = || Member { home: Home::Tests, ..crates_member("checker", vec![]) };
    let names_it = |name, kind| crates_member(name, vec![named("thalweg-checker", kind)]);
    let test_cluster = Member { home: Home::Tests, ..names_it("test-cluster", DependencyKind::Shipped) };
    assert_eq!(rules::forbidden_edges(&[test_cluster, checker()]), Vec::<String>::new());
    for kind in [DependencyKind::Shipped, DependencyKind::Test] {
        assert_eq!(rules::forbidden_edges(&[names_it("thalweg", kind), checker()]).len(), 1);
    }
}

fn crates_member(name: &str, dependencies: Vec<Dependency>) -> Member {
    Member { name: name.to_owned(), home: Home::Crates, dir: workspace::root(), dependencies }
}

fn named(name: &str, kind: DependencyKind) -> Dependency {
    Dependency { name: name.to_owned(), kind }
}

fn read(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

#[track_caller]
fn expect_none(complaints: Vec<String>) {
    assert!(complaints.is_empty(), "\n  {}\n", complaints.join("\n  "));
}
