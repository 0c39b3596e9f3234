//! Compares the sources with lists of what releases have offered. `docs/compatibility.md` says how a release adds its own.
//!
//! | list | contains |
//! |---|---|
//! | `client.txt` | the public API of `thalweg-client`, which may only grow |
//! | `commands.txt` | the last released feature level, and its replicated commands, which may not change |
//! | `next-commands.txt` | the variants and fields that were added since, which need the next level |

mod macros;
mod printer;
mod public_api;
mod replicated;
mod sources;

use std::collections::BTreeSet;

use sources::{Sources, package, read};

fn is_release() -> bool {
    std::env::var_os("RELEASE").is_some()
}

fn read_list(file: &str) -> BTreeSet<String> {
    read(&package().join(file)).lines().map(str::to_owned).collect()
}

fn write_list(file: &str, lines: impl IntoIterator<Item = String>) {
    std::fs::write(package().join(file), lines.into_iter().map(|line| line + "\n").collect::<String>()).unwrap();
}

/// A boxed field is stored exactly as its content.
fn unboxed(lines: BTreeSet<String>) -> BTreeSet<String> {
    let unbox = |line: &str| {
        let (field, content) = line.strip_suffix('>')?.split_once(": Box<")?;
        Some(format!("{field}: {content}"))
    };
    lines.into_iter().map(|line| unbox(&line).unwrap_or(line)).collect()
}

#[test]
fn the_rust_client_has_everything_that_a_release_had() {
    let public_api::Api { lines: now, leaks } =
        public_api::of(&Sources::of_packages(&["thalweg-client"]), "thalweg_client");
    assert!(leaks.is_empty(), "a release would freeze these parts of `internal`: {leaks:#?}");
    let released = read_list("client.txt");
    let gone: Vec<&String> = released.difference(&now).collect();
    assert!(gone.is_empty(), "released, and gone or different now: {gone:#?}");
    if is_release() {
        write_list("client.txt", now);
    }
}

#[test]
fn a_command_that_differs_from_that_of_a_release_has_a_new_feature_level() {
    let sources = Sources::of_packages(&replicated::PACKAGES);
    let now = unboxed(replicated::lines(&sources, &replicated::COMMANDS));
    let mut released = unboxed(read_list("commands.txt"));
    let level: u32 = released.iter().find_map(|line| line.strip_prefix("level ")).unwrap().parse().unwrap();
    released.remove(&format!("level {level}"));
    let gone: Vec<&String> = released.difference(&now).collect();
    assert!(gone.is_empty(), "logs of released nodes contain these, and they are gone or different now: {gone:#?}");

    let added: BTreeSet<String> = now.difference(&released).cloned().collect();
    let current = replicated::level(&sources, "CURRENT");
    let advice = format!(
        "feature level {level} is released, and its nodes do not understand what was added since. Let a command that \
         uses it need level {}, raise `FeatureLevel::CURRENT`, and list it in next-commands.txt",
        level + 1
    );
    assert_eq!(added, unboxed(read_list("next-commands.txt")), "{advice}");
    assert!(added.is_empty() || current > level, "{advice}");
    if is_release() {
        write_list("commands.txt", [format!("level {current}")].into_iter().chain(now));
        write_list("next-commands.txt", []);
    }
}

const CLIENT: &str = "
    mod inner {
        use std::time::Duration;

        #[derive(Clone, Debug)]
        pub struct Options { pub wait: Duration }
        pub struct Handle(u8);
        pub enum Start { Oldest, At(u64) }
        pub trait Connector { fn connect(&self); }

        impl Options {
            pub async fn open(&self, name: &str) -> Handle {}
            fn check(&self) {}
        }
        impl Handle { pub fn close(self) {} }
        impl Iterator for Handle { type Item = u8; }
    }
    pub use inner::{Connector, Options, Start};
    pub use types::Id;
";
const TYPES: &str = "
    macro_rules! ids { ($($name:ident),*) => { $(#[derive(Copy)] pub struct $name(pub u64);)* }; }
    ids!(Id, Unused);
";

/// The lines of the example that are gone after replacing a text in its sources.
fn gone_after(old: &str, new: &str) -> Vec<String> {
    assert!(CLIENT.contains(old) || TYPES.contains(old), "{old}");
    let lines = |client: &str, types: &str| {
        public_api::of(&Sources::of_texts(&[("client", client), ("types", types)]), "client").lines
    };
    lines(CLIENT, TYPES).difference(&lines(&CLIENT.replace(old, new), &TYPES.replace(old, new))).cloned().collect()
}

#[test]
fn a_change_that_breaks_a_program_removes_a_line() {
    for (old, new, line) in [
        ("Clone, Debug", "Debug", "Options implements Clone"),
        ("pub wait", "pub pause", "Options.wait: std::time::Duration"),
        ("std::time", "other", "Options.wait: std::time::Duration"),
        ("wait: Duration", "wait: Duration, hidden: u8", "Options can be built { .. }"),
        ("name: &str", "name: String", "Options::open: async fn(&self, &str) -> Handle"),
        ("pub fn close", "pub(crate) fn close", "Handle::close: fn(self)"),
        ("Item = u8", "Item = u16", "Handle implements Iterator with Item = u8"),
        ("Oldest, ", "", "Start::Oldest"),
        ("At(u64)", "At(u64, u64)", "Start::At (_)"),
        ("fn connect(&self);", "fn connect(&self); fn close(&self);", "Connector requires connect"),
        ("pub u64", "pub u32", "Id.0: u64"),
        ("#[derive(Copy)]", "", "Id implements Copy"),
    ] {
        assert_eq!(gone_after(old, new), [line], "{old} -> {new}");
    }
    assert!(gone_after("pub use types::Id;", "").contains(&"Id: struct".to_owned()));
}

#[test]
fn additions_and_private_changes_remove_no_line() {
    for (old, new) in [
        ("inner", "moved"),
        ("name: &str", "stream: &str,"),
        ("wait: Duration", "wait: std::time::Duration"),
        ("fn check(&self)", "pub fn check(&self, strictly: bool)"),
        ("Handle(u8);", "Handle { id: u64 }"),
        ("Oldest, ", "Oldest, Newest, "),
        ("fn connect(&self);", "fn connect(&self); fn close(&self) {}"),
        ("Id, Unused", "Id"),
    ] {
        assert_eq!(gone_after(old, new), [""; 0], "{old} -> {new}");
    }
}

fn api_with_internal(more: &str) -> public_api::Api {
    let internal = "pub mod internal { pub struct Reader; impl crate::Client { pub fn reader(&self) -> Reader {} } }";
    let client = format!("pub struct Client(internal::Reader); {internal} {more}");
    public_api::of(&Sources::of_texts(&[("client", &client)]), "client")
}

#[test]
fn the_internal_module_is_not_listed() {
    let api = api_with_internal("");
    assert_eq!(Vec::from_iter(api.lines), ["Client: struct"]);
    assert_eq!(Vec::from_iter(api.leaks), [""; 0]);
}

#[test]
fn a_public_item_that_exposes_the_internal_module_is_reported() {
    for (item, leak) in [
        ("pub use internal::Reader;", "Reader is"),
        ("pub fn open() -> Option<internal::Reader> {}", "open mentions"),
        ("pub struct Pages { pub reader: internal::Reader }", "Pages mentions"),
        ("use internal::Reader; impl Client { pub fn read(&self, with: &Reader) {} }", "Client mentions"),
    ] {
        assert_eq!(Vec::from_iter(api_with_internal(item).leaks), [format!("{leak} client::internal::Reader")]);
    }
}

#[test]
fn a_field_deep_inside_a_command_is_listed() {
    let catalog = "pub enum Command { Put { place: Option<Place> } } struct Place { url: String } struct Other(u8);";
    let lines = replicated::lines(&Sources::of_texts(&[("catalog", catalog)]), &["catalog::Command"]);
    let listed = ["catalog Command::Put", "catalog Command::Put.place: Option<Place>", "catalog Place.url: String"];
    assert_eq!(Vec::from_iter(lines), listed);
}
