//! Checks a file against the tables of settings, and collects its mistakes.

use serde_json::{Value, json};
use thalweg_types::{trim_invisible, visible};

use super::tree::{self, Content, Node};
use super::{Definitions, Entry, Mistake, Sources, UnsetVariable};
use crate::Kind;
use crate::setting::{Form, Setting, is_same_word};

/// Other spellings, which commands and the API have.
const SYNONYMS: [(&str, &str); 6] = [
    ("places", "connections"),
    ("place", "connection"),
    ("errors_place", "errors_connection"),
    ("compression", "compress"),
    ("replicas", "replication"),
    ("filter", "filters"),
];

const NO_EXPANSION: &str = "`${…}` is not expanded: write {env: VARIABLE} for the whole value";

struct Reader<'s> {
    sources: &'s dyn Sources,
    mistakes: Vec<Mistake>,
    /// The definition that is being read.
    entry: Entry,
}

impl Definitions {
    /// Reads a file of YAML or JSON. Several documents count as one.
    pub fn parse(text: &str, sources: &dyn Sources) -> Result<Definitions, Vec<Mistake>> {
        let mut reader = Reader { sources, mistakes: Vec::new(), entry: Entry::default() };
        let mut all = Definitions::default();
        for document in tree::parse(text.trim_end_matches('\u{1a}')).map_err(|mistake| vec![mistake])? {
            let sections = reader.members(
                &document,
                "the file must consist of sections, such as `streams:`; `thalweg export` prints an example",
            );
            // As in Compose, sections with `x-` hold anchors.
            for (name, section) in sections.iter().filter(|(name, _)| !name.starts_with("x-")) {
                match find(name, "section", &Kind::ALL, |kind| kind.table().section) {
                    Ok(kind) => reader.section(*kind, section, &mut all),
                    Err(text) => reader.mistakes.push(Mistake::at(section.line, text)),
                }
            }
        }
        if reader.mistakes.is_empty() { Ok(all) } else { Err(reader.mistakes) }
    }
}

/// The one with this name, or else what to write in its place.
fn find<'k, T>(given: &str, what: &str, known: &'k [T], name: impl Fn(&T) -> &'static str) -> Result<&'k T, String> {
    let meant = SYNONYMS.iter().find(|(synonym, _)| is_same_word(given, synonym)).map_or(given, |(_, word)| word);
    known.iter().find(|known| is_same_word(meant, name(known))).ok_or_else(|| {
        let given: String = given.chars().take(64).collect();
        let names: Vec<&str> = known.iter().map(&name).collect();
        let similar =
            names.iter().map(|name| (strsim::jaro_winkler(&given, name), name)).max_by(|a, b| a.0.total_cmp(&b.0));
        match similar.filter(|(similarity, _)| *similarity > 0.85) {
            _ if given.contains(':') => {
                format!("`{}` needs a space after the colon", visible(given.split(':').next().unwrap_or_default()))
            }
            Some((_, similar)) => format!("`{}` is not a valid {what}: did you mean `{similar}`?", visible(&given)),
            None => {
                format!(
                    "`{}` is not a valid {what}: check its indentation, or use one of {}",
                    visible(&given),
                    names.join(", ")
                )
            }
        }
    })
}

impl Reader<'_> {
    fn members<'n>(&mut self, node: &'n Node, otherwise: &str) -> &'n [(String, Node)] {
        node.members().unwrap_or_else(|| {
            self.mistakes.push(Mistake::at(node.line, otherwise));
            &[]
        })
    }

    fn section(&mut self, kind: Kind, section: &Node, all: &mut Definitions) {
        all.sections.insert(kind);
        for (name, node) in
            self.members(section, &format!("write each {kind} as `NAME:` without a dash, with its settings below it"))
        {
            if node.text().is_some() && kind.table().settings.iter().any(|setting| is_same_word(name, setting.name)) {
                self.mistakes.push(Mistake::at(
                    node.line,
                    format!("`{name}` is a setting: indent it further than the name of its {kind}"),
                ));
                continue;
            }
            self.entry = Entry { line: node.line, ..Entry::default() };
            let earlier_mistakes = self.mistakes.len();
            self.entry.values = self.record(node, kind.table().settings, &[]);
            if self.mistakes.len() == earlier_mistakes
                && let Err((setting, why)) = (kind.table().as_written)(&mut self.entry.values)
            {
                self.mistakes.push(self.entry.mistake(setting, why));
            }
            let mistake = match (kind.table().name)(name) {
                Ok(name) => all
                    .entries
                    .insert((kind, name.clone()), std::mem::take(&mut self.entry))
                    .map(|first| format!("{kind} `{name}` is already defined in line {}", first.line)),
                Err(why) => Some(why),
            };
            self.mistakes.extend(mistake.map(|text| Mistake::at(node.line, text)));
        }
    }

    fn record(&mut self, node: &Node, settings: &'static [Setting], path: &[&str]) -> Value {
        let mut values = json!({});
        for (name, member) in
            self.members(node, &format!("write its settings indented below it, such as `{}: …`", settings[0].name))
        {
            match find(name, "setting at this level", settings, |setting| setting.name) {
                Ok(Setting { name, .. }) if values.get(name).is_some() => {
                    self.mistakes.push(Mistake::at(member.line, format!("`{name}` is specified twice")));
                }
                Ok(Setting { name, form, .. }) => {
                    self.entry.lines.extend(path.is_empty().then_some((*name, member.line)));
                    values[name] = self.value(member, *form, &[path, &[*name]].concat());
                }
                Err(text) => self.mistakes.push(Mistake::at(member.line, text)),
            }
        }
        values
    }

    fn value(&mut self, node: &Node, form: Form, path: &[&str]) -> Value {
        match (form, &node.content) {
            (_, Content::Null) => Value::Null,
            (Form::Record(settings), _) => self.record(node, settings, path),
            (Form::List(form), Content::List(items)) => {
                items.iter().map(|item| self.value(item, *form, path)).filter(|item| !item.is_null()).collect()
            }
            (Form::List(form), _) => {
                Some(self.value(node, *form, path)).into_iter().filter(|item| !item.is_null()).collect()
            }
            (Form::Map(form), _) => {
                let mut values = json!({});
                for (name, member) in self.members(node, "write lines of `NAME: VALUE` below it") {
                    let name = if matches!(form, Form::Header) { name.to_ascii_lowercase() } else { name.clone() };
                    values[&name] = self.value(member, *form, &[path, &[name.as_str()]].concat());
                }
                values
            }
            _ => self.leaf(node, form, path).unwrap_or_else(|why| {
                self.mistakes.push(mistake(node, path, &why));
                Value::Null
            }),
        }
    }

    fn leaf(&mut self, node: &Node, form: Form, path: &[&str]) -> Result<Value, String> {
        let source = match node.members() {
            Some([(source, name)]) => name.text().map(|name| (source.as_str(), name)),
            _ => None,
        };
        match (source, node.text(), form) {
            (Some(("file", file)), ..) => {
                form.parse(self.sources.file(file)?.replace("\r\n", "\n").trim_end_matches('\n'))
            }
            (Some(("env", name)), ..) => self.variable(name, node, form, path),
            (.., Form::Secret) => {
                Err("a secret does not belong in this file: write {env: VARIABLE} or {file: PATH}".to_owned())
            }
            (_, Some(text), Form::Address | Form::Header) if text.contains("${") => Err(NO_EXPANSION.to_owned()),
            (_, Some(text), _) if node.is_plain() && text.starts_with("${") => Err(NO_EXPANSION.to_owned()),
            (_, Some(text), _) => form.parse(text),
            (.., Form::Json) => Ok(node.to_json().to_string().into()),
            _ => Err("write one value, {env: VARIABLE} or {file: PATH}".to_owned()),
        }
    }

    fn variable(&mut self, name: &str, node: &Node, form: Form, path: &[&str]) -> Result<Value, String> {
        let unset = format!("the variable {} is not set", visible(name));
        match (self.sources.variable(name).filter(|text| !trim_invisible(text).is_empty()), form) {
            (Some(text), _) => form.parse(&text),
            (None, Form::Secret | Form::Header | Form::Address) => {
                let mistake = mistake(node, path, &unset);
                self.entry.unset.push(UnsetVariable {
                    path: path.iter().map(ToString::to_string).collect(),
                    form,
                    mistake,
                });
                Ok(Value::Null)
            }
            (None, _) => Err(unset),
        }
    }
}

fn mistake(node: &Node, path: &[&str], why: &str) -> Mistake {
    Mistake::at(node.line, format!("`{}`: {why}", visible(&path.join("."))))
}
