//! The fields of an address or a form, and links to pages.
//!
//! Holds: all pages are in one folder and all links are relative, so the console works behind any prefix.

use std::fmt;
use std::str::FromStr;

use thalweg_input::time::{self, Moment};
use thalweg_types::{StreamName, UnixMillis, trim_invisible};

use crate::answer::PageError;

/// Where in a stream a viewer wants to look.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum When {
    Oldest,
    At(UnixMillis),
    Newest,
}

/// Names with their values.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Query(Vec<(String, String)>);

impl Query {
    pub(crate) fn parse(encoded: &[u8]) -> Query {
        Query(form_urlencoded::parse(encoded).into_owned().collect())
    }

    /// A value exactly as it was given, unless it is empty.
    pub(crate) fn exact(&self, name: &str) -> Option<&str> {
        self.0
            .iter()
            .find(|(known, _)| known == name)
            .map(|(_, value)| value.as_str())
            .filter(|value| !value.is_empty())
    }

    /// A value without the blanks that come with pasted text.
    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.exact(name).map(trim_invisible).filter(|value| !value.is_empty())
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.get(name).is_some()
    }

    pub(crate) fn parsed<T: FromStr<Err: fmt::Display>>(&self, name: &str) -> Result<Option<T>, PageError> {
        let parse =
            |value: &str| value.parse().map_err(|error| PageError::invalid(format!("invalid `{name}`: {error}")));
        self.get(name).map(parse).transpose()
    }

    pub(crate) fn required<T: FromStr<Err: fmt::Display>>(&self, name: &str) -> Result<T, PageError> {
        self.parsed(name)?.ok_or_else(|| missing(name))
    }

    /// The consumer group that the field `name` names. The name of a Kafka group may begin or end with a blank.
    pub(crate) fn group(&self) -> Result<String, PageError> {
        self.exact("name").map(str::to_owned).ok_or_else(|| missing("name"))
    }

    /// A time of the past, in the zone that the script has put into the field `zone`: minutes ahead of UTC.
    pub(crate) fn when(&self, name: &str, now: UnixMillis) -> Result<Option<When>, PageError> {
        let Some(text) = self.get(name) else { return Ok(None) };
        let zone_ms = i64::from(self.parsed::<i16>("zone")?.unwrap_or(0)) * 60_000;
        match time::parse(text).map_err(PageError::invalid)? {
            Moment::Oldest => Ok(Some(When::Oldest)),
            Moment::Newest => Ok(Some(When::Newest)),
            moment => match moment.seen_in_zone(now, zone_ms) {
                instant if instant <= now => Ok(Some(When::At(instant))),
                _ => Err(PageError::invalid(format!(
                    "`{text}` is in the future: the current time is {}",
                    time::format(now)
                ))),
            },
        }
    }

    /// The stream that the field `stream` names.
    pub(crate) fn stream(&self) -> Result<StreamName, PageError> {
        self.required("stream")
    }

    /// A link to `page` with the same fields.
    pub(crate) fn link(&self, page: &'static str) -> Link {
        Link { page, query: Query(self.0.iter().filter(|(_, value)| !value.is_empty()).cloned().collect()) }
    }
}

fn missing(name: &str) -> PageError {
    PageError::invalid(format!("the URL is missing the parameter `{name}`: follow a link from the list of streams"))
}

/// A relative address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Link {
    page: &'static str,
    query: Query,
}

impl Link {
    pub(crate) fn to(page: &'static str) -> Link {
        Link { page, query: Query::default() }
    }

    /// A page about a stream.
    pub(crate) fn of_stream(page: &'static str, stream: &StreamName) -> Link {
        Link::to(page).with("stream", stream)
    }

    /// Sets a field.
    pub(crate) fn with(self, name: &str, value: impl fmt::Display) -> Link {
        let mut link = self.without(&[name]);
        link.query.0.push((name.to_owned(), value.to_string()));
        link
    }

    pub(crate) fn with_some(self, name: &str, value: Option<impl fmt::Display>) -> Link {
        match value {
            Some(value) => self.with(name, value),
            None => self,
        }
    }

    pub(crate) fn without(mut self, names: &[&str]) -> Link {
        self.query.0.retain(|(name, _)| !names.contains(&name.as_str()));
        self
    }

    pub(crate) fn fields(&self) -> &[(String, String)] {
        &self.query.0
    }
}

impl fmt::Display for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.page.is_empty() { "./" } else { self.page })?;
        match self.query.0.is_empty() {
            true => Ok(()),
            false => {
                write!(f, "?{}", form_urlencoded::Serializer::new(String::new()).extend_pairs(&self.query.0).finish())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_time_is_in_the_zone_of_the_viewer_and_not_in_the_future() {
        let hour = |hour: u64| UnixMillis(hour * 3_600_000);
        let when = |fields: &str| Query::parse(fields.as_bytes()).when("at", hour(13));
        assert_eq!(when("at=12:00&zone=60"), Ok(Some(When::At(hour(11)))));
        assert_eq!(when("at=oldest"), Ok(Some(When::Oldest)));
        assert!(when("at=today+23:00").unwrap_err().text.contains("in the future"));
    }

    proptest! {
        #[test]
        fn any_text_comes_back_from_a_link_and_cannot_end_it(text in "(?s).{1,40}") {
            let link = Link::to("records").with("key", &text).to_string();
            prop_assert!(link.bytes().all(|byte| byte.is_ascii_graphic() && !b"\"'<>#/\\".contains(&byte)));
            let query = Query::parse(link.strip_prefix("records?").unwrap().as_bytes());
            prop_assert_eq!(query.exact("key"), Some(&*text));
        }
    }
}
