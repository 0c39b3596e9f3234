//! The section of the cluster's page with the quotas that the viewer may see, and their usage.

use maud::{Html, html};
use thalweg_client::StreamName;
use thalweg_client::quotas::QuotaUsage;
use thalweg_input::size;

use crate::answer::PageError;
use crate::view::parts::{self, Tone};
use crate::view::{text, units};
use crate::visit::Visit;

const HEADINGS: [&str; 8] = ["Quota", "Applies to", "State", "#Writes", "#Reads", "#Size", "#Streams", "#Shards"];

/// Empty if the viewer sees no quota.
pub(super) async fn section(visit: &Visit) -> Html {
    let content = match visit.client.quotas().list().await {
        Ok(all) if all.is_empty() => return html! {},
        Ok(all) => html! {
            @for problem in all.iter().flat_map(QuotaUsage::problems) { (Tone::Warn.note(html! { (text::message(&problem)) "." })) }
            (parts::table("Quotas", &HEADINGS, html! { @for usage in &all { (row(usage)) } }))
            p.caption { "Rates are averages over the last ten seconds, for the whole cluster." }
        },
        Err(error) => parts::missing(&PageError::from(error)),
    };
    html! { section { div.heading { h2 { "Quotas" } } (content) } }
}

/// The write rates of the quotas that cover a stream or the viewer's access key.
pub(super) async fn write_limits(visit: &Visit, stream: &StreamName) -> Vec<String> {
    let Ok(all) = visit.client.quotas().list().await else { return vec!["quotas are unknown".to_owned()] };
    let limit = |QuotaUsage { quota, applies_to_caller, .. }: &QuotaUsage| {
        let rate = per_second(quota.limits.write_bytes_per_second?);
        let applies = quota.covers(stream) || *applies_to_caller && quota.access_key().is_some();
        applies.then(|| format!("{rate} in total for {} (quota {})", quota.subject, quota.name).replace('`', ""))
    };
    all.iter().filter_map(limit).collect()
}

fn row(usage: &QuotaUsage) -> Html {
    let limits = usage.quota.limits;
    let tone = match usage.problems().is_empty() && usage.warning.is_none() {
        true => Tone::Good,
        false if usage.is_full() => Tone::Bad,
        false => Tone::Warn,
    };
    html! {
        tr {
            th scope="row" { (text::line(&usage.quota.name)) }
            td { (text::line(&usage.quota.subject.to_string())) }
            td title=[usage.warning.as_deref()] { (tone.label(usage.state())) }
            (amount(usage.write.bytes_per_second, limits.write_bytes_per_second, per_second))
            (amount(usage.read.bytes_per_second, limits.read_bytes_per_second, per_second))
            @if usage.quota.prefix().is_some() {
                (amount(usage.stored_bytes, limits.stored_bytes, size::format))
                (amount(usage.streams.into(), limits.streams.map(u64::from), units::number))
                (amount(usage.shards.into(), limits.shards.map(u64::from), units::number))
            } @else {
                td colspan="3" {}
            }
        }
    }
}

fn amount(used: u64, limit: Option<u64>, format: fn(u64) -> String) -> Html {
    html! { td.n { (format(used)) @if let Some(limit) = limit { span.faint { " of " (format(limit)) } } } }
}

fn per_second(bytes: u64) -> String {
    format!("{}/s", size::format(bytes))
}
