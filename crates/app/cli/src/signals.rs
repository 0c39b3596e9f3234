//! Waits for the signals that ask the process to end.

use std::process::ExitCode;
use std::time::Duration;

use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::exit::Exit;

/// Receives Ctrl-C and SIGTERM from the moment it is created.
pub struct Signals {
    /// `None` if no handlers can be installed: the signals then end the process directly.
    handlers: Option<(Signal, Signal)>,
}

impl Signals {
    /// Begins to listen.
    pub fn listen() -> Signals {
        let interrupt = signal(SignalKind::interrupt());
        let terminate = signal(SignalKind::terminate());
        Signals { handlers: interrupt.ok().zip(terminate.ok()) }
    }

    /// Returns at the next signal.
    pub async fn next(&mut self) {
        let Some((interrupt, terminate)) = &mut self.handlers else { return std::future::pending().await };
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    }
}

/// Runs a start to its end, and says whether `asked` happened meanwhile. If the start then takes longer than `patience`, it
/// is given up: the next one continues as after a crash.
pub async fn unless_asked<T>(
    starting: impl Future<Output = T>,
    asked: impl Future<Output = ()>,
    patience: Duration,
) -> (Option<T>, bool) {
    let mut starting = std::pin::pin!(starting);
    tokio::select! {
        started = &mut starting => (Some(started), false),
        () = asked => (tokio::time::timeout(patience, starting).await.ok(), true),
    }
}

/// Returns on Ctrl-C or SIGTERM.
pub async fn asked_to_end() {
    Signals::listen().next().await;
}

/// Runs `work` until it ends, or until Ctrl-C or SIGTERM aborts it.
pub async fn interruptible(work: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<ExitCode> {
    tokio::select! {
        outcome = work => outcome.map(|()| ExitCode::SUCCESS),
        () = asked_to_end() => Ok(Exit::Interrupted.into()),
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use tokio::sync::oneshot;

    use super::*;

    const PATIENCE: Duration = Duration::from_secs(60);

    #[tokio::test]
    async fn a_signal_during_a_start_is_not_lost() {
        assert_eq!(unless_asked(ready("started"), pending(), PATIENCE).await, (Some("started"), false));
        let (signal, signalled) = oneshot::channel();
        let starting = async { signalled.await.unwrap() };
        let asked = async { signal.send("started").unwrap() };
        assert_eq!(unless_asked(starting, asked, PATIENCE).await, (Some("started"), true));
        assert_eq!(unless_asked(pending::<()>(), ready(()), Duration::ZERO).await, (None, true));
    }
}
