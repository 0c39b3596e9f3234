//! A value that is made from PEM files, and made anew when their content changes.
//!
//! The content is compared, not the time of change: Kubernetes swaps a symbolic link, other tools write in place.
//! Holds: if the new files cannot be read, or do not belong together because only one of them has been written
//! yet, the last value stays.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::credentials::Contents;
use crate::{FileError, TlsFiles, TlsMaterial};

type Make<T> = dyn Fn(&TlsMaterial) -> Result<T, String> + Send + Sync;

/// The current value.
pub struct Reloaded<T> {
    files: TlsFiles,
    make: Box<Make<T>>,
    state: Mutex<State<T>>,
}

struct State<T> {
    value: Arc<T>,
    /// What the files contained at the last check, or why they could not be read.
    seen: Result<Contents, FileError>,
}

/// Why a value could not be made from the files.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnusableFiles {
    /// A file cannot be used.
    #[error(transparent)]
    File(#[from] FileError),
    /// The files can be read, but do not suffice.
    #[error("{0}")]
    Unusable(String),
}

/// The result of looking at the files again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refresh {
    /// They are as they were at the last check.
    Unchanged,
    /// They have changed, and the value with them.
    Renewed,
    /// They have changed and cannot be used; the last value stays.
    Kept(UnusableFiles),
}

impl<T> Reloaded<T> {
    /// Reads the files and makes the first value.
    pub fn load(
        files: TlsFiles,
        make: impl Fn(&TlsMaterial) -> Result<T, String> + Send + Sync + 'static,
    ) -> Result<Reloaded<T>, UnusableFiles> {
        let contents = files.read()?;
        let value = make(&files.parse(&contents)?).map_err(UnusableFiles::Unusable)?;
        let state = State { value: Arc::new(value), seen: Ok(contents) };
        Ok(Reloaded { files, make: Box::new(make), state: Mutex::new(state) })
    }

    /// The value of the last files that could be used.
    pub fn current(&self) -> Arc<T> {
        self.state.lock().value.clone()
    }

    /// Looks at the files again.
    pub fn refresh(&self) -> Refresh {
        let contents = self.files.read();
        if self.state.lock().seen == contents {
            return Refresh::Unchanged;
        }
        let made = self.make_from(&contents);
        let mut state = self.state.lock();
        state.seen = contents;
        match made {
            Ok(value) => {
                state.value = Arc::new(value);
                Refresh::Renewed
            }
            Err(error) => Refresh::Kept(error),
        }
    }

    fn make_from(&self, contents: &Result<Contents, FileError>) -> Result<T, UnusableFiles> {
        let contents = contents.as_ref().map_err(Clone::clone)?;
        (self.make)(&self.files.parse(contents)?).map_err(UnusableFiles::Unusable)
    }
}

#[cfg(test)]
mod tests {
    use thalweg_types::UnixMillis;

    use super::*;
    use crate::issue::{Authority, Role};

    #[test]
    fn a_half_written_pair_is_not_taken_and_the_last_good_one_goes_on() {
        let (dir, now) = (tempfile::tempdir().unwrap(), UnixMillis(1_800_000_000_000));
        let file = |name: &str| dir.path().join(name);
        let authority = Authority::create("test", now).unwrap();
        let made = ["first", "second"].map(|name| authority.issue(Role::Node, name, &[], now).unwrap());
        let write = |name: &str, text: &str| std::fs::write(file(name), text).unwrap();
        write("certificate", &made[0].certificate_pem);
        write("key", &made[0].key_pem);

        let files = TlsFiles { identity: Some((file("certificate"), file("key"))), authority: None };
        let subject = |credentials: &TlsMaterial| Ok(credentials.certificates[0].1.subject.clone());
        let reloaded = Reloaded::load(files, subject).unwrap();
        assert_eq!(reloaded.refresh(), Refresh::Unchanged);

        write("certificate", &made[1].certificate_pem);
        assert!(matches!(reloaded.refresh(), Refresh::Kept(_)));
        assert_eq!(reloaded.refresh(), Refresh::Unchanged, "one state of the files is reported once");
        assert_eq!(*reloaded.current(), "first");
        write("key", &made[1].key_pem);
        assert_eq!(reloaded.refresh(), Refresh::Renewed);
        assert_eq!(*reloaded.current(), "second");

        std::fs::remove_file(file("key")).unwrap();
        assert!(matches!(reloaded.refresh(), Refresh::Kept(_)));
        assert_eq!(*reloaded.current(), "second");
    }
}
