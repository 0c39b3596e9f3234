//! The contracts of Kinesis and Firehose, and their signatures, one module a subject.

mod contract;
mod event;
mod event_botocore;
mod firehose;
#[allow(dead_code, unreachable_pub, reason = "shared with other test programs")]
#[path = "../../../../chaos/sandbox/src/notice.rs"]
mod notice;
mod sign;
mod sign_botocore;
mod sign_python;
mod token;
