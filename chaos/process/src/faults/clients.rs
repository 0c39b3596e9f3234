//! Clients that misbehave: invalid data on every port, and overload.

use std::time::Duration;

use rand::Rng;
use rand::rngs::StdRng;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};

use super::FaultKind;
use super::arena::{Arena, FaultOutcome};
use crate::load;
use crate::load::ballast::{self, Ballast, Shards};
use crate::node::{admin_address, peer_address, public_address};

/// Maximum number of connections that send a little and then stay silent.
const SILENT_MAX: usize = 64;
/// Maximum duration of one exchange.
const EXCHANGE: Duration = Duration::from_millis(300);
/// Maximum size of random data.
const NONSENSE_BYTES_MAX: usize = 256 * 1024;
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// Runs a client fault.
pub(super) async fn happen(
    kind: FaultKind,
    arena: &Arena,
    lasts: Duration,
    random: &mut StdRng,
) -> anyhow::Result<FaultOutcome> {
    match kind {
        FaultKind::Overload => overload(arena, lasts, random).await,
        FaultKind::Flood => flood(arena, lasts, Ballast::FLOOD).await,
        FaultKind::HotShard => flood(arena, lasts, Ballast { shards: Shards::One, ..Ballast::FLOOD }).await,
        _ => malformed(arena, lasts, random).await,
    }
}

async fn malformed(arena: &Arena, lasts: Duration, random: &mut StdRng) -> anyhow::Result<FaultOutcome> {
    let nodes = arena.cluster.active();
    let until = Instant::now() + lasts;
    let (mut silent, mut exchanges) = (Vec::new(), 0u32);
    while Instant::now() < until {
        let id = nodes[random.random_range(0..nodes.len())];
        let addresses = [public_address(id), public_address(id), peer_address(id), admin_address(id)];
        let address = &addresses[random.random_range(0..addresses.len())];
        let said = nonsense(random);
        let Ok(Ok(mut connection)) = timeout(EXCHANGE, TcpStream::connect(address)).await else { continue };
        let exchange = async {
            connection.write_all(&said).await?;
            let mut answer = [0; 4_096];
            connection.read(&mut answer).await
        };
        // The node may refuse, close or ignore the connection. It only has to keep running.
        let _ = timeout(EXCHANGE, exchange).await;
        exchanges += 1;
        if silent.len() < SILENT_MAX {
            silent.push(connection);
        }
    }
    Ok(match exchanges {
        0 => FaultOutcome::NotNow("no node was reached"),
        _ => FaultOutcome::Happened(format!("{exchanges} connections")),
    })
}

fn nonsense(random: &mut StdRng) -> Vec<u8> {
    let mut noise = vec![0; random.random_range(1..=NONSENSE_BYTES_MAX)];
    random.fill(&mut noise[..]);
    let post = |target: &str, body: &[u8]| {
        let head = format!(
            "POST / HTTP/1.1\r\nhost: x\r\nx-amz-target: Kinesis_20131202.{target}\r\n\
             content-type: application/x-amz-json-1.1\r\ncontent-length: {}\r\n\r\n",
            body.len()
        );
        [head.as_bytes(), body].concat()
    };
    match random.random_range(0..8) {
        0 => noise,
        1 => [PREFACE, &noise].concat(),
        2 => PREFACE[..random.random_range(1..PREFACE.len())].to_vec(),
        3 => post("PutRecord", &noise),
        4 => post("PutRecords", b"{\"Records\":[{\"Data\":1}],\"StreamName\":[]}"),
        5 => b"POST / HTTP/1.1\r\nhost: x\r\ncontent-length: 99999999999\r\n\r\n".to_vec(),
        6 => [b"GET /".as_slice(), &vec![b'a'; noise.len()], b" HTTP/1.1\r\n\r\n"].concat(),
        _ => [&[0x16, 3, 1][..], &noise].concat(),
    }
}

async fn overload(arena: &Arena, lasts: Duration, random: &mut StdRng) -> anyhow::Result<FaultOutcome> {
    let client = arena.cluster.client(Duration::from_secs(10));
    let before = arena.recorder.totals().acked;
    load::burst(client, &arena.stream, &arena.recorder, random.random(), lasts).await?;
    let acked = arena.recorder.totals().acked - before;
    Ok(FaultOutcome::Happened(format!("{acked} records acknowledged meanwhile")))
}

async fn flood(arena: &Arena, lasts: Duration, ballast: Ballast) -> anyhow::Result<FaultOutcome> {
    if arena.client.streams().describe(&ballast::stream()).await.is_err() {
        ballast::create(&arena.cluster).await?;
    }
    timeout(lasts, ballast.write(&arena.cluster, None)).await.unwrap_or(Ok(()))?;
    Ok(FaultOutcome::Happened("all nodes".to_owned()))
}
