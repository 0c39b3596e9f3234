//! Loads the configuration of a node from a file, environment variables and flags, in rising order of precedence.
//!
//! The table of settings is in [`settings`], and [`layers`] puts together what was given.

pub(crate) mod addresses;
mod environment;
mod file;
mod layers;
#[cfg(test)]
mod page;
mod settings;
mod value;

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use thalweg_kafka::TopicDefaults;
use thalweg_types::Partitions;
use thalweg_types::limits::PARTITIONS_MAX;

use crate::{NodeIdSetting, TlsSettings};
use layers::Layers;
pub use settings::{Config, Setting};

/// Why a configuration cannot be used, and how to correct it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ConfigError(String);

impl Config {
    /// Reads the file if one is given, then the environment variables, then the flags: pairs of a key and the
    /// text that was given for it.
    pub fn load(file: Option<&Path>, flags: &[(&str, String)]) -> Result<Config, ConfigError> {
        let mut config = Layers::read(file, flags)?.config()?;
        config.take_urls()?;
        config.check()?;
        Ok(config)
    }

    /// The window over which write rates are averaged: long enough to smooth out bursts, and well below
    /// the time for which a shard must be hot before it is split.
    pub(crate) fn rate_window(&self) -> Duration {
        (self.on_demand_split_after / 3).min(Duration::from_secs(60))
    }

    /// How often write rates are measured.
    pub(crate) fn rate_interval(&self) -> Duration {
        self.rate_window() / 12
    }

    /// How Kafka clients create topics.
    pub(crate) fn topic_defaults(&self) -> TopicDefaults {
        let default_partitions = Partitions(self.kafka_default_partitions as u32);
        TopicDefaults { auto_create: self.kafka_auto_create_topics, default_partitions }
    }

    /// Makes `host:port` of addresses that are given as URLs.
    fn take_urls(&mut self) -> Result<(), ConfigError> {
        let between_nodes = match self.tls.as_ref().is_some_and(|tls| tls.authority.is_some()) {
            true => Ok(()),
            false => Err("TLS between nodes, which needs `tls.authority`"),
        };
        let for_clients = self.tls.as_ref().map(|_| ()).ok_or("TLS, which needs `tls.certificate`");
        let advertised = self.advertise_public.iter_mut().chain(&mut self.advertise_peer);
        for address in self.seeds.iter_mut().chain(advertised).chain([&mut self.peer_address]) {
            take_url(address, between_nodes)?;
        }
        for address in self.kafka_inner_address.iter_mut().chain([&mut self.public_address]) {
            take_url(address, for_clients)?;
        }
        take_url(&mut self.admin_address, Err("TLS, which the admin port does not support"))
    }

    fn check(&self) -> Result<(), ConfigError> {
        let refuse = |message: &str| Err(ConfigError(message.to_owned()));
        if self.node_id == NodeIdSetting::Missing {
            return refuse(
                "`node_id` is missing: set --node-id to `auto`, or to a positive number that no other data directory \
                 has ever used",
            );
        }
        if self.data_dir.as_os_str().is_empty() {
            return refuse(
                "`data_dir` is missing: specify the directory in which this node stores its data (--data-dir)",
            );
        }
        addresses::check(self).map_err(ConfigError)?;
        self.check_advertised()?;
        self.tls.as_ref().map_or(Ok(()), TlsSettings::check).map_err(ConfigError)?;
        if let Some(refusal) = self.below_minimum() {
            return refuse(&refusal);
        }
        if self.memory_bytes.is_some_and(|bytes| bytes < thalweg_memory::MEMORY_BYTES_MIN) {
            return refuse(
                "`memory_bytes` must be at least 256MiB: with less memory, a node cannot process the largest requests",
            );
        }
        if self.on_demand_merge_after < self.on_demand_split_after {
            return refuse("`on_demand_merge_after` must be at least as long as `on_demand_split_after`");
        }
        if !(1..=PARTITIONS_MAX as usize).contains(&self.kafka_default_partitions) {
            return refuse(&format!("`kafka_default_partitions` must be between 1 and {PARTITIONS_MAX}"));
        }
        if self.video_endpoint.as_deref().is_some_and(|url| !is_origin(url)) {
            return refuse("`video_endpoint` must be a URL without a path, such as https://video.example");
        }
        if self.account.len() != 12 || !self.account.bytes().all(|byte| byte.is_ascii_digit()) {
            return refuse("`account` must have 12 digits, such as 000000000000");
        }
        Ok(())
    }

    /// Refuses to advertise `0.0.0.0` or `[::]`: another machine would connect to itself at such an address.
    fn check_advertised(&self) -> Result<(), ConfigError> {
        let told = [
            ("public_address", &self.public_address, "advertise_public", &self.advertise_public, "clients"),
            ("peer_address", &self.peer_address, "advertise_peer", &self.advertise_peer, "the other nodes"),
        ];
        for (key, listened, advertise, advertised, who) in told {
            let (key, address) = advertised.as_ref().map_or((key, listened), |advertised| (advertise, advertised));
            if is_unspecified(address) {
                return Err(ConfigError(format!(
                    "`{key}` {address} is a wildcard address: set `{advertise}` to the host:port at which {who} can \
                     reach this node"
                )));
            }
        }
        Ok(())
    }
}

/// Makes `host:port` of a URL. `https` is refused with the reason if there is no TLS.
fn take_url(address: &mut String, tls: Result<(), &str>) -> Result<(), ConfigError> {
    let Some((scheme, rest)) = address.split_once("://") else { return Ok(()) };
    if let (true, Err(why)) = (scheme.trim().eq_ignore_ascii_case("https"), tls) {
        return Err(ConfigError(format!("`{address}` specifies {why}")));
    }
    *address = rest.trim().trim_end_matches('/').to_owned();
    Ok(())
}

/// Whether a URL has only a scheme of HTTP, a host, and perhaps a port.
fn is_origin(url: &str) -> bool {
    let host = url.strip_prefix("https://").or(url.strip_prefix("http://")).unwrap_or_default();
    !host.contains('@') && host.trim_end_matches('/').parse::<http::uri::Authority>().is_ok()
}

/// Whether the host of `host:port` is `0.0.0.0` or `[::]`.
fn is_unspecified(address: &str) -> bool {
    address.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_unspecified())
}

#[cfg(test)]
#[path = "config/config_test.rs"]
mod config_test;
