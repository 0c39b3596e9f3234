//! Draws shards over the hash space: as wide as their ranges, and coloured by their traffic.
//!
//! Holds: a drawing has a bounded number of shapes, and repeats what a table says, so screen readers skip it.

use std::collections::BTreeMap;

use maud::{Html, html};
use thalweg_client::traffic::{ShardTraffic, StreamTraffic};
use thalweg_client::{HashKey, HashRange, Image, ShardDescription, ShardId};

use super::{parts, units};

/// With more shards than this, each such part of the hash space shows its busiest one.
const CELLS_MAX: usize = 200;
/// Most shards in the family tree.
const FAMILY_MAX: usize = 400;
const STRIP_HEIGHT: usize = 64;
const GENERATION_HEIGHT: usize = 30;
/// Percent of the width: of the narrowest shape, and for each digit of a label.
const WIDTH_MIN: f64 = 0.3;
const DIGIT_WIDTH: f64 = 1.6;
const SHADES: f64 = 4.0;

/// Where in the hash space a key is, in percent.
fn position(key: HashKey) -> f64 {
    key.0 as f64 / u128::MAX as f64 * 100.0
}

/// `25–50 %`, with as many decimals as tell its ends apart.
pub(crate) fn range_text(range: HashRange) -> String {
    let (start, end) = (position(range.start()), position(range.end()));
    let decimals = (1.0 - (end - start).log10().floor()).clamp(1.0, 12.0) as usize;
    let text = |at: f64| format!("{at:.decimals$}").trim_end_matches('0').trim_end_matches('.').to_owned();
    format!("{}–{}\u{a0}%", text(start), text(end))
}

/// One shard in a drawing.
struct Shape {
    shard: ShardId,
    /// Left edge and width, in percent.
    across: (f64, f64),
    /// Top edge and height, in pixels.
    down: (usize, usize),
    class: String,
    /// Shown on hovering, and inside if there is room.
    remark: String,
}

fn across(range: HashRange) -> (f64, f64) {
    let (start, end) = (position(range.start()), position(range.end()));
    (start.min(100.0 - WIDTH_MIN), (end - start).max(WIDTH_MIN))
}

fn drawing(image: &Image, height: usize, shapes: &[Shape]) -> Html {
    let percent = |value: f64| format!("{value:.2}%");
    html! {
        svg.strip.dense[shapes.len() > 64] height=(height) aria-hidden="true" {
            @for Shape { shard, across: (x, width), down: (y, height), class, remark } in shapes {
                a.(class) href=(parts::shard_link(&image.stream().name, *shard)) tabindex="-1" {
                    title { "Shard " (shard.0) ": " (remark) }
                    rect x=(percent(*x)) y=(y) width=(percent(*width)) height=(height) {}
                    @let has_remark = *height == STRIP_HEIGHT && *width > DIGIT_WIDTH * 6.0;
                    @if *width > DIGIT_WIDTH * (shard.0.to_string().len() as f64 + 0.5) {
                        text x=(percent(x + width / 2.0)) y=(y + height / 2 + 5 - if has_remark { 9 } else { 0 }) { (shard.0) }
                    }
                    @if has_remark { text.remark x=(percent(x + width / 2.0)) y=(y + height / 2 + 15) { (remark) } }
                }
            }
        }
    }
}

/// The open shards.
pub(crate) fn strip(traffic: &StreamTraffic) -> Html {
    let StreamTraffic { image, shards, unknown_shards, .. } = traffic;
    let most = shards.first().map(|busiest| busiest.traffic).unwrap_or_default();
    let shape = |shard: &ShardTraffic| Shape {
        shard: shard.shard,
        across: across(shard.range),
        down: (0, STRIP_HEIGHT),
        class: shard
            .heat
            .map_or_else(|| format!("shade{}", (shard.traffic.part_of(most) * SHADES).ceil()), |_| "hot".to_owned()),
        remark: format!("{}/s", units::records_rate(shard.traffic)),
    };
    let unknown = unknown_shards.iter().filter_map(|id| image.shard(*id)).map(|shard| Shape {
        shard: shard.id,
        across: across(shard.range),
        down: (0, STRIP_HEIGHT),
        class: "unknown".to_owned(),
        remark: "unknown".to_owned(),
    });
    // The busiest come last, and so lie on top.
    let mut shapes: Vec<_> = unknown.chain(shards.iter().rev().map(shape)).collect();
    let is_summary = shapes.len() > CELLS_MAX;
    if is_summary {
        let width = 100.0 / CELLS_MAX as f64;
        let mut cells = BTreeMap::new();
        for shape in &shapes {
            let (first, last) =
                ((shape.across.0 / width) as usize, ((shape.across.0 + shape.across.1 - WIDTH_MIN) / width) as usize);
            cells.extend((first..=last.max(first).min(CELLS_MAX - 1)).map(|cell| (cell, shape)));
        }
        let cell = |(cell, shape): (usize, &Shape)| {
            let (class, remark) = (shape.class.clone(), shape.remark.clone());
            Shape { across: (cell as f64 * width, width), class, remark, ..*shape }
        };
        shapes = cells.into_iter().map(cell).collect();
    }
    html! {
        (drawing(image, STRIP_HEIGHT, &shapes))
        p.caption {
            "Width shows each shard’s share of the hash keys. Colour shows its traffic in records per second: a stronger blue is busier, and orange is hot."
            @if is_summary { " Each stripe shows the busiest of its shards." }
        }
    }
}

/// All shards that have records, each below its parents.
pub(crate) fn family(image: &Image) -> Html {
    let all: Vec<_> = image.shards().collect();
    if all.len() > FAMILY_MAX || all.iter().all(|shard| shard.is_open()) {
        return html! {};
    }
    // Children have higher numbers than their parents.
    let mut generations = BTreeMap::new();
    for shard in &all {
        let generation = shard.parents().filter_map(|parent| generations.get(&parent).map(|above| above + 1)).max();
        generations.insert(shard.id, generation.unwrap_or(0_usize));
    }
    let rows = generations.values().max().map_or(0, |last| last + 1);
    // A shard reaches down to its first child.
    let end = |shard: &ShardDescription| {
        let children = all.iter().filter(|child| child.parents().any(|parent| parent == shard.id));
        children.map(|child| generations[&child.id]).min().unwrap_or(rows)
    };
    let shape = |shard: &&ShardDescription| {
        let (top, state) = (generations[&shard.id], if shard.is_open() { "open" } else { "closed" });
        let down = (top * GENERATION_HEIGHT, (end(shard) - top) * GENERATION_HEIGHT);
        Shape { shard: shard.id, across: across(shard.range), down, class: state.to_owned(), remark: state.to_owned() }
    };
    html! {
        section {
            h2 { "Shard lineage" }
            (drawing(image, rows * GENERATION_HEIGHT, &all.iter().map(shape).collect::<Vec<_>>()))
            p.caption { "Each shard is drawn below the shards that it was split or merged from. Grey shards are closed, and stay until their records expire." }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ends_of_a_range_differ_in_its_text() {
        let texts = |count| HashRange::tile(count).into_iter().map(range_text).collect::<Vec<_>>();
        assert_eq!(texts(4)[..2], ["0–25\u{a0}%", "25–50\u{a0}%"]);
        assert_eq!(texts(1), ["0–100\u{a0}%"]);
        assert_eq!(texts(10_000)[9_998], "99.98–99.99\u{a0}%");
    }
}
