//! Expands the `macro_rules!` with which the crates define types and trait implementations.
//!
//! It knows what these macros use: one rule, repetitions, and fragments that are one token or an attribute. Any other
//! macro is not expanded. If such a macro defines a released item, the item counts as gone.

use std::collections::BTreeMap;

use proc_macro2::{Delimiter, Group, TokenStream, TokenTree};

/// A part of a rule's pattern or template.
enum Piece {
    Token(TokenTree),
    Group(Delimiter, Vec<Piece>),
    Variable(String),
    Repetition { pieces: Vec<Piece>, separator: Option<TokenTree> },
}

/// What a pattern has matched.
#[derive(Default)]
struct Bindings {
    variables: BTreeMap<String, Vec<TokenTree>>,
    /// For each repetition, the bindings of each iteration.
    repetitions: Vec<Vec<Bindings>>,
}

/// The code that a macro with these `rules` makes of its `input`.
pub(crate) fn expand(rules: &TokenStream, input: &TokenStream) -> Option<TokenStream> {
    let rules = trees(rules.clone());
    let [TokenTree::Group(pattern), _, _, TokenTree::Group(template), ..] = &rules[..] else { return None };
    let bindings = match_all(&parse(pattern.stream()), &trees(input.clone()), Bindings::default())?;
    Some(transcribe(&parse(template.stream()), &[&bindings]))
}

fn trees(tokens: TokenStream) -> Vec<TokenTree> {
    tokens.into_iter().collect()
}

fn parse(tokens: TokenStream) -> Vec<Piece> {
    let mut tokens = tokens.into_iter().peekable();
    let mut pieces = Vec::new();
    while let Some(token) = tokens.next() {
        pieces.push(match token {
            TokenTree::Group(group) => Piece::Group(group.delimiter(), parse(group.stream())),
            TokenTree::Punct(dollar) if dollar.as_char() == '$' => match tokens.next().expect("`$` starts something") {
                TokenTree::Group(group) => {
                    let separator = tokens.next_if(|token| !["*", "+", "?"].contains(&token.to_string().as_str()));
                    tokens.next();
                    Piece::Repetition { pieces: parse(group.stream()), separator }
                }
                name => Piece::Variable(name.to_string()),
            },
            token => Piece::Token(token),
        });
    }
    pieces
}

fn match_all(pattern: &[Piece], input: &[TokenTree], mut bindings: Bindings) -> Option<Bindings> {
    match_start(pattern, input, &mut bindings)?.is_empty().then_some(bindings)
}

/// Matches the start of the input, and returns the rest.
fn match_start<'i>(pattern: &[Piece], input: &'i [TokenTree], bindings: &mut Bindings) -> Option<&'i [TokenTree]> {
    let (later, rest) = match pattern {
        [] => return Some(input),
        [Piece::Variable(name), _colon, Piece::Token(fragment), later @ ..] => {
            let length = match (fragment.to_string().as_str(), input.first()?) {
                ("meta", _) => input.len(),
                ("ident", TokenTree::Ident(_)) | ("literal" | "tt", _) => 1,
                _ => return None,
            };
            bindings.variables.insert(name.clone(), input[..length].to_vec());
            (later, &input[length..])
        }
        [Piece::Variable(_), ..] => return None,
        [Piece::Token(token), later @ ..] => (later, strip(token, input)?),
        [Piece::Group(_, pieces), later @ ..] => {
            let [TokenTree::Group(group), rest @ ..] = input else { return None };
            *bindings = match_all(pieces, &trees(group.stream()), std::mem::take(bindings))?;
            (later, rest)
        }
        [Piece::Repetition { pieces, separator }, later @ ..] => {
            let (iterations, rest) = match_repeatedly(pieces, separator.as_ref(), input);
            bindings.repetitions.push(iterations);
            (later, rest)
        }
    };
    match_start(later, rest, bindings)
}

fn match_repeatedly<'i>(
    pattern: &[Piece],
    separator: Option<&TokenTree>,
    mut input: &'i [TokenTree],
) -> (Vec<Bindings>, &'i [TokenTree]) {
    let mut iterations = Vec::new();
    loop {
        let mut bindings = Bindings::default();
        let start = separator.filter(|_| !iterations.is_empty()).map_or(Some(input), |token| strip(token, input));
        match start.and_then(|start| match_start(pattern, start, &mut bindings)) {
            Some(rest) if rest.len() < input.len() => input = rest,
            _ => return (iterations, input),
        }
        iterations.push(bindings);
    }
}

fn strip<'i>(token: &TokenTree, input: &'i [TokenTree]) -> Option<&'i [TokenTree]> {
    input.split_first().filter(|(first, _)| first.to_string() == token.to_string()).map(|(_, rest)| rest)
}

/// `scopes` are the bindings of the macro and of the current iteration of each repetition around the template.
fn transcribe(template: &[Piece], scopes: &[&Bindings]) -> TokenStream {
    let mut code = TokenStream::new();
    for piece in template {
        match piece {
            Piece::Token(token) => code.extend([token.clone()]),
            Piece::Group(delimiter, pieces) => {
                code.extend([TokenTree::Group(Group::new(*delimiter, transcribe(pieces, scopes)))]);
            }
            Piece::Variable(name) => {
                code.extend(scopes.iter().find_map(|scope| scope.variables.get(name)).into_iter().flatten().cloned());
            }
            Piece::Repetition { pieces, separator } => {
                let mut repetitions = scopes[scopes.len() - 1].repetitions.iter();
                let iterations = repetitions.find(|iterations| iterations.iter().any(|one| is_used(one, pieces)));
                for (index, iteration) in iterations.into_iter().flatten().enumerate() {
                    code.extend(separator.clone().filter(|_| index > 0));
                    code.extend(transcribe(pieces, &[scopes, &[iteration]].concat()));
                }
            }
        }
    }
    code
}

/// Whether the template names a variable of these bindings.
fn is_used(bindings: &Bindings, template: &[Piece]) -> bool {
    template.iter().any(|piece| match piece {
        Piece::Token(_) => false,
        Piece::Variable(name) => bindings.variables.contains_key(name),
        Piece::Group(_, pieces) | Piece::Repetition { pieces, .. } => is_used(bindings, pieces),
    })
}
