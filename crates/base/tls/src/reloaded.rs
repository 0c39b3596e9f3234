//! A value that is made from PEM files, and made anew when their content changes.
//!
//! The content is compared, not the time of change: Kubernetes swaps a symbolic link, other tools write in place.
//! Holds: if the new files cannot be read, or do not belong together because only one of them has been written
//! yet, the last value stays. It also stays while the new files fail a check that the ones in use pass. Only the
//! certificate is held back in this way: the authorities always apply, because removing one is a revocation.

use std::sync::Arc;

use parking_lot::Mutex;
use thalweg_types::{Clock, SystemClock, UnixMillis};

use crate::credentials::Contents;
use crate::{FileError, TlsFiles, TlsMaterial};

type Make<T> = dyn Fn(&TlsMaterial) -> Result<T, String> + Send + Sync;

/// A condition for working files. Its result may depend on the time.
pub type Check<'a> = &'a dyn Fn(&TlsMaterial) -> Result<(), String>;

/// The current value.
pub struct Reloaded<T> {
    files: TlsFiles,
    make: Box<Make<T>>,
    state: Mutex<State<T>>,
}

struct State<T> {
    value: Arc<T>,
    /// What the value was made from.
    material: TlsMaterial,
    /// Why the files are not in use.
    refusal: Option<UnusableFiles>,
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
        let material = files.parse(&contents)?;
        let value = make(&material).map_err(UnusableFiles::Unusable)?;
        let state = State { value: Arc::new(value), material, refusal: None, seen: Ok(contents) };
        Ok(Reloaded { files, make: Box::new(make), state: Mutex::new(state) })
    }

    /// The value of the last files that could be used.
    pub fn current(&self) -> Arc<T> {
        self.state.lock().value.clone()
    }

    /// What the current value was made from.
    pub fn material(&self) -> TlsMaterial {
        self.state.lock().material.clone()
    }

    /// Why the files, as they were last read, are not in use.
    pub fn refusal(&self) -> Option<UnusableFiles> {
        self.state.lock().refusal.clone()
    }

    /// Looks at the files again, and judges the certificate's dates by the clock that handshakes use.
    pub fn refresh(&self) -> Refresh {
        self.refresh_at(SystemClock.now(), &[])
    }

    /// Looks at the files again, with further checks. Refused files are judged each time, because they may become valid.
    pub fn refresh_at(&self, now: UnixMillis, checks: &[Check<'_>]) -> Refresh {
        let contents = self.files.read();
        let mut state = self.state.lock();
        let is_changed = state.seen != contents;
        if !is_changed && state.refusal.is_none() {
            return Refresh::Unchanged;
        }
        let parsed = contents.clone().and_then(|contents| self.files.parse(&contents));
        state.seen = contents;
        let dates: Check<'_> = &|material| material.check_dates(now);
        let checks = [&[dates], checks].concat();
        let adopted = parsed.clone().map_err(UnusableFiles::File).and_then(|new| self.adopt(&mut state, new, &checks));
        state.refusal = adopted.clone().err();
        match adopted {
            Ok(()) => Refresh::Renewed,
            Err(_) if !is_changed => Refresh::Unchanged,
            Err(error) => {
                if let Ok(mixed) = parsed.map(|new| state.material.with_authority_of(&new)) {
                    // The refusal of the whole change is reported either way.
                    let _ = self.adopt(&mut state, mixed, &[]);
                }
                Refresh::Kept(error)
            }
        }
    }

    fn adopt(&self, state: &mut State<T>, new: TlsMaterial, checks: &[Check<'_>]) -> Result<(), UnusableFiles> {
        let mut passed = checks.iter().filter(|check| check(&state.material).is_ok());
        passed.try_for_each(|check| check(&new)).map_err(UnusableFiles::Unusable)?;
        state.value = Arc::new((self.make)(&new).map_err(UnusableFiles::Unusable)?);
        state.material = new;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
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

    #[test]
    fn working_files_are_replaced_only_by_working_ones_and_an_authority_can_still_be_removed() {
        let dir = tempfile::tempdir().unwrap();
        let file = |name: &str| dir.path().join(name);
        let day = |number: u64| UnixMillis(1_800_000_000_000 + number * 86_400_000);
        let [ours, other] = ["ours", "other"].map(|name| Authority::create(name, day(0)).unwrap());
        let write = |name: &str, issued: u64, signer: &Authority, trusted: &[&Authority]| {
            let made = signer.issue(Role::Node, name, &[], day(issued)).unwrap();
            let trusted: String = trusted.iter().map(|authority| authority.certificate_pem()).collect();
            for (name, text) in [("certificate", made.certificate_pem), ("key", made.key_pem), ("authority", trusted)] {
                std::fs::write(file(name), text).unwrap();
            }
        };
        write("first", 400, &ours, &[&ours, &other]);
        let files = TlsFiles { identity: Some((file("certificate"), file("key"))), authority: Some(file("authority")) };
        let reloaded = Reloaded::load(files, |material| {
            Ok(Vec::from_iter(material.certificates.iter().map(|(_, facts)| facts.subject.clone())).join(" "))
        })
        .unwrap();
        let in_use_on = |number: u64| {
            reloaded.refresh_at(day(number), &[&|material| material.check_signature(day(number))]);
            reloaded.current().to_string()
        };

        write("expired", 0, &ours, &[&ours]);
        assert_eq!(in_use_on(400), "first ours");
        write("foreign", 400, &other, &[&ours]);
        assert_eq!(in_use_on(400), "first ours");
        write("distrusted", 400, &ours, &[&other]);
        assert_eq!(in_use_on(400), "first other", "the authority of the own certificate can be revoked too");
        write("early", 410, &ours, &[&ours]);
        assert_eq!(in_use_on(400), "first ours");
        assert_eq!(reloaded.refusal().unwrap().to_string(), "the certificate is not valid yet");
        assert_eq!(in_use_on(410), "early ours");
        assert_eq!(reloaded.refusal(), None);
        write("replaced", 410, &other, &[&other]);
        assert_eq!(in_use_on(410), "replaced other");
    }
}
