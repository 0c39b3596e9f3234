//! Lists the public API of a crate, with a line for each thing that a program may use.
//!
//! An item is listed under each path that leads to it, also if another crate defines it. A type of the crate that only
//! signatures lead to is listed under its name. A protobuf message is only named: the list of the gRPC API has its fields.
//! The module `internal` is not listed, and neither are the `impl` blocks in it.
//!
//! Holds: a new item, field, variant or trait implementation adds lines and changes none.

use std::collections::{BTreeMap, BTreeSet};

use syn::punctuated::Punctuated;
use syn::{Attribute, Fields, ImplItem, Item, ItemEnum, ItemImpl, ItemStruct, ItemTrait, Token, TraitItem};

use crate::printer::Printer;
use crate::sources::{Sources, has_attribute, head, is_public, split};

/// Lines about an item, each without the name that it starts with.
#[derive(Default)]
struct Description {
    lines: Vec<String>,
    /// The resolved paths in the lines.
    mentioned: BTreeSet<String>,
}

/// The public API of a crate.
pub(crate) struct Api {
    pub(crate) lines: BTreeSet<String>,
    /// The listed items that re-export or mention an item of `internal`.
    pub(crate) leaks: BTreeSet<String>,
}

/// Whether a resolved path is the module `internal` of its crate, or leads into it.
fn is_internal(path: &str) -> bool {
    path.split("::").nth(1) == Some("internal")
}

/// The API of the crate with this name.
pub(crate) fn of(sources: &Sources, name: &str) -> Api {
    let implementations = implementations(sources);
    let mut pending = exports(sources, name, "");
    pending.retain(|(public_path, _)| !is_internal(&format!("{name}::{public_path}")));
    let mut leaks = BTreeSet::new();
    let mut known: BTreeSet<String> = pending.iter().map(|(_, path)| path.clone()).collect();
    let mut lines = BTreeSet::new();
    while let Some((public_path, path)) = pending.pop() {
        if is_internal(&path) {
            leaks.insert(format!("{public_path} is {path}"));
            continue;
        }
        let own = describe(sources, &path);
        for description in [&own].into_iter().chain(implementations.get(&path)) {
            lines.extend(description.lines.iter().map(|line| format!("{public_path}{line}")));
            for mentioned in &description.mentioned {
                let is_own = mentioned.starts_with(&format!("{name}::"));
                let is_listed = sources.items(mentioned).iter().any(|item| is_own || matches!(item, Item::Type(_)));
                if is_internal(mentioned) {
                    leaks.insert(format!("{public_path} mentions {mentioned}"));
                } else if is_listed && known.insert(mentioned.clone()) {
                    pending.push((split(mentioned).1.to_owned(), mentioned.clone()));
                }
            }
        }
    }
    Api { lines, leaks }
}

/// The public path and the resolved path of all that a module and the public modules in it export.
fn exports(sources: &Sources, module: &str, prefix: &str) -> Vec<(String, String)> {
    let Some(content) = sources.modules.get(module) else { return Vec::new() };
    let defined = content.items.iter().filter_map(head).filter(|(_, visibility, _)| is_public(visibility));
    let defined = defined.map(|(name, ..)| (name.to_string(), format!("{module}::{name}")));
    let imported = content.imports.iter().filter(|import| import.is_public);
    let imported = imported.map(|import| (import.name.clone(), sources.resolve(module, &import.segments)));
    let mut found = Vec::new();
    for (name, path) in defined.chain(imported) {
        found.extend(exports(sources, &path, &format!("{prefix}{name}::")));
        found.push((format!("{prefix}{name}"), path));
    }
    found
}

fn describe(sources: &Sources, path: &str) -> Description {
    let mut printer = Printer::new(sources, split(path).0);
    let items = sources.items(path);
    let mut lines = if items.is_empty() { vec![format!(" is {path}")] } else { Vec::new() };
    for item in items {
        lines.extend(match item {
            Item::Const(item) => vec![format!(": const {}", printer.print(&item.ty))],
            Item::Static(item) => vec![format!(": static {}", printer.print(&item.ty))],
            Item::Enum(item) => enum_lines(&mut printer, item),
            Item::Fn(item) => function_lines(&mut printer, "", &item.sig),
            Item::Struct(item) => struct_lines(&mut printer, item),
            Item::Trait(item) => trait_lines(&mut printer, item),
            Item::Type(item) => {
                vec![format!(": type{} = {}", printer.generics(&item.generics), printer.print(&item.ty))]
            }
            _ => vec![": mod".to_owned()],
        });
    }
    Description { lines, mentioned: printer.mentioned }
}

fn function_lines(printer: &mut Printer, name: &str, signature: &syn::Signature) -> Vec<String> {
    let mut lines = vec![format!("{name}: {}", printer.signature(signature))];
    lines.extend(signature.constness.map(|_| format!("{name} is const")));
    lines
}

fn struct_lines(printer: &mut Printer, item: &ItemStruct) -> Vec<String> {
    let mut lines = vec![format!(": struct{}", printer.generics(&item.generics))];
    if item.fields.iter().all(|field| is_public(&field.vis)) && !has_attribute(&item.attrs, "non_exhaustive") {
        lines.push(format!(" can be built{}", shape(&item.fields)));
    }
    lines.extend(printer.fields("", &item.fields, |field| is_public(&field.vis)));
    lines.extend(derived_lines(printer, &item.attrs, item.fields.iter()));
    let without_parameters = with_defaults(printer, item, &lines[1..]);
    lines.into_iter().chain(without_parameters.into_iter().flatten()).collect()
}

/// The lines of a struct as programs see it that name it without its parameters; `None` unless all have defaults.
fn with_defaults(printer: &mut Printer, item: &ItemStruct, lines: &[String]) -> Option<Vec<String>> {
    let mut lines = lines.to_vec();
    for parameter in &item.generics.params {
        let syn::GenericParam::Type(parameter) = parameter else { return None };
        let (name, default) =
            (format!("<{}>", parameter.ident), format!("<{}>", printer.print(&parameter.default.as_ref()?.1)));
        lines.iter_mut().for_each(|line| *line = line.replace(&name, &default));
    }
    Some(lines.into_iter().chain([": struct".to_owned()]).collect())
}

fn enum_lines(printer: &mut Printer, item: &ItemEnum) -> Vec<String> {
    let mut lines = vec![format!(": enum{}", printer.generics(&item.generics))];
    if !has_attribute(&item.attrs, "non_exhaustive") {
        lines.push(" can be matched without a wildcard".to_owned());
    }
    for variant in &item.variants {
        let name = format!("::{}", variant.ident);
        let limit = if has_attribute(&variant.attrs, "non_exhaustive") { " non_exhaustive" } else { "" };
        lines.push(format!("{name}{}{limit}", shape(&variant.fields)));
        lines.extend(printer.fields(&name, &variant.fields, |_| true));
    }
    lines.extend(derived_lines(printer, &item.attrs, item.variants.iter().flat_map(|variant| &variant.fields)));
    lines
}

/// How a literal or a pattern is written.
fn shape(fields: &Fields) -> String {
    match fields {
        Fields::Named(_) => " { .. }".to_owned(),
        Fields::Unnamed(_) => format!(" ({})", vec!["_"; fields.len()].join(", ")),
        Fields::Unit => String::new(),
    }
}

/// The lines are those of an `impl`, so that either may replace the other.
fn derived_lines<'f>(
    printer: &mut Printer,
    attributes: &[Attribute],
    fields: impl Iterator<Item = &'f syn::Field>,
) -> Vec<String> {
    let derives = attributes.iter().filter(|attribute| attribute.path().is_ident("derive"));
    let paths =
        derives.flat_map(|list| list.parse_args_with(Punctuated::<syn::Path, Token![,]>::parse_terminated).unwrap());
    let mut traits: Vec<String> = paths.map(|path| path.segments.last().unwrap().ident.to_string()).collect();
    // `thiserror` implements these too.
    if traits.iter().any(|name| name == "Error") {
        traits.push("Display".to_owned());
        let sources = fields.filter(|field| has_attribute(&field.attrs, "from"));
        traits.extend(sources.map(|field| format!("From<{}>", printer.print(&field.ty))));
    }
    traits.iter().map(|name| format!(" implements {name}")).collect()
}

fn trait_lines(printer: &mut Printer, item: &ItemTrait) -> Vec<String> {
    let mut lines = vec![format!(": trait{}: {}", printer.generics(&item.generics), printer.print(&item.supertraits))];
    let mut required = BTreeSet::new();
    for member in &item.items {
        let (name, text, has_default) = match member {
            TraitItem::Fn(one) => (&one.sig.ident, printer.signature(&one.sig), one.default.is_some()),
            TraitItem::Const(one) => (&one.ident, format!("const {}", printer.print(&one.ty)), one.default.is_some()),
            TraitItem::Type(one) => (&one.ident, format!("type: {}", printer.print(&one.bounds)), false),
            _ => continue,
        };
        lines.push(format!("::{name}: {text}"));
        required.extend((!has_default).then(|| name.to_string()));
    }
    // A new member without a default breaks every implementation.
    lines.push(format!(" requires {}", Vec::from_iter(required).join(", ")));
    lines
}

/// What the `impl` blocks of all crates add to each type or trait, by its resolved path.
fn implementations(sources: &Sources) -> BTreeMap<String, Description> {
    let mut found = BTreeMap::<String, Description>::new();
    for (module, content) in sources.modules.iter().filter(|(module, _)| !is_internal(module)) {
        for item in &content.items {
            let Item::Impl(block) = item else { continue };
            let mut printer = Printer::new(sources, module);
            for (owner, lines) in block_lines(sources, &mut printer, block) {
                let description = found.entry(owner).or_default();
                description.lines.extend(lines);
                description.mentioned.extend(printer.mentioned.iter().cloned());
            }
        }
    }
    found
}

/// The lines of an `impl` block, with the resolved path of each item that they are about.
fn block_lines(sources: &Sources, printer: &mut Printer, block: &ItemImpl) -> Vec<(String, Vec<String>)> {
    let target = printer.print(&block.self_ty);
    let in_target = printer.mentioned.clone();
    let generics = printer.generics(&block.generics);
    let is_plain = generics.is_empty() && in_target.len() == 1 && !target.contains(['&', '[', '<']);
    let condition = if is_plain { String::new() } else { format!(" (impl{generics} for {target})") };
    let mut lines = Vec::new();
    let mut owners: Vec<(String, String)> = in_target.iter().map(|path| (path.clone(), condition.clone())).collect();
    // `impl<R> Page<R>` also holds for the default of the parameter.
    if block.trait_.is_none() && generics.starts_with('<') && target.ends_with(&generics) {
        owners.extend(in_target.iter().map(|path| (path.clone(), String::new())));
    }
    if let Some((path, _)) = &block.trait_ {
        let last = path.segments.last().unwrap();
        let name = format!("{}{}", last.ident, printer.print(&last.arguments));
        printer.print(path);
        let items = printer.mentioned.iter().flat_map(|path| sources.items(path));
        if items.filter_map(head).any(|(_, visibility, _)| !is_public(visibility)) {
            return Vec::new();
        }
        // `impl From<Ours> for Foreign` is part of the API of `Ours`.
        if in_target.iter().all(|path| sources.items(path).is_empty()) {
            let ours = printer.mentioned.iter().filter(|path| !sources.items(path).is_empty());
            owners.extend(ours.map(|path| (path.clone(), format!(" (impl{generics} for {target})"))));
        }
        lines.push(format!(" implements {name}"));
        for member in &block.items {
            if let ImplItem::Type(one) = member {
                lines.push(format!(" implements {name} with {} = {}", one.ident, printer.print(&one.ty)));
            }
        }
    } else {
        lines.extend(block.items.iter().flat_map(|member| member_lines(printer, member)));
    }
    // `Self` and the name of the type mean the same.
    let spelled = |condition: &str| lines.iter().map(|line| line.replace("Self", &target) + condition).collect();
    owners.into_iter().map(|(owner, condition)| (owner, spelled(&condition))).collect()
}

fn member_lines(printer: &mut Printer, member: &ImplItem) -> Vec<String> {
    match member {
        ImplItem::Fn(one) if is_public(&one.vis) && !has_attribute(&one.attrs, "cfg(test)") => {
            function_lines(printer, &format!("::{}", one.sig.ident), &one.sig)
        }
        ImplItem::Const(one) if is_public(&one.vis) => {
            vec![format!("::{}: const {}", one.ident, printer.print(&one.ty))]
        }
        _ => Vec::new(),
    }
}
