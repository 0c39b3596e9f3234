//! Command lines to copy.
//!
//! Holds: a shell passes each value on exactly as it is, and the command takes none for an option.

use std::fmt::{self, Display, Write};

use maud::{Output, ToHtml, html};

use super::text;

/// A command of `thalweg`.
#[derive(Clone, Debug)]
pub(crate) struct Command {
    /// What the shell reads before the command, and after it.
    shell: [&'static str; 2],
    words: &'static str,
    arguments: Vec<String>,
    flags: Vec<String>,
}

impl Command {
    pub(crate) fn new(words: &'static str) -> Command {
        Command { shell: ["", ""], words, arguments: Vec::new(), flags: Vec::new() }
    }

    /// Puts it behind a pipe, or before a redirection.
    pub(crate) fn between(self, before: &'static str, after: &'static str) -> Command {
        Command { shell: [before, after], ..self }
    }

    pub(crate) fn argument(mut self, value: impl Display) -> Command {
        self.arguments.push(value.to_string());
        self
    }

    /// Goes before the flags that the command has, so that `--endpoint` stays last.
    pub(crate) fn flag(mut self, name: &str, value: impl Display) -> Command {
        let value = value.to_string();
        self.flags.insert(0, format!("--{name}{}{}", if value.starts_with('-') { '=' } else { ' ' }, quoted(&value)));
        self
    }

    pub(crate) fn flag_if(self, name: &str, value: Option<impl Display>) -> Command {
        match value {
            Some(value) => self.flag(name, value),
            None => self,
        }
    }

    pub(crate) fn switch(mut self, name: &str) -> Command {
        self.flags.insert(0, format!("--{name}"));
        self
    }
}

/// One word for the shell. Characters without a shape are escaped as Bash and Zsh understand it.
fn quoted(value: &str) -> String {
    if !value.is_empty() && value.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_./:@+,".contains(&byte)) {
        return value.to_owned();
    }
    if !value.contains(text::has_no_shape) {
        return format!("'{}'", value.replace('\'', r"'\''"));
    }
    let mut word = "$'".to_owned();
    for character in value.chars() {
        match text::has_no_shape(character) || matches!(character, '\'' | '\\' | '!') {
            true => character
                .to_string()
                .bytes()
                .for_each(|byte| write!(word, "\\x{byte:02x}").expect("a string takes everything")),
            false => word.push(character),
        }
    }
    word + "'"
}

impl Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let arguments: Vec<_> = self.arguments.iter().map(|argument| quoted(argument)).collect();
        let words = match self.arguments.iter().any(|argument| argument.starts_with('-')) {
            true => [&self.flags[..], &["--".to_owned()], &arguments].concat(),
            false => [&arguments[..], &self.flags].concat(),
        };
        let [before, after] = self.shell;
        write!(f, "{before}thalweg {}", self.words)?;
        words.iter().try_for_each(|word| write!(f, " {word}"))?;
        f.write_str(after)
    }
}

impl ToHtml for Command {
    fn append_html_to(&self, output: &mut Output) {
        let has_nul = self.arguments.iter().any(|argument| argument.contains('\0'))
            || self.flags.iter().any(|flag| flag.contains(r"\x00"));
        output.push(html! {
            @if has_nul { p.faint { "The command cannot be shown, because an argument contains a NUL character." } }
            @else { div.command { code { (self.to_string()) } button.copy type="button" { "Copy" } } }
        });
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_value_that_begins_with_a_dash_is_no_option() {
        let put = Command::new("put").argument("orders").flag("key", "-k");
        assert_eq!(put.to_string(), "thalweg put orders --key=-k");
        assert_eq!(put.argument("--help").to_string(), "thalweg put --key=-k -- orders --help");
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(16))]

        #[test]
        fn bash_reads_any_value_as_it_is(values in proptest::collection::vec("([^\0]|['\"$`\\\\!\n\u{202e} *~]){0,12}", 20)) {
            let words: Vec<_> = values.iter().map(|value| quoted(value)).collect();
            let script = format!("printf '%s\\0' {}", words.join(" "));
            let printed = std::process::Command::new("bash").args(["-c", &script]).output().unwrap().stdout;
            prop_assert_eq!(String::from_utf8(printed).unwrap(), values.join("\0") + "\0");
        }
    }
}
