//! What the records of a measurement contain. It decides how well they compress.

use clap::ValueEnum;
use rand::rngs::StdRng;
use rand::{Rng, RngCore};

/// Random and constant bytes alternate in runs of this length.
const RUN_BYTES: usize = 32;

/// The content of records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum DataKind {
    /// Alternating runs of random and constant bytes
    HalfRandom,
    /// Orders as JSON
    Json,
    /// Web server log lines
    Log,
    /// Random, incompressible bytes
    Random,
}

impl DataKind {
    /// The name on the command line.
    pub(super) fn name(self) -> String {
        self.to_possible_value().expect("none is hidden").get_name().to_owned()
    }

    /// This many bytes from which records are cut.
    pub(super) fn generate(self, bytes: usize, random: &mut StdRng) -> Vec<u8> {
        let line: fn(&mut StdRng) -> String = match self {
            DataKind::HalfRandom => return half_random(bytes, random),
            DataKind::Random => {
                let mut data = vec![0; bytes];
                random.fill_bytes(&mut data);
                return data;
            }
            DataKind::Json => order,
            DataKind::Log => log_line,
        };
        let mut data = Vec::with_capacity(bytes + 1024);
        while data.len() < bytes {
            data.extend_from_slice(line(random).as_bytes());
        }
        data.truncate(bytes);
        data
    }
}

fn half_random(bytes: usize, random: &mut StdRng) -> Vec<u8> {
    let mut data = vec![b'.'; bytes];
    for run in data.chunks_mut(2 * RUN_BYTES) {
        let half = run.len() / 2;
        random.fill_bytes(&mut run[..half]);
    }
    data
}

fn one_of<'a>(random: &mut StdRng, choices: &[&'a str]) -> &'a str {
    choices[random.random_range(0..choices.len())]
}

fn order(random: &mut StdRng) -> String {
    let (id, customer) = (random.random::<u64>(), random.random_range(0..100_000));
    let country = one_of(random, &["DE", "FR", "IT", "NL", "SE"]);
    let status = one_of(random, &["new", "paid", "shipped", "returned"]);
    let (minute, milli) = (random.random_range(0..60), random.random_range(0..60_000));
    let (article, count, cents) =
        (random.random_range(0..50_000), random.random_range(1..9), random.random_range(99..99_999));
    format!(
        "{{\"order_id\":\"{id:016x}\",\"customer\":{{\"id\":{customer},\"country\":\"{country}\"}},\
         \"created_at\":\"2026-01-07T10:{minute:02}:{:02}.{:03}Z\",\"status\":\"{status}\",\
         \"items\":[{{\"article\":\"A-{article:05}\",\"quantity\":{count},\"price_cents\":{cents}}}],\
         \"total_cents\":{},\"currency\":\"EUR\"}}\n",
        milli / 1000,
        milli % 1000,
        cents * count,
    )
}

fn log_line(random: &mut StdRng) -> String {
    let [a, b]: [u8; 2] = random.random();
    let second = random.random_range(0..86_400);
    let method = one_of(random, &["GET", "GET", "GET", "POST", "PUT"]);
    let path = one_of(random, &["/", "/products", "/cart", "/api/v1/orders", "/static/app.js", "/health"]);
    let (item, bytes) = (random.random_range(0..90_000), random.random_range(120..64_000));
    let status = one_of(random, &["200", "200", "200", "304", "404", "500"]);
    let (hour, minute) = (second / 3600, second / 60 % 60);
    format!(
        "192.0.2.{a} - - [07/Jan/2026:{hour:02}:{minute:02}:{:02} +0000] \"{method} {path}?id={item} HTTP/1.1\" \
         {status} {bytes} \"-\" \"Mozilla/5.0 (X11; Linux x86_64; rv:{b}.0) Gecko/20100101 Firefox/{b}.0\"\n",
        second % 60,
    )
}
