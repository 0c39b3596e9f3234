//! Every size that a node's configuration accepts lets it take the largest records.

use std::time::Duration;

use thalweg_client::{Client, CreateStream, Options, Record, StreamName};
use thalweg_server::{Config, Listeners, Node};
use tokio::time::timeout;

const MIB: u64 = 1024 * 1024;
const RECORD_BYTES: usize = 10_000_000;

/// The sizes with the rest of a node's configuration.
fn config(dir: &std::path::Path, sizes: Config) -> Config {
    Config {
        node_id: 1.into(),
        data_dir: dir.to_owned(),
        public_address: "127.0.0.1:0".to_owned(),
        peer_address: "127.0.0.1:0".to_owned(),
        admin_address: "127.0.0.1:0".to_owned(),
        ..sizes
    }
}

async fn start(dir: &std::path::Path, sizes: Config) -> Result<(Node, Client), String> {
    let config = config(dir, sizes);
    let listeners = Listeners::bind(&config).await.map_err(|error| error.to_string())?;
    let endpoint = listeners.public().to_string();
    let node = Node::start(config, listeners).await.map_err(|error| error.to_string())?;
    node.wait_ready().await?;
    let options = Options { request_timeout: Duration::from_secs(60), ..Options::new([endpoint]) };
    Ok((node, Client::connect(options).unwrap()))
}

/// The least and the most of each size, and of all together.
fn corners() -> Vec<Config> {
    let usual = || Config { segment_bytes: 48 * MIB, reserve_bytes: 0, ..Config::default() };
    vec![
        Config { hot_tail_bytes: 4 * MIB, ..usual() },
        Config { hot_tail_bytes: 0, cache_bytes: 0, ..usual() },
        Config { hot_tail_bytes: u64::MAX, cache_bytes: u64::MAX, ..usual() },
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn the_largest_records_are_taken_whatever_sizes_a_node_was_given() {
    for sizes in corners() {
        let dir = tempfile::tempdir().unwrap();
        let (node, client) = start(dir.path(), sizes.clone()).await.unwrap();
        let stream: StreamName = "large".parse().unwrap();
        let create = CreateStream { record_bytes_max: Some(RECORD_BYTES as u32 + 16), ..CreateStream::default() };
        client.streams().create(&stream, create).await.unwrap();
        for serial in 0..5 {
            let record = Record::new("k", vec![serial; RECORD_BYTES]);
            let written = timeout(Duration::from_secs(60), client.append(&stream, vec![record])).await;
            assert!(matches!(written, Ok(Ok(_))), "record {serial} is not taken with {sizes:?}: {written:?}");
        }
        node.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reserve_that_no_disk_has_is_refused_by_name() {
    let dir = tempfile::tempdir().unwrap();
    let refused = start(dir.path(), Config { reserve_bytes: u64::MAX, ..Config::default() }).await.err().unwrap();
    assert!(refused.contains("`reserve_bytes`") && refused.contains("is too small"), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_has_data_starts_also_on_a_disk_smaller_than_its_reserve() {
    let dir = tempfile::tempdir().unwrap();
    start(dir.path(), Config::default()).await.unwrap().0.shutdown().await;
    let larger = config(dir.path(), Config { reserve_bytes: 1 << 60, ..Config::default() });
    let listeners = Listeners::bind(&larger).await.unwrap();
    Node::start(larger, listeners).await.unwrap().shutdown().await;
}
