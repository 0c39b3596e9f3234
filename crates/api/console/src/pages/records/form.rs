//! The form that chooses records.

use maud::{Html, html};
use thalweg_client::Image;

use crate::query::Query;

pub(super) fn render(query: &Query, image: &Image) -> Html {
    let field = |name: &str, label: &str, value: Option<&str>, example: &str| {
        html! {
            label.shard[matches!(name, "shard" | "partition" | "offset")] { (label) input name=(name) value=[value] placeholder=(example) spellcheck="false" autocomplete="off"; }
        }
    };
    html! {
        form.search action="records" role="search" {
            input type="hidden" name="stream" value=(image.stream().name);
            input type="hidden" name="zone";
            (field("key", "Partition key", query.exact("key"), "exact match"))
            (field("text", "Text or condition", query.get("text"), "any text, or total > 80 AND item = 'lamp'"))
            (field("at", "Around", query.get("at"), "12:00, -1h, 2026-12-20 08:30, oldest"))
            @if image.stream().settings.partitions.is_some() {
                (field("partition", "Partition", query.get("partition"), "all"))
                (field("offset", "Offset", query.get("offset"), "newest"))
            }
            (field("shard", "Shard", query.get("shard"), "all"))
            button.primary { "Show" }
            label.check { input type="checkbox" name="packed" checked[query.has("packed")]; "Do not unpack aggregated records (Kinesis Producer Library)" }
        }
    }
}
