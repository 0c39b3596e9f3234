//! Adapts messages that name command-line options to the reader of a definitions file. Pure.

use crate::{Kind, Step};

impl Step {
    /// The message with the names of this definition's settings in place of the equivalent options.
    pub(crate) fn in_file_terms(&self, message: &str) -> String {
        in_file_terms(self.kind, message)
    }
}

/// Text in backticks is a command or the user's own, so it stays as it is.
fn in_file_terms(kind: Kind, message: &str) -> String {
    let mut is_quoted = false;
    let adapt = |word: &str| {
        let setting = as_setting(kind, word).filter(|_| !is_quoted);
        is_quoted ^= word.matches('`').count() % 2 == 1;
        setting.unwrap_or_else(|| word.to_owned())
    };
    message.split_inclusive([' ', '(']).map(adapt).collect()
}

fn as_setting(kind: Kind, word: &str) -> Option<String> {
    let word = word.strip_prefix("--")?;
    let (option, rest) =
        word.split_at(word.find(|c: char| !c.is_ascii_alphanumeric() && c != '-').unwrap_or(word.len()));
    let name = option.replace('-', "_");
    kind.table().settings.iter().any(|setting| setting.name == name).then(|| format!("`{name}`{rest}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_become_settings_except_in_commands() {
        let adapted = in_file_terms(Kind::Delivery, "without --errors, use --continue-from old (--cut-times)");
        assert_eq!(adapted, "without `errors`, use `continue_from` old (`cut_times`)");
        let command = "run `thalweg deliver seek --to oldest` with --only-missing";
        assert_eq!(in_file_terms(Kind::Delivery, command), command);
    }
}
