//! The AWS services whose APIs a node answers on one port, and how a request is matched to one of them.
//!
//! A request names its service twice: before the operation in `X-Amz-Target`, and in the scope of its signature.

use std::fmt;

use crate::Format;
use crate::model::{FirehoseOperation, Operation, StructShape};

/// A service of AWS.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Service {
    /// Kinesis Data Streams.
    Kinesis,
    /// Amazon Data Firehose.
    Firehose,
}

/// An operation of any service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum ServiceOperation {
    /// Of Kinesis Data Streams.
    Kinesis(Operation),
    /// Of Amazon Data Firehose.
    Firehose(FirehoseOperation),
}

impl Service {
    /// All services.
    pub const ALL: &'static [Service] = &[Service::Kinesis, Service::Firehose];

    /// Its name in the scope of signatures, in ARNs and in the actions of policies.
    pub fn name(self) -> &'static str {
        match self {
            Service::Kinesis => "kinesis",
            Service::Firehose => "firehose",
        }
    }

    /// Its name and version in `X-Amz-Target`, before the point and the operation.
    pub fn target(self) -> &'static str {
        match self {
            Service::Kinesis => "Kinesis_20131202",
            Service::Firehose => "Firehose_20150804",
        }
    }

    /// The formats of its bodies.
    pub fn formats(self) -> &'static [Format] {
        match self {
            Service::Kinesis => &[Format::Json, Format::Cbor],
            Service::Firehose => &[Format::Json],
        }
    }

    /// Its operation with exactly this name.
    pub fn operation(self, name: &str) -> Option<ServiceOperation> {
        match self {
            Service::Kinesis => Operation::by_name(name).map(ServiceOperation::Kinesis),
            Service::Firehose => FirehoseOperation::by_name(name).map(ServiceOperation::Firehose),
        }
    }

    /// The service with this name in the scope of a signature.
    pub fn by_name(name: &str) -> Option<Service> {
        Service::ALL.iter().copied().find(|service| service.name() == name)
    }

    /// The service that an `X-Amz-Target` names, and the name of the operation, which may not exist.
    pub fn of_target(target: &str) -> Option<(Service, &str)> {
        let (prefix, operation) = target.split_once('.')?;
        let service = Service::ALL.iter().copied().find(|service| service.target() == prefix)?;
        Some((service, operation))
    }

    /// Whether the errors for broken constraints repeat the values that break them.
    pub(crate) fn shows_values(self) -> bool {
        match self {
            Service::Kinesis => true,
            Service::Firehose => false,
        }
    }
}

impl ServiceOperation {
    /// Its service.
    pub fn service(self) -> Service {
        match self {
            ServiceOperation::Kinesis(_) => Service::Kinesis,
            ServiceOperation::Firehose(_) => Service::Firehose,
        }
    }

    /// Its name on the wire. Services may use the same name, such as `PutRecord`.
    pub fn name(self) -> &'static str {
        match self {
            ServiceOperation::Kinesis(operation) => operation.name(),
            ServiceOperation::Firehose(operation) => operation.name(),
        }
    }

    /// The shape of its request.
    pub fn input(self) -> &'static StructShape {
        match self {
            ServiceOperation::Kinesis(operation) => operation.input(),
            ServiceOperation::Firehose(operation) => operation.input(),
        }
    }
}

impl From<Operation> for ServiceOperation {
    fn from(operation: Operation) -> ServiceOperation {
        ServiceOperation::Kinesis(operation)
    }
}

impl From<FirehoseOperation> for ServiceOperation {
    fn from(operation: FirehoseOperation) -> ServiceOperation {
        ServiceOperation::Firehose(operation)
    }
}

impl fmt::Display for Service {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_is_found_by_target_and_by_scope() {
        assert_eq!(Service::of_target("Firehose_20150804.PutRecord"), Some((Service::Firehose, "PutRecord")));
        assert_eq!(Service::of_target("Kinesis_20131202.PutRecord"), Some((Service::Kinesis, "PutRecord")));
        for unknown in ["", "PutRecord", "DynamoDB_20120810.ListTables", "firehose_20150804.PutRecord"] {
            assert_eq!(Service::of_target(unknown), None, "{unknown}");
        }
        for service in Service::ALL {
            assert_eq!(Service::by_name(service.name()), Some(*service));
            assert_eq!(service.operation("PutRecord").map(ServiceOperation::service), Some(*service));
        }
        assert_eq!(Service::by_name("s3"), None);
    }

    #[test]
    fn an_operation_belongs_to_its_service_only() {
        assert_eq!(Service::Kinesis.operation("PutRecordBatch"), None);
        assert_eq!(Service::Firehose.operation("PutRecords"), None);
    }
}
