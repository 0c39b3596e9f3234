//! Settings that are one of a few words.

use thalweg_types::visible;

/// The text is none of the words that a setting can have.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{}` is not a {setting}: use one of {}", visible(.given), .words.join(", "))]
pub struct ChoiceError {
    /// What is chosen.
    pub setting: &'static str,
    /// The given text, cut to 64 characters.
    pub given: String,
    /// All words.
    pub words: Vec<&'static str>,
}

/// The choice with this name; case does not matter, and `-` is as good as `_`.
pub(crate) fn parse<T: Copy>(
    setting: &'static str,
    given: &str,
    all: &[T],
    name: impl Fn(T) -> &'static str,
) -> Result<T, ChoiceError> {
    let wanted = given.trim().replace('-', "_");
    let found = all.iter().copied().find(|choice| name(*choice).eq_ignore_ascii_case(&wanted));
    found.ok_or_else(|| ChoiceError {
        setting,
        given: given.chars().take(64).collect(),
        words: all.iter().copied().map(name).collect(),
    })
}
