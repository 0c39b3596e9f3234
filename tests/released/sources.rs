//! Parses crates of the workspace, and resolves the names in them.
//!
//! A path is a text such as `thalweg_types::ids::NodeId`. A resolved path names the module that defines the item.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use quote::ToTokens;
use syn::{Attribute, Ident, Item, UseTree, Visibility};

use crate::macros::expand;

/// The modules of some crates, without their tests.
#[derive(Default)]
pub(crate) struct Sources {
    pub(crate) modules: BTreeMap<String, Module>,
}

#[derive(Default)]
pub(crate) struct Module {
    /// With the items that macros define.
    pub(crate) items: Vec<Item>,
    pub(crate) imports: Vec<Import>,
}

/// One name of a `use`.
pub(crate) struct Import {
    pub(crate) name: String,
    pub(crate) segments: Vec<String>,
    pub(crate) is_public: bool,
}

/// The folder of this package.
pub(crate) fn package() -> PathBuf {
    std::env::var_os("CARGO_MANIFEST_DIR").expect("cargo runs this").into()
}

pub(crate) fn read(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

pub(crate) fn is_public(visibility: &Visibility) -> bool {
    matches!(visibility, Visibility::Public(_))
}

/// Whether there is an attribute such as `#[non_exhaustive]`, given without its brackets and spaces.
pub(crate) fn has_attribute(attributes: &[Attribute], text: &str) -> bool {
    attributes.iter().any(|attribute| attribute.meta.to_token_stream().to_string().replace(' ', "") == text)
}

/// The name, visibility and attributes of an item that has a name.
pub(crate) fn head(item: &Item) -> Option<(&Ident, &Visibility, &[Attribute])> {
    Some(match item {
        Item::Const(item) => (&item.ident, &item.vis, &item.attrs),
        Item::Enum(item) => (&item.ident, &item.vis, &item.attrs),
        Item::Fn(item) => (&item.sig.ident, &item.vis, &item.attrs),
        Item::Mod(item) => (&item.ident, &item.vis, &item.attrs),
        Item::Static(item) => (&item.ident, &item.vis, &item.attrs),
        Item::Struct(item) => (&item.ident, &item.vis, &item.attrs),
        Item::Trait(item) => (&item.ident, &item.vis, &item.attrs),
        Item::Type(item) => (&item.ident, &item.vis, &item.attrs),
        _ => return None,
    })
}

/// The module and the name of a path.
pub(crate) fn split(path: &str) -> (&str, &str) {
    path.rsplit_once("::").unwrap_or(("", path))
}

impl Sources {
    /// Parses these packages, and those of the workspace that they depend on.
    pub(crate) fn of_packages(packages: &[&str]) -> Sources {
        let root = package().join("../..");
        let workspace = read(&root.join("Cargo.toml"));
        let mut sources = Sources::default();
        let mut pending: Vec<String> = packages.iter().map(ToString::to_string).collect();
        while let Some(package) = pending.pop() {
            let name = package.replace('-', "_");
            if sources.modules.contains_key(&name) {
                continue;
            }
            let entry = workspace.lines().find(|line| line.starts_with(&format!("{package} = {{ path")));
            let folder = root.join(entry.and_then(|line| line.split('"').nth(1)).expect("the workspace has its path"));
            sources.add_file(&name, &folder.join("src/lib.rs"), &folder.join("src"));
            let manifest = read(&folder.join("Cargo.toml"));
            let shipped = manifest.lines().take_while(|line| *line != "[dev-dependencies]");
            let dependencies = shipped.filter(|line| line.starts_with("thalweg-"));
            pending.extend(dependencies.filter_map(|line| line.split(['.', ' ']).next()).map(str::to_owned));
        }
        sources
    }

    /// Parses crates that are one file each, given by name and text.
    pub(crate) fn of_texts(crates: &[(&str, &str)]) -> Sources {
        let mut sources = Sources::default();
        for (name, text) in crates {
            sources.add_module(name, syn::parse_file(text).unwrap().items, Path::new(""));
        }
        sources
    }

    fn add_file(&mut self, path: &str, file: &Path, folder: &Path) {
        let parsed = syn::parse_file(&read(file)).unwrap_or_else(|error| panic!("{}: {error}", file.display()));
        self.add_module(path, parsed.items, folder);
    }

    /// `folder` has the files of the modules inside this one.
    fn add_module(&mut self, path: &str, items: Vec<Item>, folder: &Path) {
        let mut module = Module::default();
        for mut item in expanded(items).into_iter().filter(|item| !is_for_tests(item)) {
            match &mut item {
                Item::Use(import) => add_imports(&import.tree, &[], is_public(&import.vis), &mut module.imports),
                Item::Mod(inner) => {
                    let path = format!("{path}::{}", inner.ident);
                    let folder = folder.join(inner.ident.to_string());
                    match inner.content.take() {
                        Some((_, items)) => self.add_module(&path, items, &folder),
                        None if folder.join("mod.rs").exists() => self.add_file(&path, &folder.join("mod.rs"), &folder),
                        None => self.add_file(&path, &folder.with_extension("rs"), &folder),
                    }
                }
                _ => {}
            }
            module.items.push(item);
        }
        self.modules.insert(path.to_owned(), module);
    }

    /// The items with a resolved path. A module and a function may share one.
    pub(crate) fn items(&self, path: &str) -> Vec<&Item> {
        let (module, name) = split(path);
        let items = self.modules.get(module).into_iter().flat_map(|module| &module.items);
        items.filter(|item| head(item).is_some_and(|(ident, ..)| ident == name)).collect()
    }

    /// Resolves a path that is written in a module. A path into code that was not parsed stays as it is from there on.
    pub(crate) fn resolve(&self, module: &str, segments: &[String]) -> String {
        let (first, rest) = segments.split_first().expect("a path has a segment");
        let start = match first.as_str() {
            "crate" => module.split("::").next().unwrap_or(module).to_owned(),
            "self" if !rest.is_empty() => module.to_owned(),
            name => self.find(module, name).unwrap_or_else(|| name.to_owned()),
        };
        rest.iter().fold(start, |path, name| self.find(&path, name).unwrap_or_else(|| format!("{path}::{name}")))
    }

    /// The resolved path of a name that a module defines or imports.
    fn find(&self, module: &str, name: &str) -> Option<String> {
        let path = format!("{module}::{name}");
        if name == "super" {
            return Some(split(module).0.to_owned());
        }
        if !self.items(&path).is_empty() {
            return Some(path);
        }
        let import = self.modules.get(module)?.imports.iter().find(|import| import.name == name)?;
        // `use name::name` starts with a crate, and not with what it imports.
        (import.segments[0] != name).then(|| self.resolve(module, &import.segments))
    }
}

fn is_for_tests(item: &Item) -> bool {
    let attributes = match item {
        Item::Impl(item) => &item.attrs,
        Item::Use(item) => &item.attrs,
        item => head(item).map_or(&[][..], |(.., attributes)| attributes),
    };
    has_attribute(attributes, "cfg(test)")
}

/// Adds the items of each call of a macro that the same module defines.
fn expanded(mut items: Vec<Item>) -> Vec<Item> {
    let macros = || items.iter().filter_map(|item| if let Item::Macro(item) = item { Some(item) } else { None });
    let codes = macros().filter_map(|call| {
        let rules = macros().find(|rules| rules.ident.as_ref().is_some_and(|name| call.mac.path.is_ident(name)))?;
        expand(&rules.mac.tokens, &call.mac.tokens)
    });
    let files: Vec<syn::File> = codes.map(|code| syn::parse2(code).expect("a macro expands to items")).collect();
    items.extend(files.into_iter().flat_map(|file| file.items));
    items
}

fn add_imports(tree: &UseTree, prefix: &[String], is_public: bool, imports: &mut Vec<Import>) {
    let with = |last: &Ident| if last == "self" { prefix.to_vec() } else { [prefix, &[last.to_string()]].concat() };
    match tree {
        UseTree::Path(path) => {
            add_imports(&path.tree, &[prefix, &[path.ident.to_string()]].concat(), is_public, imports);
        }
        UseTree::Name(last) => {
            let segments = with(&last.ident);
            imports.push(Import { name: segments[segments.len() - 1].clone(), segments, is_public });
        }
        UseTree::Rename(last) => {
            imports.push(Import { name: last.rename.to_string(), segments: with(&last.ident), is_public });
        }
        UseTree::Group(group) => group.items.iter().for_each(|tree| add_imports(tree, prefix, is_public, imports)),
        UseTree::Glob(_) => assert!(!is_public, "name what `pub use {}::*` exports", prefix.join("::")),
    }
}
