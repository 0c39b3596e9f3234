//! The frame of all pages.

use http::StatusCode;
use maud::{DOCTYPE, Html, html};
use thalweg_access::key_of_signer;
use thalweg_types::StreamName;

use super::text;
use crate::answer::{Answer, PageError};
use crate::assets::{ICON, SCRIPT, STYLE};
use crate::changes;
use crate::query::Link;
use crate::visit::Visit;

const RETRY_S: u32 = 5;
/// The pages in the header, by their names.
const SECTIONS: [(&str, &str); 6] = [
    ("", "Streams"),
    ("readers", "Readers"),
    ("functions", "Functions"),
    ("schedules", "Schedules"),
    ("cluster", "Cluster"),
    ("events", "Events"),
];
/// The pages of a stream.
const TABS: [(&str, &str); 4] =
    [("stream", "Overview"), ("records", "Records"), ("shards", "Shards"), ("readers", "Readers")];
const VIDEO_TABS: [(&str, &str); 4] = [TABS[0], ("video", "Video"), TABS[2], TABS[3]];

/// What a page tells the frame.
pub(crate) struct Frame {
    title: String,
    section: &'static str,
    /// The stream that the page belongs to, and the tab there.
    stream: Option<(StreamName, &'static str)>,
    refresh_s: Option<u32>,
}

impl Frame {
    pub(crate) fn new(section: &'static str, title: impl ToString) -> Frame {
        Frame { title: title.to_string(), section, stream: None, refresh_s: None }
    }

    pub(crate) fn of_stream(stream: &StreamName, tab: &'static str, title: impl ToString) -> Frame {
        Frame { stream: Some((stream.clone(), tab)), ..Frame::new("", title) }
    }

    pub(crate) fn of_reader(stream: &StreamName, name: &str) -> Frame {
        Frame { section: "readers", ..Frame::of_stream(stream, "readers", name) }
    }

    /// The script fetches the page anew at this interval.
    pub(crate) fn refreshed(self, seconds: u32) -> Frame {
        Frame { refresh_s: Some(seconds), ..self }
    }

    pub(crate) fn around(&self, visit: &Visit, content: Html) -> Answer {
        Answer::html(StatusCode::OK, self.document(visit, content))
    }

    fn document(&self, visit: &Visit, content: Html) -> Html {
        let current = |is_current: bool| is_current.then_some("page");
        let title = match &self.stream {
            Some((stream, _)) => format!("{} · {stream}", self.title),
            None => self.title.clone(),
        };
        let navigation = html! {
            nav aria-label="Console" {
                @for (page, name) in SECTIONS { a href=(Link::to(page)) aria-current=[current(page == self.section)] { (name) } }
            }
            p #stale role="status" {}
            span #zone {}
            @if let Some(key) = &visit.viewer.key {
                form.session method="post" action="logout" { span { (text::line(key_of_signer(key))) } button.quiet { "Log out" } }
            }
        };
        let content = html! {
            @if let Some((stream, tab)) = &self.stream {
                @let tabs = if visit.is_video(stream) { VIDEO_TABS } else { TABS };
                div.tabs {
                    h1 { (stream) }
                    nav aria-label="Stream" {
                        @for (page, name) in tabs { a href=(Link::of_stream(page, stream)) aria-current=[current(page == *tab)] { (name) } }
                    }
                }
            } @else { h1 { (text::line(&self.title)) } }
            @if let Some(done) = changes::outcome(&visit.query) { p.note.good #outcome role="status" { (done) } }
            (content)
        };
        document(&title, navigation, self.refresh_s, content)
    }
}

pub(crate) fn document(title: &str, navigation: Html, refresh_s: Option<u32>, content: Html) -> Html {
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (text::plain(title)) " · Thalweg" }
                link rel="icon" href=(ICON.link());
                link rel="stylesheet" href=(STYLE.link());
                script type="module" src=(SCRIPT.link()) {}
            }
            body {
                header { a.brand href="./" { img src=(ICON.link()) alt="" width="24" height="24"; "Thalweg" } (navigation) }
                main data-refresh=[refresh_s] { (content) }
            }
        }
    }
}

fn explanation(error: &PageError) -> Html {
    html! { p.note.bad #error { (text::message(&error.text)) } }
}

/// The page for a visit that has failed. If the cluster did not answer and the request may be repeated, the script does.
pub(crate) fn error(visit: &Visit, error: &PageError, may_repeat: bool) -> Answer {
    let frame = match visit.query.stream() {
        Ok(stream) if error.status != StatusCode::NOT_FOUND => Frame::of_stream(&stream, "", error.title()),
        _ => Frame::new("none", error.title()),
    };
    let frame =
        if may_repeat && error.status == StatusCode::SERVICE_UNAVAILABLE { frame.refreshed(RETRY_S) } else { frame };
    Answer::html(error.status, frame.document(visit, explanation(error)))
}

/// The page for a request that has no viewer.
pub(crate) fn refusal(error: &PageError) -> Answer {
    let content = html! { h1 { (error.title()) } (explanation(error)) };
    Answer::html(error.status, document(error.title(), html! {}, None, content))
}
