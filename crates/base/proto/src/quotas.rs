//! Conversions between messages and the quotas of the catalog.

use thalweg_catalog::{Quota, QuotaLimits, QuotaSubject};

use crate::errors::{Reason, WireError};
use crate::v1;
use crate::v1::quota::Subject;

/// The message for a quota.
pub fn to_quota(quota: &Quota) -> v1::Quota {
    let QuotaLimits { write_bytes_per_second, read_bytes_per_second, stored_bytes, streams, shards } = quota.limits;
    let subject = Some(match quota.subject.clone() {
        QuotaSubject::Prefix(prefix) => Subject::Prefix(prefix),
        QuotaSubject::AccessKey(id) => Subject::AccessKey(id),
    });
    v1::Quota {
        name: quota.name.clone(),
        subject,
        write_bytes_per_second,
        read_bytes_per_second,
        stored_bytes,
        streams,
        shards,
    }
}

/// The quota in a message. The catalog checks its values.
pub fn quota(message: Option<v1::Quota>) -> Result<Quota, WireError> {
    let v1::Quota { name, subject, write_bytes_per_second, read_bytes_per_second, stored_bytes, streams, shards } =
        message.unwrap_or_default();
    let subject = match subject {
        Some(Subject::Prefix(prefix)) => QuotaSubject::Prefix(prefix),
        Some(Subject::AccessKey(id)) => QuotaSubject::AccessKey(id),
        None => return Err(WireError::new(Reason::InvalidArgument, "a quota requires `prefix` or `access_key`")),
    };
    let limits = QuotaLimits { write_bytes_per_second, read_bytes_per_second, stored_bytes, streams, shards };
    Ok(Quota { name, subject, limits })
}
