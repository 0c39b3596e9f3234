//! YAML as a tree in which each node knows its line.
//!
//! Scalars stay texts, because the setting knows their form: a tag `no` or `010` keeps its spelling.
//!
//! Holds: aliases cannot make a tree larger than [`BYTES_MAX`], or deeper than [`DEPTH_MAX`].

use std::collections::{BTreeMap, BTreeSet};

use saphyr_parser::{Event, Parser, ScalarStyle, StrInput};
use serde_json::Value;
use thalweg_types::{trim_invisible, visible};

use super::Mistake;

const BYTES_MAX: usize = 256 << 20;
const DEPTH_MAX: usize = 32;

#[derive(Clone)]
pub(super) struct Node {
    /// For a member, the line of its name.
    pub(super) line: usize,
    pub(super) content: Content,
}

#[derive(Clone)]
pub(super) enum Content {
    Null,
    Scalar { text: String, is_plain: bool },
    List(Vec<Node>),
    Map(Vec<(String, Node)>),
}

struct Builder<'t> {
    parser: Parser<'t, StrInput<'t>>,
    anchors: BTreeMap<usize, Node>,
    bytes: usize,
}

/// The documents of a text.
pub(super) fn parse(text: &str) -> Result<Vec<Node>, Mistake> {
    // The parser would take it for the end of the text.
    if let Some(index) = text.lines().position(|line| line.contains('\0')) {
        return Err(Mistake::at(index + 1, "this line has a NUL character: save the file as text"));
    }
    let mut builder = Builder { parser: Parser::new_from_str(text), anchors: BTreeMap::new(), bytes: 0 };
    // Text from a web page has these, and the parser stumbles over one up to a line later.
    builder.nodes(0).map_err(|mistake| {
        let mut near = (1..).zip(text.lines()).take(mistake.line).skip(mistake.line.saturating_sub(2));
        let odd = near.find(|(_, line)| line.contains('\u{a0}'));
        odd.map_or(mistake, |(line, _)| {
            Mistake::at(line, "this line has a no-break space (U+00A0): replace it with an ordinary space")
        })
    })
}

impl Builder<'_> {
    /// The nodes up to the end of their list, their mapping or the text.
    fn nodes(&mut self, depth: usize) -> Result<Vec<Node>, Mistake> {
        let mut nodes = Vec::new();
        while let Some(event) = self.parser.next() {
            let (event, span) = event.map_err(|error| {
                let remedy = "indent with spaces, and quote any value that contains `: `, `#`, `{` or `!`";
                Mistake::at(error.marker().line(), format!("invalid YAML ({}): {remedy}", visible(error.info())))
            })?;
            let line = span.start.line();
            self.count(line, 0, depth)?;
            let (content, anchor) = match event {
                Event::SequenceEnd | Event::MappingEnd | Event::StreamEnd => break,
                Event::Scalar(.., Some(_)) | Event::SequenceStart(_, Some(_)) | Event::MappingStart(_, Some(_)) => {
                    return Err(Mistake::at(line, "a value that begins with `!` needs quotes"));
                }
                Event::Scalar(text, ScalarStyle::Plain, anchor, _) if ["", "~", "null"].contains(&&*text) => {
                    (Content::Null, anchor)
                }
                Event::Scalar(text, style, anchor, _) => {
                    (Content::Scalar { text: text.into_owned(), is_plain: style == ScalarStyle::Plain }, anchor)
                }
                Event::SequenceStart(anchor, _) => (Content::List(self.nodes(depth + 1)?), anchor),
                Event::MappingStart(anchor, _) => (Content::Map(mapping(self.nodes(depth + 1)?)?), anchor),
                Event::Alias(anchor) => {
                    let named = self
                        .anchors
                        .get(&anchor)
                        .cloned()
                        .ok_or_else(|| Mistake::at(line, "this alias is inside its own anchor"))?;
                    self.count_copy(line, &named, depth)?;
                    (named.content, 0)
                }
                _ => continue,
            };
            let node = Node { line, content };
            if anchor != 0 {
                self.count_copy(line, &node, depth)?;
                self.anchors.insert(anchor, node.clone());
            }
            nodes.push(node);
        }
        Ok(nodes)
    }

    fn count(&mut self, line: usize, text_bytes: usize, depth: usize) -> Result<(), Mistake> {
        self.bytes += 2 * size_of::<Node>() + text_bytes;
        if self.bytes > BYTES_MAX || depth > DEPTH_MAX {
            return Err(Mistake::at(
                line,
                "the file is too large or too deeply nested here, after expanding its aliases",
            ));
        }
        Ok(())
    }

    fn count_copy(&mut self, line: usize, node: &Node, depth: usize) -> Result<(), Mistake> {
        self.count(line, node.text().map_or(0, str::len), depth)?;
        match &node.content {
            Content::List(items) => items.iter().try_for_each(|item| self.count_copy(line, item, depth + 1)),
            Content::Map(members) => members.iter().try_for_each(|(name, member)| {
                self.count(line, name.len(), depth)?;
                self.count_copy(line, member, depth + 1)
            }),
            _ => Ok(()),
        }
    }
}

/// Pairs names with values, and adds those of `<<` that are missing.
fn mapping(nodes: Vec<Node>) -> Result<Vec<(String, Node)>, Mistake> {
    let mut members = Vec::new();
    let mut merged = Vec::new();
    let mut names = BTreeSet::new();
    let mut nodes = nodes.into_iter();
    while let (Some(Node { line, content: name }), Some(value)) = (nodes.next(), nodes.next()) {
        let Content::Scalar { text, is_plain } = name else {
            return Err(Mistake::at(line, "a name is missing before the colon, or needs quotes"));
        };
        let name = if is_plain { trim_invisible(&text).to_owned() } else { text };
        match value.content {
            Content::Map(others) if is_plain && name == "<<" => merged.extend(others),
            content if names.insert(name.clone()) => members.push((name, Node { line, content })),
            _ => {
                return Err(Mistake::at(
                    line,
                    format!("`{}` is specified twice: merge the two entries", visible(&name)),
                ));
            }
        }
    }
    members.extend(merged.into_iter().filter(|(name, _)| names.insert(name.clone())));
    Ok(members)
}

impl Node {
    pub(super) fn text(&self) -> Option<&str> {
        if let Content::Scalar { text, .. } = &self.content { Some(text) } else { None }
    }

    pub(super) fn is_plain(&self) -> bool {
        matches!(self.content, Content::Scalar { is_plain: true, .. })
    }

    /// `None` if it is no mapping, and not empty.
    pub(super) fn members(&self) -> Option<&[(String, Node)]> {
        match &self.content {
            Content::Map(members) => Some(members),
            Content::Null => Some(&[]),
            Content::List(items) if items.is_empty() => Some(&[]),
            _ => None,
        }
    }

    pub(super) fn to_json(&self) -> Value {
        match &self.content {
            Content::Null => Value::Null,
            Content::Scalar { text, is_plain } => {
                serde_json::from_str(text).ok().filter(|_| *is_plain).unwrap_or_else(|| text.as_str().into())
            }
            Content::List(items) => items.iter().map(Node::to_json).collect(),
            Content::Map(members) => members.iter().map(|(name, member)| (name.clone(), member.to_json())).collect(),
        }
    }
}
