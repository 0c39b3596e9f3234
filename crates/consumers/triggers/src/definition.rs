//! What a trigger does, as the catalog stores it: JSON with all defaults filled in. Pure.
//!
//! Holds: a definition has no secret, and gives records up only if it has a stream for them.

use std::ops::RangeInclusive;
use std::time::Duration;

use reqwest::Url;
use serde::{Deserialize, Serialize};
use thalweg_catalog::Function;
use thalweg_client::triggers::RETRIES_ENDLESS;
use thalweg_input::duration;
use thalweg_lanes::{Blame, Rules};
use thalweg_proto::v1::TriggerSettings;
use thalweg_types::{StreamName, StreamNameError};

use crate::event::ENVELOPE_BYTES_MAX;
use crate::filter::{FilterError, Filters};

/// Most bytes of the body of a call with several records: what Lambda allows an event.
const BATCH_BYTES_MAX: u64 = 6_000_000;
const WEBHOOK_BYTES_DEFAULT: u64 = 4 * 1024 * 1024;
const RETRIES_DEFAULT: u32 = 5;
/// The longest pause before a function with a name is called again. A runtime that starts gets its records soon.
const NAMED_PAUSE_MAX: Duration = Duration::from_secs(5);

/// How the receiver is called.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Protocol {
    Webhook,
    Function,
}

/// The members are those of [`TriggerSettings`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Definition {
    pub(crate) protocol: Protocol,
    /// Empty for a function with a name.
    pub(crate) url: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) function: Option<String>,
    pub(crate) batch_size: u32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) batch_bytes: Option<u64>,
    pub(crate) window_ms: u64,
    pub(crate) filters: Vec<String>,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) sql_filter: String,
    pub(crate) lanes: u32,
    pub(crate) concurrency: u32,
    pub(crate) timeout_ms: u64,
    pub(crate) dead_letters: Option<StreamName>,
    pub(crate) retries: Option<u32>,
    pub(crate) max_age_ms: Option<u64>,
    pub(crate) halve: bool,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) aws: String,
}

/// Why settings make no trigger.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DefinitionError {
    #[error("a trigger calls either a webhook or a function: specify exactly one")]
    Receiver,
    #[error(
        "the URL contains a user name or password, which `describe` would reveal: authenticate calls by verifying \
         their signature instead"
    )]
    Credentials,
    #[error("{reason}")]
    Bound { setting: &'static str, reason: String },
    #[error("{0} would drop records: specify a dead-letter stream, or remove the limit to retry indefinitely")]
    NeedsDeadLetters(&'static str),
    #[error(
        "records would reach the maximum age before their batching window ends: choose a maximum age that is longer \
         than the window"
    )]
    AgeWithinWindow,
    #[error("the trigger reads `{0}`, so it would process its own dead letters: choose another dead-letter stream")]
    OwnStream(StreamName),
    #[error("invalid dead-letter stream: {0}")]
    StreamName(#[from] StreamNameError),
    #[error(transparent)]
    Filter(#[from] FilterError),
}

/// Checks settings as a node does, as far as that needs no cluster, and fills in the defaults. The error has the name of
/// the wrong setting in a definitions file, and the reason.
pub fn check_settings(
    settings: TriggerSettings,
    stream: &StreamName,
) -> Result<TriggerSettings, (&'static str, String)> {
    Definition::of(settings, stream).map(Definition::into_settings).map_err(|error| {
        let setting = match error {
            DefinitionError::Receiver | DefinitionError::Credentials => "url",
            DefinitionError::Bound { setting, .. } => setting,
            DefinitionError::NeedsDeadLetters(_) => "retries",
            DefinitionError::AgeWithinWindow => "max_age",
            DefinitionError::OwnStream(_) | DefinitionError::StreamName(_) => "dead_letters",
            DefinitionError::Filter(_) => "filters",
        };
        (setting, error.to_string())
    })
}

fn within<T: Copy + PartialOrd>(
    setting: &'static str,
    what: &'static str,
    given: T,
    bounds: RangeInclusive<T>,
    show: fn(T) -> String,
) -> Result<T, DefinitionError> {
    thalweg_jobs::within(what, given, bounds, show).map_err(|reason| DefinitionError::Bound { setting, reason })
}

impl Definition {
    /// Checks the settings for a trigger of `stream`, and fills in the defaults.
    pub(crate) fn of(settings: TriggerSettings, stream: &StreamName) -> Result<Definition, DefinitionError> {
        let function = Some(settings.function.clone()).filter(|function| Function::is_name(function));
        let (protocol, url, concurrency, timeout_ms) = match (settings.url.is_empty(), settings.function.is_empty()) {
            (false, true) => (Protocol::Webhook, settings.url, 32, 30_000),
            // It has an inbox and a timeout of its own.
            (true, false) if function.is_some() => (Protocol::Function, String::new(), 32, 900_000),
            // The emulator takes one call at a time, and ends a function after 300 s.
            (true, false) => (Protocol::Function, settings.function, 1, 310_000),
            _ => return Err(DefinitionError::Receiver),
        };
        let number: fn(u32) -> String = |number| number.to_string();
        let time: fn(u64) -> String = duration::format_millis;
        let dead_letters: Option<StreamName> =
            (!settings.dead_letters.is_empty()).then(|| settings.dead_letters.parse()).transpose()?;
        let batch_bytes = |bytes| {
            within("batch_bytes", "the batch size in bytes", bytes, 1_000..=BATCH_BYTES_MAX, |bytes| bytes.to_string())
        };
        let definition = Definition {
            protocol,
            url,
            function,
            batch_size: within("batch_size", "the batch size", settings.batch_size.unwrap_or(100), 1..=10_000, number)?,
            batch_bytes: settings.batch_bytes.map(batch_bytes).transpose()?,
            window_ms: within("window", "the window", settings.window_ms, 0..=300_000, time)?,
            filters: settings.filters,
            sql_filter: settings.sql_filter,
            lanes: within("lanes", "the number of lanes", settings.lanes.unwrap_or(1), 1..=10, number)?,
            concurrency: within(
                "concurrency",
                "the concurrency",
                settings.concurrency.unwrap_or(concurrency),
                1..=256,
                number,
            )?,
            timeout_ms: within(
                "call_timeout",
                "the call timeout",
                settings.timeout_ms.unwrap_or(timeout_ms),
                100..=900_000,
                time,
            )?,
            retries: settings.retries.or(dead_letters.as_ref().map(|_| RETRIES_DEFAULT)),
            dead_letters,
            max_age_ms: settings.max_age_ms,
            halve: settings.halve,
            aws: settings.aws,
        };
        definition.check(stream).map(|()| definition)
    }

    fn check(&self, stream: &StreamName) -> Result<(), DefinitionError> {
        Filters::parse(&self.filters, &self.sql_filter)?;
        if Url::parse(&self.url).is_ok_and(|url| !url.username().is_empty() || url.password().is_some()) {
            return Err(DefinitionError::Credentials);
        }
        match &self.dead_letters {
            Some(letters) if letters == stream => Err(DefinitionError::OwnStream(stream.clone())),
            None if self.retries.is_some() => Err(DefinitionError::NeedsDeadLetters("a retry limit")),
            None if self.max_age_ms.is_some() => Err(DefinitionError::NeedsDeadLetters("a maximum age")),
            _ if self.max_age_ms.is_some_and(|age| age <= self.window_ms) => Err(DefinitionError::AgeWithinWindow),
            _ => Ok(()),
        }
    }

    pub(crate) fn into_settings(self) -> TriggerSettings {
        let (url, function) = match self.protocol {
            Protocol::Webhook => (self.url, String::new()),
            Protocol::Function => (String::new(), self.function.unwrap_or(self.url)),
        };
        TriggerSettings {
            url,
            function,
            batch_size: Some(self.batch_size),
            batch_bytes: self.batch_bytes,
            window_ms: self.window_ms,
            filters: self.filters,
            sql_filter: self.sql_filter,
            lanes: Some(self.lanes),
            concurrency: Some(self.concurrency),
            timeout_ms: Some(self.timeout_ms),
            dead_letters: self.dead_letters.map(|stream| stream.to_string()).unwrap_or_default(),
            retries: self.retries,
            max_age_ms: self.max_age_ms,
            halve: self.halve,
            aws: self.aws,
        }
    }

    pub(crate) fn encode(&self) -> String {
        serde_json::to_string(self).expect("texts and numbers are JSON")
    }

    /// Whether it is an event source mapping, which counts failures as Lambda does.
    pub(crate) fn is_mapping(&self) -> bool {
        !self.aws.is_empty()
    }

    pub(crate) fn rules(&self) -> Rules {
        let usual_bytes = if self.protocol == Protocol::Webhook { WEBHOOK_BYTES_DEFAULT } else { BATCH_BYTES_MAX };
        Rules {
            batch_records: self.batch_size as usize,
            batch_bytes: (self.batch_bytes.unwrap_or(usual_bytes) as usize).saturating_sub(ENVELOPE_BYTES_MAX),
            window: Duration::from_millis(self.window_ms),
            retries: self.retries.filter(|retries| *retries != RETRIES_ENDLESS),
            pause_max: if self.function.is_some() { NAMED_PAUSE_MAX } else { Rules::default().pause_max },
            age_max: self.max_age_ms.map(Duration::from_millis),
            blame: match (self.is_mapping(), self.halve) {
                (false, _) => Blame::Alone,
                (true, true) => Blame::Named,
                (true, false) => Blame::Batch,
            },
            ..Rules::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn webhook() -> TriggerSettings {
        TriggerSettings { url: "https://example.com/hook".to_owned(), ..TriggerSettings::default() }
    }

    fn define(settings: TriggerSettings) -> Result<Definition, String> {
        Definition::of(settings, &"orders".parse().unwrap()).map_err(|error| error.to_string())
    }

    #[test]
    fn the_stored_form_stays() {
        let stored = r#"{"protocol":"webhook","url":"https://example.com/hook","batch_size":100,"window_ms":0,"filters":[],"lanes":1,"concurrency":32,"timeout_ms":30000,"dead_letters":"dead","retries":5,"max_age_ms":null,"halve":false}"#;
        let definition = define(TriggerSettings { dead_letters: "dead".to_owned(), ..webhook() }).unwrap();
        assert_eq!(
            (&*definition.encode(), &serde_json::from_str::<Definition>(stored).unwrap()),
            (stored, &definition)
        );
        assert_eq!(define(definition.clone().into_settings()), Ok(definition));
    }

    #[test]
    fn no_record_is_given_up_by_default_and_a_function_gets_one_call_at_a_time() {
        let function =
            define(TriggerSettings { function: "http://mail:8080".to_owned(), ..Default::default() }).unwrap();
        assert_eq!((function.rules().retries, function.rules().age_max, function.concurrency), (None, None, 1));
    }

    #[test]
    fn settings_that_cannot_work_are_refused_with_the_remedy() {
        let dead = |stream: &str| TriggerSettings { dead_letters: stream.to_owned(), ..webhook() };
        for (settings, said) in [
            (TriggerSettings::default(), "specify exactly one"),
            (TriggerSettings { function: "http://f".to_owned(), ..webhook() }, "specify exactly one"),
            (TriggerSettings { url: "https://a:b@example.com".to_owned(), ..webhook() }, "password"),
            (TriggerSettings { batch_size: Some(0), ..webhook() }, "between 1 and 10000"),
            (TriggerSettings { window_ms: u64::MAX, ..webhook() }, "the window is"),
            (TriggerSettings { retries: Some(3), ..webhook() }, "specify a dead-letter stream"),
            (TriggerSettings { max_age_ms: Some(3), ..webhook() }, "specify a dead-letter stream"),
            (TriggerSettings { max_age_ms: Some(5), window_ms: 5, ..dead("dead") }, "longer than the window"),
            (dead("orders"), "another dead-letter stream"),
        ] {
            let error = define(settings).unwrap_err();
            assert!(error.contains(said), "{error}");
        }
    }
}
