//! What users set: about streams, about their fan-out consumers and about the whole account.
//!
//! [`stream_settings`] holds most settings of a stream, with their rules. [`limits_profile`], [`metric`], [`video`] and
//! [`tags`] are types of single settings, and [`kafka`] holds those of a topic. [`fan_out`] is about consumers with
//! enhanced fan-out, [`account`] about all streams together, and [`access`] about access keys.

pub(crate) mod access;
pub(crate) mod account;
pub(crate) mod cluster_secret;
pub(crate) mod fan_out;
pub(crate) mod functions;
pub(crate) mod kafka;
pub(crate) mod key_change;
pub(crate) mod key_files;
pub(crate) mod limits_profile;
pub(crate) mod logouts;
pub(crate) mod metric;
pub(crate) mod places;
pub(crate) mod quotas;
pub(crate) mod schemas;
pub(crate) mod storage_address;
pub(crate) mod stream_settings;
pub(crate) mod tags;
pub(crate) mod tiering;
pub(crate) mod trust;
pub(crate) mod video;
