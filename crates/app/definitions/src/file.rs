//! The file: [`tree`] parses its YAML, [`read`] checks it against the tables of settings, and [`write`](mod@write) makes one. Pure.

#[cfg(test)]
mod file_test;
mod read;
mod tree;
mod write;

use std::collections::{BTreeMap, BTreeSet};

use crate::Kind;
use crate::setting::Form;
use crate::values::Values;
pub(crate) use write::inline;

/// What a file defines. It has no `Debug`, because it contains secrets.
#[derive(Clone, Default)]
pub struct Definitions {
    pub(crate) entries: BTreeMap<(Kind, String), Entry>,
    /// The sections that the file has, including empty ones.
    pub(crate) sections: BTreeSet<Kind>,
}

/// One definition as it was written.
#[derive(Clone, Default)]
pub(crate) struct Entry {
    pub(crate) line: usize,
    pub(crate) values: Values,
    /// The line of each setting.
    pub(crate) lines: BTreeMap<&'static str, usize>,
    pub(crate) unset: Vec<UnsetVariable>,
}

/// A secret whose variable is not set. That is a mistake only if the cluster does not have the secret.
#[derive(Clone)]
pub(crate) struct UnsetVariable {
    /// The names that lead to its value.
    pub(crate) path: Vec<String>,
    pub(crate) form: Form,
    pub(crate) mistake: Mistake,
}

/// What is wrong in a file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Mistake {
    /// From 1.
    pub line: usize,
    /// The cause and the remedy.
    pub text: String,
}

/// Where `{env: NAME}` and `{file: PATH}` get their values.
pub trait Sources {
    /// The value of an environment variable.
    fn variable(&self, name: &str) -> Option<String>;
    /// The text of a file, or why it cannot be read.
    fn file(&self, path: &str) -> Result<String, String>;
}

impl Definitions {
    /// Whether it has this definition.
    pub fn has(&self, kind: Kind, name: &str) -> bool {
        self.entries.contains_key(&(kind, name.to_owned()))
    }

    /// Whether the file defines nothing.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }
}

impl Entry {
    /// A mistake at the line of a setting, or at that of the definition if it lacks the setting.
    pub(crate) fn mistake(&self, setting: &str, text: impl Into<String>) -> Mistake {
        Mistake::at(self.lines.get(setting).copied().unwrap_or(self.line), text)
    }
}

impl Mistake {
    pub(crate) fn at(line: usize, text: impl Into<String>) -> Mistake {
        Mistake { line, text: text.into() }
    }
}
