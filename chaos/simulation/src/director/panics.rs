//! Collects the panics of all tasks and threads, including those that a runtime or openraft catches.
//!
//! Holds: every panic fails the run, except for the one assertion of openraft that is known to be wrong.

use parking_lot::Mutex;

use super::Director;

/// Panics of this process that have not been reported yet.
static PANICS: Mutex<Vec<String>> = Mutex::new(Vec::new());

pub(super) fn collect() {
    std::panic::set_hook(Box::new(|panic| PANICS.lock().push(panic.to_string())));
}

pub(super) fn take() -> Vec<String> {
    std::mem::take(&mut PANICS.lock())
}

/// openraft asserts that a snapshot never ends in an earlier term than the shorter log that it replaces. Raft allows
/// that: a deposed leader may have left uncommitted entries of its term. The exception hides no other fault, because
/// openraft rejects a snapshot that contradicts a committed entry before it reaches this assertion.
fn is_wrong_assertion(panic: &str) -> bool {
    panic.contains("/src/engine/log_id_list.rs:") && panic.ends_with("assertion failed: Some(upto) > self.last()")
}

impl Director {
    /// Records new panics as violations. The wrong assertion cuts the run short instead, because the replica would hit
    /// it again after every restart. Any later panic may be its consequence.
    pub(super) fn report_panics(&mut self) {
        for panic in take() {
            self.is_cut_short |= is_wrong_assertion(&panic);
            if !self.is_cut_short {
                self.world.violated("panic", panic);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_assertion_of_openraft_is_exempt() {
        let panic = |message| format!("panicked at openraft-0.10.2/src/engine/log_id_list.rs:287:13:\n{message}");
        assert!(is_wrong_assertion(&panic("assertion failed: Some(upto) > self.last()")));
        assert!(!is_wrong_assertion(&panic("new_log_id: T1.3, last: T2.2")));
    }
}
