//! Turns the times that commands take into instants.

use thalweg_input::time::Moment;
use thalweg_types::UnixMillis;

use crate::human;
use crate::output::tell;

/// The instant of a time. If it has no offset, says how it was understood, after a word such as "from" or "until".
pub fn resolve(word: &str, moment: Moment, now: UnixMillis) -> UnixMillis {
    let instant = moment.seen_from(now);
    if moment.lacks_offset() {
        tell(&format!("{word} {}: a time without an offset is taken as UTC", human::instant(instant)));
    }
    instant
}
