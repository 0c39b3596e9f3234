//! Lists the variants and fields of the commands that replicas apply, and the feature levels that gate them.

use std::collections::BTreeSet;

use quote::ToTokens;
use syn::{ImplItem, Item};

use crate::printer::Printer;
use crate::sources::{Sources, split};

/// The packages that define commands.
pub(crate) const PACKAGES: [&str; 3] = ["thalweg-catalog", "thalweg-shard", "thalweg-lease-tables"];
/// What the logs of the catalog, of shards and of lease tables contain.
pub(crate) const COMMANDS: [&str; 3] =
    ["thalweg_catalog::Command", "thalweg_shard::command::ShardCommand", "thalweg_lease_tables::Write"];

/// A line for each variant and field of these types, and of all types inside them.
pub(crate) fn lines(sources: &Sources, types: &[&str]) -> BTreeSet<String> {
    let mut pending: Vec<String> = types.iter().map(|path| resolve(sources, path)).collect();
    let mut known: BTreeSet<String> = pending.iter().cloned().collect();
    let mut lines = BTreeSet::new();
    while let Some(path) = pending.pop() {
        let (module, name) = split(&path);
        let package = module.split("::").next().unwrap_or_default().trim_start_matches("thalweg_");
        let mut printer = Printer::new(sources, module);
        for item in sources.items(&path) {
            match item {
                Item::Struct(item) => {
                    lines.extend(printer.fields(&format!("{package} {name}"), &item.fields, |_| true))
                }
                Item::Type(item) => lines.extend([format!("{package} {name} = {}", printer.print(&item.ty))]),
                Item::Enum(item) => {
                    for variant in &item.variants {
                        let owner = format!("{package} {name}::{}", variant.ident);
                        lines.extend(printer.fields(&owner, &variant.fields, |_| true));
                        lines.insert(owner);
                    }
                }
                _ => {}
            }
        }
        pending.extend(printer.mentioned.into_iter().filter(|inner| known.insert(inner.clone())));
    }
    lines
}

/// The number of the constant `FeatureLevel::NAME`.
pub(crate) fn level(sources: &Sources, name: &str) -> u32 {
    let module = &sources.modules[split(&resolve(sources, "thalweg_catalog::FeatureLevel")).0];
    let blocks = module.items.iter().filter_map(|item| if let Item::Impl(block) = item { Some(block) } else { None });
    let value = blocks.flat_map(|block| &block.items).find_map(|member| match member {
        ImplItem::Const(constant) if constant.ident == name => Some(constant.expr.to_token_stream().to_string()),
        _ => None,
    });
    let value = value.unwrap_or_else(|| panic!("no `FeatureLevel::{name}`")).replace(' ', "");
    match value.split_once("::") {
        Some((_, other)) => level(sources, other),
        None => value.trim_matches(|letter: char| !letter.is_ascii_digit()).parse().expect("a level is a number"),
    }
}

fn resolve(sources: &Sources, path: &str) -> String {
    let resolved = sources.resolve("", &path.split("::").map(str::to_owned).collect::<Vec<_>>());
    assert!(!sources.items(&resolved).is_empty(), "no `{path}`");
    resolved
}
