//! Answers to commands whose proposer loses its leadership before they are applied.
//!
//! Such a command may still be committed by the next leader. The replica of the deposed leader then applies it
//! like all others, and finds the answer that its caller waits for.
//!
//! Holds: what is found is the answer to the caller's own entry, or unknown.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use bytes::Bytes;
use parking_lot::Mutex;
use thalweg_raft::Payload;

/// What this node's replica has seen of an expected command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Seen {
    /// The command was not applied so far.
    Nothing,
    /// The encoded answer to the command.
    Answer(Bytes),
    /// The command may have been among those that a snapshot replaced.
    Perhaps,
}

/// The commands that callers on this node wait for, by head and body.
#[derive(Debug, Default)]
pub(crate) struct ExpectedAnswers(Mutex<HashMap<(Bytes, Bytes), Seen>>);

/// One command that is waited for; dropping it ends that.
#[derive(Debug)]
pub(crate) struct ExpectedAnswer<'a> {
    all: &'a ExpectedAnswers,
    /// `None` for a command that equals another one that is waited for: their answers cannot be told apart.
    key: Option<(Bytes, Bytes)>,
}

fn key(payload: &Payload) -> (Bytes, Bytes) {
    (payload.head.clone(), payload.body.clone())
}

impl ExpectedAnswers {
    /// Expects the answer to a command that is about to be proposed.
    pub(crate) fn expect(&self, payload: &Payload) -> ExpectedAnswer<'_> {
        let key = match self.0.lock().entry(key(payload)) {
            Entry::Occupied(mut equal) => {
                equal.insert(Seen::Perhaps);
                None
            }
            Entry::Vacant(free) => {
                let key = free.key().clone();
                free.insert(Seen::Nothing);
                Some(key)
            }
        };
        ExpectedAnswer { all: self, key }
    }

    /// Takes note of an applied command.
    pub(crate) fn applied(&self, payload: &Payload, answer: &Bytes) {
        let mut expected = self.0.lock();
        if !expected.is_empty()
            && let Some(seen) = expected.get_mut(&key(payload))
        {
            // An equal command came first, so that neither answer is certain.
            *seen = if *seen == Seen::Nothing { Seen::Answer(answer.clone()) } else { Seen::Perhaps };
        }
    }

    /// Takes note of commands that were skipped because a snapshot contains their effects.
    pub(crate) fn skipped(&self) {
        self.0.lock().values_mut().filter(|seen| **seen == Seen::Nothing).for_each(|seen| *seen = Seen::Perhaps);
    }
}

impl ExpectedAnswer<'_> {
    /// What was seen of the command until now.
    pub(crate) fn seen(&self) -> Seen {
        let seen = self.key.as_ref().and_then(|key| self.all.0.lock().get(key).cloned());
        seen.unwrap_or(Seen::Perhaps)
    }
}

impl Drop for ExpectedAnswer<'_> {
    fn drop(&mut self) {
        if let Some(key) = &self.key {
            self.all.0.lock().remove(key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn payload(body: &'static str) -> Payload {
        Payload { head: Bytes::from_static(b"head"), body: Bytes::from_static(body.as_bytes()) }
    }

    #[test]
    fn a_caller_gets_the_answer_to_its_own_command_or_none() {
        let (expected, answer) = (ExpectedAnswers::default(), Bytes::from_static(b"created"));
        let (first, second) = (expected.expect(&payload("first")), expected.expect(&payload("second")));
        expected.applied(&payload("other"), &Bytes::from_static(b"other"));
        expected.applied(&payload("first"), &answer);
        assert_eq!((first.seen(), second.seen()), (Seen::Answer(answer.clone()), Seen::Nothing));
        expected.skipped();
        assert_eq!((first.seen(), second.seen()), (Seen::Answer(answer), Seen::Perhaps));
        drop((first, second));
        assert!(expected.0.lock().is_empty());
    }

    #[test]
    fn of_two_equal_commands_no_answer_is_guessed() {
        let expected = ExpectedAnswers::default();
        let (first, second) = (expected.expect(&payload("same")), expected.expect(&payload("same")));
        assert_eq!(second.seen(), Seen::Perhaps);
        drop(second);
        expected.applied(&payload("same"), &Bytes::from_static(b"created"));
        assert_eq!(first.seen(), Seen::Perhaps);
    }
}
