//! Triggers: the nodes call a webhook or a Lambda function with the records of a stream.
//!
//! ```text
//!   shard ──► feed ──► filter ──► lanes ──► receiver ──► answer ──┬──────────────────► position
//!            (bounded)  (pure)    (pure)     (HTTP)      (pure)   └─► dead letter ──► position
//! ```
//! Holds: the position of a shard passes a record only after a successful call, a durable dead letter, or a filter that
//! drops it. The records of a key are first called in order.
//!
//! Read in this order: [`definition`], [`work`], [`supervisor`], [`shard`], [`unfinished`], [`feed`], [`read_ahead`],
//! [`receiver`], [`answer`], [`outage`], [`service`].

mod answer;
mod counts;
mod credentials;
mod definition;
mod event;
mod feed;
mod filter;
mod misspelled;
mod outage;
mod read_ahead;
mod receiver;
mod service;
mod shard;
mod signature;
mod supervisor;
mod unfinished;
mod work;

pub use counts::{TriggerCounts, Triggered};
pub use credentials::check_headers;
pub use definition::check_settings;
pub use service::{TriggerApi, settings_of, trigger_service};
pub use work::{StandIn, Trigger, TriggerOptions};
