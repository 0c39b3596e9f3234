//! The contracts of Kinesis and Firehose, and their signatures, one module a subject.

mod contract;
mod event;
mod event_botocore;
mod firehose;
mod sign;
mod sign_botocore;
mod sign_python;
mod token;
