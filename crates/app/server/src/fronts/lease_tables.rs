//! Lease tables: the service of their leader. The Kinesis front speaks DynamoDB's protocol, and calls it.

use std::sync::Arc;

use thalweg_shard::table_service;

use super::{Front, FrontParts};
use crate::metrics::lease_tables::LeaseTableMetrics;
use crate::ports::grpc::ImageDirectory;

pub(super) fn front(parts: &FrontParts<'_>) -> Front {
    let (host, image) = (parts.core.host().clone(), parts.core.image());
    let service = table_service(host.clone(), Arc::new(ImageDirectory { image: image.clone() }));
    Front::default().service(service).metrics(Some("lease_table"), LeaseTableMetrics { host, image })
}
