//! A gateway without a cluster, with a catalog that the test provides, for tests of this crate's own decisions.

use std::sync::Arc;

use serde_json::{Value, json};
use thalweg_access::{Access, AccessConfig, Auth};
use thalweg_aws_protocol::Operation;
use thalweg_catalog::Catalog;
use thalweg_client::{Client, Options};
use thalweg_types::{Clock, UnixMillis};
use tokio::sync::watch;

use crate::call::{Call, RegionScope};
use crate::{Gateway, GatewayConfig, GatewayParts};

/// The account of all tests.
pub(crate) const ACCOUNT: &str = "000000000000";

struct FixedClock;

impl Clock for FixedClock {
    fn now(&self) -> UnixMillis {
        UnixMillis(1_000_000)
    }
}

/// A catalog with the unrestricted key `someone`, the key `bound`, which may only call List operations,
/// and the stream `orders` (id 7, no shards) with its consumer `reader`, each with a policy.
pub(crate) fn catalog(of_stream: Option<&str>, of_consumer: Option<&str>, limits: Value) -> Catalog {
    let mut catalog = serde_json::to_value(Catalog::new()).unwrap();
    catalog["cluster"] = json!({ "id": "test", "token_secret": "secret", "formed_at": 1 });
    for (id, allowed) in [("someone", json!(null)), ("bound", json!(["List*"]))] {
        catalog["access_keys"][id] = json!({ "id": id, "secret": "s", "created_at": 1, "allowed": allowed });
    }
    catalog["streams"]["orders"] = json!({
        "id": 7, "name": "orders", "status": "Active", "shards": {}, "next_shard": "shardId-000000000000", "retention_hours": 24,
        "replication": 1, "durability": "fsync", "record_bytes_max": 1_048_576, "created_at": 5_000,
        "trimmed_until": 0, "reshards": [], "scaling": null,
        "settings": { "policy": of_stream, "limits": limits },
        "consumers": { "reader": { "name": "reader", "created_at": 9_000, "policy": of_consumer } },
    });
    serde_json::from_value(catalog).unwrap()
}

/// A gateway with this catalog. No server answers its client.
pub(crate) fn gateway(catalog: Catalog, auth: Auth) -> Gateway {
    let (_, catalog) = watch::channel(Arc::new(catalog));
    let client = Client::connect(Options::new(["127.0.0.1:1".to_owned()])).unwrap();
    let (config, clock) = (GatewayConfig::default(), Arc::new(FixedClock));
    let settings = AccessConfig { auth, account: config.account.clone(), region: config.region.clone() };
    let access = Access::new(settings, catalog.clone(), clock.clone());
    Gateway::new(GatewayParts { client, catalog, clock, access, seed: 1, config })
}

/// A call of an operation, signed with the key `someone`.
pub(crate) fn call(operation: Operation, region: &str) -> Call {
    Call {
        operation: operation.name().into(),
        subject: Default::default(),
        invocation: None,
        about: Default::default(),
        account: ACCOUNT.into(),
        region: region.to_owned(),
        scope: RegionScope::All,
        principal: Some("someone".to_owned()),
        peer: None,
        now: UnixMillis(1_000_000),
    }
}
