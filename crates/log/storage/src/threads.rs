//! The threads of a log. They end with its last handle.

use std::sync::Arc;
use std::thread::JoinHandle;

use parking_lot::Mutex;

use crate::mover::reclaim;
use crate::shared::Shared;
use crate::{mover, writer};

pub(crate) struct Threads {
    shared: Arc<Shared>,
    running: Mutex<Vec<JoinHandle<()>>>,
}

impl Threads {
    /// For a log whose owner runs writer and mover.
    pub(crate) fn none(shared: &Arc<Shared>) -> Threads {
        Threads { shared: shared.clone(), running: Mutex::default() }
    }

    pub(crate) fn start(shared: &Arc<Shared>) -> std::io::Result<Threads> {
        let threads = Threads::none(shared);
        let spawn = |name: &str, run: fn(&Shared)| {
            let shared = shared.clone();
            std::thread::Builder::new().name(name.into()).spawn(move || run(&shared))
        };
        threads.running.lock().push(spawn("storage-writer", writer::run)?);
        threads.running.lock().push(spawn("storage-mover", mover::run_until_stopped)?);
        Ok(threads)
    }

    /// Ends the threads and waits for them. The writer empties its queue first.
    pub(crate) fn join(&self) {
        self.shared.queue.close();
        *self.shared.mover.stop.lock() = true;
        self.shared.mover.wake.notify_all();
        self.shared.mover.pause_ends.notify_all();
        self.shared.mover.progress.notify_all();
        let here = std::thread::current().id();
        for thread in self.running.lock().drain(..) {
            // A callback may drop the last handle on the writer's own thread.
            if thread.thread().id() != here {
                // `PanicGuard` has recorded a panic already.
                let _ = thread.join();
            }
        }
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        self.join();
        reclaim::stop(&self.shared);
    }
}
