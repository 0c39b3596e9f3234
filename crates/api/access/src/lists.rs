//! Which entries a list has for a caller that may ask for it.
//!
//! Holds: a key that is limited to streams sees only those, and the ones whose policies let it in.

use thalweg_catalog::AccessKey;
use thalweg_proto::credentials::is_derived;
use thalweg_types::StreamName;

use crate::{Access, Caller, OneOf, READ_RECORDS, Resources, rule};

/// A key that a policy allows one of these knows the stream anyway.
pub const KNOWS_STREAM: OneOf =
    &["DescribeStreamSummary", "DescribeStream", "ListShards", "GetRecords", "PutRecord", "PutRecords"];

impl Access {
    /// Whether the list that needs `action` shows a stream, or what belongs to it. Administrators see all streams, so
    /// that a backup never leaves one out in silence.
    pub fn lists_stream(&self, caller: &Caller, action: &str, stream: &StreamName) -> bool {
        let may = |actions: &[&str]| self.authorize(caller, &[actions], &self.resources(Some(stream), None)).is_ok();
        self.has_key_that(caller, |key| match action {
            _ if rule::administers(key) => true,
            "ListStreams" => rule::has_stream(key, stream) || may(KNOWS_STREAM),
            _ => may(&[action]),
        })
    }

    /// Whether lists show the lease table or the application of this name.
    pub fn lists_name(&self, caller: &Caller, name: &str) -> bool {
        self.has_key_that(caller, |key| rule::administers(key) || rule::has_name(key, name))
    }

    /// Whether the caller may have records of which the stream is unknown.
    pub fn reads_all_streams(&self, caller: &Caller) -> bool {
        let reads = || self.authorize(caller, READ_RECORDS, &Resources::default()).is_ok();
        self.has_key_that(caller, |key| key.streams.is_none() && reads())
    }

    /// Keys that are derived from the cluster's secret meet every condition.
    pub(crate) fn has_key_that(&self, caller: &Caller, condition: impl FnOnce(&AccessKey) -> bool) -> bool {
        let key = self.catalog.borrow().access_key(&caller.key).cloned();
        is_derived(&caller.key) || key.is_some_and(|key| condition(&key))
    }
}
