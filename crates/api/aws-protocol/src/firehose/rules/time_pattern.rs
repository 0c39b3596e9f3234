//! Patterns of times as Java's `DateTimeFormatter` reads them, by which the service evaluates prefixes.

/// Why a pattern is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BadPattern {
    /// A letter that means nothing.
    Letter,
    /// A letter that is repeated too often, an open quote, or a character that is reserved.
    Form,
}

/// How often each letter may be repeated.
fn repeats_max(letter: char) -> Option<usize> {
    Some(match letter {
        'u' | 'y' | 'Y' | 'n' | 'N' | 'A' | 'g' => 19,
        'S' => 9,
        'M' | 'L' | 'Q' | 'q' | 'E' | 'e' | 'c' | 'G' | 'X' | 'x' | 'Z' | 'B' => 5,
        'z' | 'O' | 'v' => 4,
        'D' => 3,
        'd' | 'H' | 'h' | 'K' | 'k' | 'm' | 's' | 'w' | 'V' => 2,
        'a' | 'F' | 'W' => 1,
        // Padding: the text after it is always wider than one letter of it allows.
        'p' => 0,
        _ => return None,
    })
}

/// Checks a pattern. Text in single quotes stays as it is.
pub(super) fn check(pattern: &str) -> Result<(), BadPattern> {
    let mut rest = pattern.chars().peekable();
    let mut form = Ok(());
    while let Some(character) = rest.next() {
        if character == '\'' {
            if !rest.by_ref().any(|character| character == '\'') {
                return Err(BadPattern::Form);
            }
        } else if character.is_ascii_alphabetic() {
            let max = repeats_max(character).ok_or(BadPattern::Letter)?;
            let mut count = 1;
            while rest.next_if_eq(&character).is_some() {
                count += 1;
            }
            if count > max {
                form = Err(BadPattern::Form);
            }
        } else if "{}#".contains(character) {
            form = Err(BadPattern::Form);
        }
    }
    form
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_are_judged_as_java_does() {
        for good in
            ["yyyy/MM/dd/HH", "'year='yyyy", "yyyy-MM-dd'T'HH:mm:ss.SSS", "DDD", "EEEE", "h a", "''", "YYYY-'w'ww"]
        {
            assert_eq!(check(good), Ok(()), "{good}");
        }
        for letter in ["R", "yyyy-TT", "yyyy/j"] {
            assert_eq!(check(letter), Err(BadPattern::Letter), "{letter}");
        }
        for form in ["pH", "ddd", "aa", "yyyy'", "HH{"] {
            assert_eq!(check(form), Err(BadPattern::Form), "{form}");
        }
    }
}
