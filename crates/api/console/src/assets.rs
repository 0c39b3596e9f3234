//! The files that are part of the binary. The address of each has the checksum of its content, so browsers keep it.

use std::sync::LazyLock;

use http::StatusCode;
use http::header::CACHE_CONTROL;
use thalweg_types::crc32c;

use crate::answer::Answer;
use crate::query::{Link, Query};

pub(crate) struct Asset {
    name: &'static str,
    content_type: &'static str,
    content: &'static [u8],
    version: LazyLock<u32>,
}

macro_rules! asset {
    ($name:literal, $content_type:literal) => {{
        const CONTENT: &[u8] = include_bytes!(concat!("../assets/", $name));
        Asset { name: $name, content_type: $content_type, content: CONTENT, version: LazyLock::new(|| crc32c(CONTENT)) }
    }};
}

pub(crate) static STYLE: Asset = asset!("console.css", "text/css; charset=utf-8");
pub(crate) static SCRIPT: Asset = asset!("console.js", "text/javascript; charset=utf-8");
pub(crate) static ICON: Asset = asset!("icon.svg", "image/svg+xml");
pub(crate) static PLAYER: Asset = asset!("player.js", "text/javascript; charset=utf-8");
/// The player imports it without a checksum, so browsers do not keep it.
static PLAYBACK: Asset = asset!("playback.js", "text/javascript; charset=utf-8");
static ALL: [&Asset; 5] = [&STYLE, &SCRIPT, &ICON, &PLAYER, &PLAYBACK];

impl Asset {
    pub(crate) fn link(&self) -> Link {
        Link::to(self.name).with("v", *self.version)
    }
}

/// The file of this name. During an upgrade, a page of one version may ask a node of another one, whose file must not stay.
pub(crate) fn find(name: &str, query: &Query) -> Option<Answer> {
    let asset = ALL.iter().find(|asset| asset.name == name)?;
    let answer = Answer::new(StatusCode::OK, asset.content_type, asset.content);
    let is_wanted = query.get("v") == Some(&asset.version.to_string());
    Some(if is_wanted { answer.with(CACHE_CONTROL, "max-age=31536000, immutable") } else { answer })
}
