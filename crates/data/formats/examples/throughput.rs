//! How long a gigabyte of JSON takes in each format and compression:
//! `cargo run --release -p thalweg-formats --example throughput`.
//!
//! The figure is processor time as Linux counts it for the process, so that other programs hardly change it.

use thalweg_formats::{Compression, Format, ObjectRecord, ObjectWriter};
use thalweg_types::{ShardId, UnixMillis};

const OBJECTS: usize = 16;
const OBJECT_BYTES: usize = 64_000_000;

fn main() {
    let records = orders();
    println!("format      compression    CPU-s/GB  size");
    for format in [Format::Lines, Format::JsonLines] {
        for compression in Compression::ALL {
            let (before, mut raw_bytes, mut bytes) = (cpu_seconds(), 0, 0);
            for _ in 0..OBJECTS {
                let mut object = ObjectWriter::new(format, compression);
                records.iter().for_each(|data| object.add(&record(data)));
                raw_bytes += object.raw_bytes();
                bytes += object.finish().iter().map(|piece| piece.len()).sum::<usize>();
            }
            let seconds = (cpu_seconds() - before) / (raw_bytes as f64 / 1e9);
            let (format, compression) = (format.name(), compression.name());
            println!(
                "{format:<11} {compression:<14} {seconds:>8.2} {:>5.1} %",
                100.0 * bytes as f64 / raw_bytes as f64
            );
        }
    }
}

fn record(data: &[u8]) -> ObjectRecord<'_> {
    ObjectRecord {
        sequence_number: "49590338271490256608559692538361571095921575989136588898",
        sub_sequence_number: None,
        shard: ShardId(3),
        arrived: UnixMillis(1_790_000_000_000),
        partition_key: "customer-4711",
        data,
    }
}

/// Orders as a shop would send them, with ids and amounts that do not repeat.
fn orders() -> Vec<Vec<u8>> {
    let (mut state, mut left, mut orders) = (1u64, OBJECT_BYTES, Vec::new());
    let mut random = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        state >> 20
    };
    while left > 0 {
        let (id, time, customer, cents) =
            (random(), 1_790_000_000 + orders.len() / 50, random() % 50_000, random() % 90_000);
        let (status, country) =
            (["paid", "open", "cancelled"][(random() % 3) as usize], ["DE", "FR", "US"][(random() % 3) as usize]);
        let items: Vec<String> = (0..1 + random() % 3)
            .map(|_| {
                format!(
                    "{{\"sku\":\"SKU-{:05}\",\"quantity\":{},\"price\":{}}}",
                    random() % 20_000,
                    1 + random() % 4,
                    random() % 9_999
                )
            })
            .collect();
        let order = format!(
            "{{\"order_id\":\"{id:016x}\",\"created_at\":{time},\"customer_id\":{customer},\"status\":\"{status}\",\
             \"country\":\"{country}\",\"total\":{}.{:02},\"currency\":\"EUR\",\"items\":[{}]}}",
            cents / 100,
            cents % 100,
            items.join(",")
        );
        left = left.saturating_sub(order.len());
        orders.push(order.into_bytes());
    }
    orders
}

fn cpu_seconds() -> f64 {
    let on_cpu = std::fs::read_to_string("/proc/self/schedstat").expect("Linux counts processor time");
    on_cpu.split(' ').next().and_then(|nanoseconds| nanoseconds.parse::<f64>().ok()).expect("a number") / 1e9
}
