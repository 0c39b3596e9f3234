//! Prints types and signatures in one form, whatever their module imports and however they are formatted.
//!
//! Holds: moving a type of the workspace to another module changes no text, and neither does renaming a parameter.

use std::collections::BTreeSet;

use proc_macro2::{Delimiter, TokenStream, TokenTree};
use quote::ToTokens;
use syn::{Fields, FnArg, Generics, Receiver, ReceiverKind, ReturnType, Signature, Type, parse_quote};

use crate::sources::{Sources, split};

/// Prints code of one module.
pub(crate) struct Printer<'s> {
    sources: &'s Sources,
    module: &'s str,
    /// The resolved paths of all that was printed.
    pub(crate) mentioned: BTreeSet<String>,
}

impl<'s> Printer<'s> {
    pub(crate) fn new(sources: &'s Sources, module: &'s str) -> Printer<'s> {
        Printer { sources, module, mentioned: BTreeSet::new() }
    }

    pub(crate) fn print(&mut self, code: &impl ToTokens) -> String {
        self.tokens(code.to_token_stream()).replace(", >", ">").trim().to_owned()
    }

    /// The parameters, and the `where` clause.
    pub(crate) fn generics(&mut self, generics: &Generics) -> String {
        let clause = self.print(&generics.where_clause);
        format!("{} {}", self.print(generics), clause.trim_end_matches(',')).trim_end().to_owned()
    }

    /// A function without its name and the names of its parameters.
    pub(crate) fn signature(&mut self, signature: &Signature) -> String {
        let parameters = signature.inputs.iter().map(|parameter| match parameter {
            FnArg::Receiver(receiver) => self.print(&type_of(receiver)).replace("Self", "self"),
            FnArg::Typed(parameter) => self.print(&parameter.ty),
        });
        let parameters = parameters.collect::<Vec<_>>().join(", ");
        let result = match &signature.output {
            ReturnType::Default => String::new(),
            ReturnType::Type(_, result) => format!(" -> {}", self.print(result)),
        };
        let kind = if signature.asyncness.is_some() { "async fn" } else { "fn" };
        format!("{kind}{}({parameters}){result}", self.generics(&signature.generics))
    }

    /// A line for each field of `owner` that `is_listed`.
    pub(crate) fn fields(&mut self, owner: &str, fields: &Fields, is_listed: fn(&syn::Field) -> bool) -> Vec<String> {
        let listed = fields.iter().enumerate().filter(|(_, field)| is_listed(field));
        listed
            .map(|(index, field)| {
                let name = field.ident.as_ref().map_or(index.to_string(), ToString::to_string);
                format!("{owner}.{name}: {}", self.print(&field.ty))
            })
            .collect()
    }

    fn tokens(&mut self, tokens: TokenStream) -> String {
        let tokens: Vec<TokenTree> = tokens.into_iter().collect();
        let mut rest = &tokens[..];
        let mut text = String::new();
        while !rest.is_empty() {
            let (part, length) = self.first_part(rest);
            let is_word = |letter: char| letter.is_alphanumeric() || letter == '_' || letter == '\'';
            if text.ends_with(is_word) && part.starts_with(is_word) {
                text.push(' ');
            }
            text.push_str(&part);
            rest = &rest[length..];
        }
        text
    }

    /// The text of the first path, group or sign, and its number of tokens.
    fn first_part(&mut self, tokens: &[TokenTree]) -> (String, usize) {
        match tokens {
            [TokenTree::Ident(_), ..] => {
                let segments = leading_path(tokens);
                (self.path(&segments), 3 * segments.len() - 2)
            }
            [TokenTree::Group(group), ..] => {
                let inner = self.tokens(group.stream());
                let inner = inner.trim_end_matches(", ");
                (if group.delimiter() == Delimiter::Bracket { format!("[{inner}]") } else { format!("({inner})") }, 1)
            }
            [tick, name, ..] if is_sign(tick, '\'') => (format!("'{name}"), 2),
            [first, second, ..] if is_sign(first, ':') && is_sign(second, ':') => ("::".to_owned(), 2),
            [first, second, ..] if is_sign(first, '-') && is_sign(second, '>') => (" -> ".to_owned(), 2),
            _ => match tokens[0].to_string().as_str() {
                sign @ ("," | ";" | ":") => (format!("{sign} "), 1),
                sign @ ("+" | "=") => (format!(" {sign} "), 1),
                other => (other.to_owned(), 1),
            },
        }
    }

    /// Items of the workspace are printed by their names, and all others with their paths.
    fn path(&mut self, segments: &[String]) -> String {
        let path = self.sources.resolve(self.module, segments);
        let text = if self.sources.items(&path).is_empty() { &path } else { split(&path).1 };
        let text = text.trim_start_matches("thalweg_proto::").to_owned();
        self.mentioned.insert(path);
        text
    }
}

fn is_sign(token: &TokenTree, sign: char) -> bool {
    matches!(token, TokenTree::Punct(punct) if punct.as_char() == sign)
}

/// The segments of the path that the tokens start with.
fn leading_path(tokens: &[TokenTree]) -> Vec<String> {
    let mut segments = vec![tokens[0].to_string()];
    for next in tokens[1..].chunks(3) {
        match next {
            [first, second, TokenTree::Ident(name)] if is_sign(first, ':') && is_sign(second, ':') => {
                segments.push(name.to_string());
            }
            _ => break,
        }
    }
    segments
}

/// The type of a `self` parameter, however it is written.
fn type_of(receiver: &Receiver) -> Type {
    match &receiver.kind {
        ReceiverKind::Value => parse_quote!(Self),
        ReceiverKind::Reference(_, lifetime, mutability) => parse_quote!(&#lifetime #mutability Self),
        ReceiverKind::Typed(_, explicit) => (**explicit).clone(),
        _ => panic!("unknown kind of `self` parameter"),
    }
}
