//! Administration: what users create, describe and change. Any node answers these calls.
//!
//! [`streams`] and [`fan_out`] are about streams and their consumers, [`groups`] about consumer groups. [`cluster`]
//! is about nodes and the account, with [`access_keys`] and [`events`]. [`backup`] reads and restores streams as they
//! are stored. [`traffic`] says what is written to shards. [`describe`] has the descriptions that these calls return.

pub mod access_keys;
pub mod backup;
pub mod cluster;
pub mod deliveries;
pub mod describe;
mod encryption;
pub mod events;
pub mod fan_out;
pub mod functions;
pub mod groups;
pub mod history;
mod kcl;
pub mod ownership;
pub(crate) mod problems;
pub mod queues;
pub mod quotas;
pub mod readers;
pub mod sizes;
pub mod standby;
pub mod streams;
pub mod tiering;
pub mod traffic;
pub mod triggers;
