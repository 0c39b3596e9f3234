//! The two text formats of Prometheus: OpenMetrics for clients that ask for it, the classic format for all others.
//!
//! The formats differ in the name under which a counter is described. In the classic one it is the name of the
//! series; a reader of that format finds neither type nor help under the other name.

use axum::http::{HeaderMap, header};
use prometheus_client::registry::Registry;

const OPEN_METRICS: &str = "application/openmetrics-text";
const CLASSIC: &str = "text/plain";

/// The answer to a request with these headers: its content type and its text.
pub(crate) fn answer(registry: &Registry, headers: &HeaderMap) -> Result<(&'static str, String), std::fmt::Error> {
    let mut text = String::new();
    prometheus_client::encoding::text::encode(&mut text, registry)?;
    Ok(match prefers_open_metrics(headers) {
        true => ("application/openmetrics-text; version=1.0.0; charset=utf-8", text),
        false => ("text/plain; version=0.0.4; charset=utf-8", classic(&text)),
    })
}

fn prefers_open_metrics(headers: &HeaderMap) -> bool {
    let accepted: Vec<&str> = headers.get_all(header::ACCEPT).iter().filter_map(|value| value.to_str().ok()).collect();
    let open_metrics = weight(&accepted, OPEN_METRICS);
    open_metrics > 0.0 && open_metrics >= weight(&accepted, CLASSIC)
}

/// The greatest weight that the `Accept` headers give to a media type by its name; 0 if they do not name it.
fn weight(accepted: &[&str], media_type: &str) -> f32 {
    let ranges = accepted.iter().flat_map(|value| value.split(','));
    let weights = ranges.filter_map(|range| {
        let mut parts = range.split(';').map(str::trim);
        let is_named = parts.next().is_some_and(|name| name.eq_ignore_ascii_case(media_type));
        let weight = || parts.find_map(|part| part.strip_prefix("q=")).map_or(1.0, |q| q.parse().unwrap_or(0.0));
        is_named.then(weight)
    });
    weights.fold(0.0, f32::max)
}

/// Rewrites the descriptions of counters, and leaves out the lines that the classic format does not have.
fn classic(open_metrics: &str) -> String {
    let mut text = String::with_capacity(open_metrics.len());
    let mut help = None;
    for line in open_metrics.lines() {
        let described = line.strip_prefix("# ").and_then(|line| line.split_once(' '));
        match described {
            // The type follows, which decides the name.
            Some(("HELP", description)) => help = Some(description),
            Some(("TYPE", description)) => {
                let (name, kind) = description.split_once(' ').unwrap_or((description, "untyped"));
                let ending = if kind == "counter" { "_total" } else { "" };
                if let Some((_, help)) = help.take().and_then(|help| help.split_once(' ')) {
                    text += &format!("# HELP {name}{ending} {help}\n");
                }
                text += &format!("# TYPE {name}{ending} {kind}\n");
            }
            _ if line.starts_with('#') => {}
            _ => {
                text += line;
                text.push('\n');
            }
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use prometheus_client::metrics::counter::Counter;
    use prometheus_client::metrics::gauge::Gauge;
    use prometheus_client::registry::Unit;

    use super::*;

    fn answered(accept: &[&str]) -> (&'static str, String) {
        let mut registry = Registry::with_prefix("thalweg");
        registry.register("appends", "Batches", Counter::<u64>::default());
        registry.register_with_unit("wal", "Size of the log", Unit::Bytes, Gauge::<i64>::default());
        let headers = accept.iter().map(|value| (header::ACCEPT, value.parse().unwrap())).collect();
        answer(&registry, &headers).unwrap()
    }

    #[test]
    fn a_reader_of_the_classic_format_finds_type_and_help_of_each_series() {
        let expected = "# HELP thalweg_appends_total Batches.\n# TYPE thalweg_appends_total counter\n\
                        thalweg_appends_total 0\n# HELP thalweg_wal_bytes Size of the log.\n\
                        # TYPE thalweg_wal_bytes gauge\nthalweg_wal_bytes 0\n";
        for accept in [&[][..], &["*/*"], &["text/plain;version=0.0.4;q=1,*/*;q=0.1"], &["application/json"]] {
            assert_eq!(answered(accept).1, expected, "{accept:?}");
        }
    }

    #[test]
    fn a_scraper_that_prefers_open_metrics_gets_it() {
        let prometheus = "application/openmetrics-text;version=1.0.0;q=0.5,text/plain;version=0.0.4;q=0.3,*/*;q=0.1";
        for accept in [&[prometheus][..], &["text/plain;q=0.2", OPEN_METRICS], &["Application/OpenMetrics-Text"]] {
            let (kind, text) = answered(accept);
            assert!(kind.starts_with(OPEN_METRICS) && text.ends_with("# EOF\n"), "{accept:?}");
        }
        assert!(answered(&["application/openmetrics-text;q=0.1, text/plain"]).0.starts_with(CLASSIC));
        assert!(answered(&["application/openmetrics-text;q=0"]).0.starts_with(CLASSIC));
    }
}
