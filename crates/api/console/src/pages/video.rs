//! The video of a stream: live or from a time on, and the form for a clip. `player.js` plays it.

use maud::{Html, html};
use thalweg_client::{StreamDescription, StreamName, UnixMillis};
use thalweg_input::time;

use crate::answer::{Answer, PageError};
use crate::assets::PLAYER;
use crate::query::{Link, When};
use crate::video::{self, Span};
use crate::view::command::Command;
use crate::view::layout::Frame;
use crate::view::{parts, units};
use crate::visit::Visit;

const FROM_CAMERA: &str = "ffmpeg -i rtsp://camera -c:v copy -c:a aac -f matroska - | ";
const FROM_TEST_PICTURE: &str =
    "ffmpeg -re -f lavfi -i testsrc -t 600 -c:v libx264 -pix_fmt yuv420p -g 25 -f matroska - | ";
/// The clip that the page suggests.
const CLIP_LENGTH: &str = "1min";
const CLIP_LENGTH_MS: u64 = 60_000;

pub(super) async fn page(visit: &Visit) -> Result<Answer, PageError> {
    let name = visit.query.stream()?;
    let stream = visit.client.streams().describe(&name).await?;
    let frame = Frame::of_stream(&name, "video", "Video");
    let Some(span) = Span::of(&video::reader(visit, &stream)?).await? else {
        return Ok(frame.refreshed(2).around(visit, empty(visit, &name)));
    };
    let at = visit.query.when("at", visit.now).map(|when| match when? {
        When::Oldest => Some(span.oldest),
        When::At(time) => Some(time),
        When::Newest => None,
    });
    let content = html! {
        div.video {
            form.search action="video" role="search" {
                (hidden_fields(&name))
                label { "Time" input name="at" value=[visit.query.get("at")] placeholder="14:05, -1h, yesterday 3pm, oldest" spellcheck="false" autocomplete="off"; }
                button.primary { "Show" }
                a.button href=(Link::of_stream("video", &name).with("at", "oldest")) { "Oldest" }
                a.button href=(Link::of_stream("video", &name)) { "Live" }
            }
            @match at {
                Ok(at) => {
                    (player(&stream, span, at))
                    (clip(visit, &name, at.unwrap_or(span.newest.minus_ms(CLIP_LENGTH_MS)).max(span.oldest)))
                }
                Err(error) => { div #error { (parts::missing(&error)) } }
            }
        }
    };
    Ok(frame.around(visit, content))
}

fn hidden_fields(name: &StreamName) -> Html {
    html! { input type="hidden" name="stream" value=(name); input type="hidden" name="zone"; }
}

fn put(visit: &Visit, name: &StreamName, pipe: &'static str) -> Command {
    visit.command("video put").argument(name).between(pipe, "")
}

fn empty(visit: &Visit, name: &StreamName) -> Html {
    html! {
        section {
            h2 { "This stream has no video" }
            p { "Send video from a camera, and it appears here automatically:" }
            (put(visit, name, FROM_CAMERA))
            p { "Without a camera, send a test pattern:" }
            (put(visit, name, FROM_TEST_PICTURE))
        }
    }
}

/// Without `at`, it is live.
fn player(stream: &StreamDescription, span: Span, at: Option<UnixMillis>) -> Html {
    html! {
        p.note.plain.unscripted { "The player needs JavaScript. You can still download a clip." }
        div.scripted #player data-script=(PLAYER.link()) data-stream=(stream.name) data-id=(stream.id.0) data-start=[at.map(|at| at.0)] {
            div.screen {
                video muted playsinline aria-label="Video" {}
                div role="status" { p.note.bad #trouble {} p.note.warn #silence {} p.note.plain #notice {} }
            }
            div.heading {
                p { span.label.plain #state { "loading" } " " a #shown title="Link to this frame" {} " " small #filmed {} }
                p.buttons {
                    button #back { "−10 s" }
                    button #pause { "Pause" }
                    button #forward { "+10 s" }
                    button #sound aria-pressed="false" { "Audio" }
                    button #full { "Full screen" }
                }
            }
            input #bar type="range" min=(span.oldest.0) max=(span.newest.0) value=(at.unwrap_or(span.newest).0) aria-label="Position between the oldest and the newest video";
            div.heading.caption { span #oldest { (units::instant(span.oldest)) } span #newest { (units::instant(span.newest)) } }
        }
    }
}

fn clip(visit: &Visit, name: &StreamName, from: UnixMillis) -> Html {
    let from = time::format(from);
    let command = visit.command("video clip").argument(name).flag("for", CLIP_LENGTH).flag("from", &from);
    html! {
        section {
            h2 { "Clip" }
            form.search #clip action="clip" {
                (hidden_fields(name))
                label { "From" input name="from" value=(from) required spellcheck="false" autocomplete="off"; }
                label.length { "Length" input name="for" value=(CLIP_LENGTH) required spellcheck="false" autocomplete="off"; }
                button { "Download" }
                button name="format" value="regular" title="Regular MP4, which video editors and simple players need" { "Download for editing" }
            }
        }
        (parts::commands(&[command.between("", " -o clip.mp4"), put(visit, name, FROM_CAMERA)]))
    }
}
