//! The Kinesis front, which also speaks the APIs of Firehose and Kinesis Video.

use std::sync::Arc;
use std::time::Duration;

use thalweg_aws_api::{Gateway, GatewayConfig, GatewayParts};
use thalweg_client::Client;
use thalweg_client::internal::calls::CallShard;
use thalweg_client::internal::with_nearby_reads;
use thalweg_console::ConsoleMode;
use thalweg_consumer_groups::kcl_service;
use thalweg_shard::FetchCalls;

use super::{Front, FrontParts};
use crate::Config;
use crate::dev::DevLink;
use crate::health::isolation::Isolation;
use crate::metrics::calls::CallMetrics;
use crate::metrics::kcl::KclMetrics;
use crate::metrics::kinesis::KinesisMetrics;
use crate::metrics::video::VideoMetrics;

/// For one fetch of the calls of a closed shard. The shard host retries it.
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) fn front(parts: &FrontParts<'_>) -> Front {
    let defaults = Config::default();
    let config = parts.http.map_or(&defaults, |http| http.config);
    let dev = parts.http.and_then(|http| http.dev);
    parts.core.host().fetch_calls_with(fetch_calls(parts.calling.client.clone()));
    let gateway = Gateway::new(GatewayParts {
        client: with_nearby_reads(&parts.calling.client, config.kinesis_zone_reads),
        catalog: parts.core.controller().catalog(),
        clock: parts.core.clock(),
        access: parts.access.clone(),
        seed: parts.calling.seed,
        config: gateway_config(config, parts),
    });
    let isolation = parts.core.checks().isolation();
    let gateway = gateway.with_cut_off(move || *isolation.borrow() == Isolation::Total);
    let reports = parts.kcl_reports.clone();
    let taken = reports.clone();
    let gateway = gateway.with_kcl_reports(Arc::new(move |more| taken.take(&more))).with_reset(dev.map(DevLink::reset));
    let shards = KinesisMetrics { gateway: gateway.clone(), image: parts.core.image(), shown: config.shard_metrics };
    Front::default()
        .http(gateway.clone().with_stop(parts.node.calls_end.clone()).router())
        .metrics(None, CallMetrics::of_kinesis(gateway.calls()))
        .metrics(Some("kinesis"), shards)
        .service(kcl_service(parts.kcl.clone()))
        .metrics(Some("kcl"), KclMetrics { reports: reports.clone(), shown: config.shard_metrics })
        .metrics(Some("video"), VideoMetrics(gateway))
        .task(reports.share(parts.core.id(), parts.consumer_groups.clone()))
}

fn fetch_calls(client: Client) -> FetchCalls {
    Box::new(move |spec, shard| {
        let client = client.clone();
        Box::pin(async move {
            let closed = CallShard {
                client: &client,
                stream: &spec.stream,
                stream_id: spec.stream_id,
                shard,
                timeout: FETCH_TIMEOUT,
            };
            closed.table().await.map_err(|error| error.to_string())
        })
    })
}

fn gateway_config(config: &Config, parts: &FrontParts<'_>) -> GatewayConfig {
    GatewayConfig {
        region: config.region.clone(),
        account: config.account.clone(),
        regions: config.regions,
        web_origins: config.web_origins.clone(),
        has_console: config.console != ConsoleMode::Off,
        account_limits: config.account_limits,
        public_address: parts.calling.address.clone(),
        video_endpoint: config.video_endpoint.clone(),
        memory: parts.core.host().memory().clone(),
    }
}
