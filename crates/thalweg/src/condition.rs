//! Advice on the condition of `--where`.

use crate::output::tell;

/// Tells if a member is named as in `--format`. That is no error, because records may have a member `data`.
pub(crate) fn note_data_prefix(condition: &str) {
    let outside_quotes = condition.split('\'').step_by(2);
    let mut paths = outside_quotes.flat_map(|part| part.split(|c: char| !c.is_alphanumeric() && !"_.".contains(c)));
    if let Some(member) = paths.find_map(|path| path.strip_prefix("data.").filter(|member| !member.is_empty())) {
        tell(&format!(
            "--where refers to fields without the `data.` prefix: use `{member}`, unless the records have a field \
             named `data`"
        ));
    }
}
