//! Settings of the Kinesis front.

use serde::{Deserialize, Serialize};
use thalweg_memory::Budget;

/// Settings of the front.
#[derive(Clone, Debug)]
pub struct GatewayConfig {
    /// The region of requests that name none.
    pub region: String,
    /// The account that owns all resources: 12 digits.
    pub account: String,
    /// Whether each region has streams of its own.
    pub regions: Regions,
    /// Origins of web pages that may call without an access key through the node's own machine.
    pub web_origins: Vec<String>,
    /// Whether the port also has the web console, to which browsers are then pointed.
    pub has_console: bool,
    /// The `host:port` at which clients reach this node.
    pub public_address: String,
    /// The URL that clients of Kinesis Video are told, whichever address they have called.
    pub video_endpoint: Option<String>,
    /// How often control operations may be called.
    pub account_limits: AccountLimits,
    /// The memory of the node, of which requests, answers and events have shares.
    pub memory: Budget,
}

impl Default for GatewayConfig {
    fn default() -> Self {
        GatewayConfig {
            region: "us-east-1".to_owned(),
            account: "000000000000".to_owned(),
            regions: Regions::Shared,
            web_origins: Vec::new(),
            has_console: false,
            public_address: "127.0.0.1:4567".to_owned(),
            video_endpoint: None,
            account_limits: AccountLimits::Unlimited,
            memory: Budget::default(),
        }
    }
}

/// Whether each region has streams of its own.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Regions {
    /// One set of streams, found from any region.
    #[default]
    Shared,
    /// A request finds and creates streams only in the region that it is signed for.
    Separate,
}

/// How often control operations may be called.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AccountLimits {
    /// As often as the cluster can.
    #[default]
    Unlimited,
    /// As often as the service allows, counted by each node.
    Kinesis,
}
