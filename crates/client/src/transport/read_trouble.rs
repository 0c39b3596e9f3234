//! Why reads of a client keep failing while it tries again, for programs that would otherwise wait in silence.

use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use thalweg_proto::errors::WireError;

/// The newest error that a reader still holds. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct ReadTrouble(Arc<Mutex<Weak<WireError>>>);

impl ReadTrouble {
    pub(crate) fn get(&self) -> Option<WireError> {
        self.0.lock().upgrade().as_deref().cloned()
    }

    /// Shows the error for as long as the result is kept.
    pub(crate) fn show(&self, error: WireError) -> Arc<WireError> {
        let error = Arc::new(error);
        *self.0.lock() = Arc::downgrade(&error);
        error
    }
}
