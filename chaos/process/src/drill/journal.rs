//! The journal of a seed: its clock, the file `journal.txt` with every step and command, and its findings.

use std::fmt::Display;
use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// The journal of a seed.
#[derive(Debug)]
pub(super) struct Journal {
    began: Instant,
    file: File,
    episode: Mutex<String>,
    /// Each finding with the episode in which it was first made.
    findings: Mutex<Vec<(String, String)>>,
}

impl Journal {
    pub(super) fn create(results: &Path) -> anyhow::Result<Journal> {
        let file = File::create(results.join("journal.txt"))?;
        Ok(Journal { began: Instant::now(), file, episode: Mutex::new("setup".to_owned()), findings: Mutex::default() })
    }

    /// The time since the seed began.
    pub(super) fn now(&self) -> Duration {
        self.began.elapsed()
    }

    pub(super) fn note(&self, text: impl Display) {
        let line = format!("{:7.1}s  {text}\n", self.now().as_secs_f64());
        // The verdict does not depend on the file.
        let _ = (&self.file).write_all(line.as_bytes());
    }

    pub(super) fn begin(&self, episode: &str) {
        self.note(format_args!("==== {episode}"));
        episode.clone_into(&mut self.episode.lock());
    }

    /// Records a broken promise, unless it is known. The seed continues, and fails at its end.
    pub(super) fn finding(&self, text: impl Display) {
        let text = text.to_string();
        let mut findings = self.findings.lock();
        if findings.iter().all(|(_, known)| *known != text) {
            self.note(format_args!("FINDING: {text}"));
            findings.push((self.episode.lock().clone(), text));
        }
    }

    pub(super) fn findings(&self) -> Vec<String> {
        self.findings.lock().iter().map(|(episode, text)| format!("{episode}: {text}")).collect()
    }
}
