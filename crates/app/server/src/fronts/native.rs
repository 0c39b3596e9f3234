//! The gRPC API for clients that know shards and batches, with administration, health and reflection.

use std::sync::Arc;

use thalweg_proto::DESCRIPTORS;
use thalweg_shard::{cursor_service, load_service, record_service, traffic_service};

use super::{Front, FrontParts, earlier_backups};
use crate::metrics::memory::MemoryMetrics;
use crate::ports::grpc::ImageDirectory;

pub(super) fn front(parts: &FrontParts<'_>) -> Front {
    let (host, controller) = (parts.core.host(), parts.core.controller());
    let directory = Arc::new(ImageDirectory { image: controller.image() });
    // It reports "serving" from the start.
    let (_, health) = tonic_health::server::health_reporter();
    let reflection = tonic_reflection::server::Builder::configure()
        .register_encoded_file_descriptor_set(DESCRIPTORS)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
        .build_v1()
        .expect("the descriptors were made together with the services");
    Front::default()
        .service(record_service(host.clone(), directory.clone()))
        .service(cursor_service(host.clone(), directory.clone()))
        .service(load_service(host.clone(), directory))
        .service(traffic_service(host.clone()))
        .service(controller.stream_service_with(parts.sizes.before_deletion()))
        .service(controller.cluster_service())
        .service(controller.backup_service(earlier_backups::check(&parts.calling.client)))
        .service(health)
        .service(reflection)
        .metrics(Some("memory"), MemoryMetrics(host.memory().clone()))
}
