//! Shows on stderr what a command waits for: as a spinner on a terminal, otherwise as a line every few seconds.
//!
//! Holds: work that takes less than half a second shows nothing; nothing is written to stdout.

use std::io::IsTerminal;
use std::pin::pin;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use tokio::time::{Instant, timeout};

use crate::output::tell;

const REDRAW: Duration = Duration::from_millis(100);
/// Work that takes less time shows nothing.
const MOMENT: Duration = Duration::from_millis(500);
/// Least time between two lines if stderr is not a terminal.
const LINE_INTERVAL: Duration = Duration::from_secs(5);

/// Waits for `work`. If that takes longer than `MOMENT`, shows the text of `what`, and updates it when it changes.
pub async fn with_progress<T>(what: impl Fn() -> Option<String>, work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    let mut sign = WaitMessage::default();
    loop {
        match timeout(MOMENT, &mut work).await {
            Ok(done) => return done,
            Err(_) => sign.show(what()),
        }
    }
}

/// The message of one wait. It disappears when the value is dropped.
#[derive(Default)]
struct WaitMessage {
    spinner: Option<ProgressBar>,
    line: Option<(String, Instant)>,
}

impl WaitMessage {
    fn show(&mut self, text: Option<String>) {
        match text {
            None => self.hide(),
            Some(text) if std::io::stderr().is_terminal() => match &self.spinner {
                Some(spinner) => spinner.set_message(text),
                None => self.spinner = Some(spinner(text)),
            },
            Some(text) => {
                let is_news = |(last, at): &(String, Instant)| *last != text && at.elapsed() >= LINE_INTERVAL;
                if self.line.as_ref().is_none_or(is_news) {
                    tell(&text);
                    self.line = Some((text, Instant::now()));
                }
            }
        }
    }

    fn hide(&mut self) {
        if let Some(spinner) = self.spinner.take() {
            spinner.finish_and_clear();
        }
    }
}

impl Drop for WaitMessage {
    fn drop(&mut self) {
        self.hide();
    }
}

/// A spinner with a text that can change. It disappears when it is finished.
pub fn spinner(text: impl Into<String>) -> ProgressBar {
    let spinner = hidden_unless_terminal(ProgressBar::new_spinner());
    spinner.set_style(style("{spinner} {msg} [{elapsed}]"));
    spinner.set_message(text.into());
    spinner.enable_steady_tick(REDRAW);
    spinner
}

/// A bar of `total` steps.
pub fn bar(total: u64, text: impl Into<String>) -> ProgressBar {
    let bar = hidden_unless_terminal(ProgressBar::new(total));
    bar.set_style(style("{msg} {wide_bar} {pos}/{len} [{elapsed}]"));
    bar.set_message(text.into());
    bar
}

fn style(template: &str) -> ProgressStyle {
    ProgressStyle::with_template(template).expect("the template is a constant")
}

fn hidden_unless_terminal(bar: ProgressBar) -> ProgressBar {
    if !std::io::stderr().is_terminal() {
        bar.set_draw_target(ProgressDrawTarget::hidden());
    }
    bar
}
