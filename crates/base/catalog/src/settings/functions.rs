//! Functions: the names under which triggers, deliveries and clients call Lambda functions. The cluster has no code of them.
//!
//! The part of the program that calls functions checks their settings before they are proposed.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use thalweg_types::UnixMillis;

use crate::{Applied, Catalog, Outcome, Refusal, Secret, tags};

/// Most functions of one cluster.
pub(crate) const FUNCTIONS_MAX: usize = 1_000;
/// Most characters of a function's name; at least one.
pub(crate) const FUNCTION_NAME_CHARS_MAX: usize = 64;
/// Most bytes of its address and its secret together.
pub(crate) const FUNCTION_BYTES_MAX: usize = 2 * 1024;

/// A Lambda function that runs outside the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Function {
    /// 1 to 64 characters of `[a-zA-Z0-9_-]`.
    pub name: String,
    /// Where the nodes call it. Without an address, its runtimes ask for invocations.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// Most calls of that address at a time.
    pub concurrency: u32,
    /// How long an invocation may take.
    pub timeout_ms: u64,
    /// What a runtime has to show that asks a node without an access key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret: Option<Secret>,
    /// Whether it is from a backup that has left its secret out, and has not received a new one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_secret: bool,
    /// When it was created or changed.
    pub changed_at: UnixMillis,
}

impl Function {
    /// Whether a text can be the name of a function.
    pub fn is_name(text: &str) -> bool {
        let allowed = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'-');
        (1..=FUNCTION_NAME_CHARS_MAX).contains(&text.len()) && text.bytes().all(allowed)
    }

    pub(crate) fn check(&self) -> Result<(), Refusal> {
        if !Function::is_name(&self.name) {
            return Err(Refusal::FunctionName { name: tags::shown(&self.name) });
        }
        let secret = self.secret.as_ref().map_or(0, |secret| secret.reveal().len());
        match self.url.as_ref().map_or(0, String::len) + secret {
            ..=FUNCTION_BYTES_MAX => Ok(()),
            bytes => Err(Refusal::FunctionBytes { bytes }),
        }
    }
}

impl Catalog {
    /// All functions, by name.
    pub fn functions(&self) -> impl Iterator<Item = &Arc<Function>> {
        self.functions.values()
    }

    /// A function by name.
    pub fn function(&self, name: &str) -> Option<&Arc<Function>> {
        self.functions.get(name)
    }

    pub(crate) fn put_function(&mut self, given: &Function) -> Outcome {
        let known = self.functions.get(&given.name);
        let secret = given.secret.clone().or_else(|| known?.secret.clone());
        let lacked_secret = given.lacks_secret || known.is_some_and(|known| known.lacks_secret);
        let lacks_secret = lacked_secret && secret.is_none() && given.url.is_none();
        let function = Function { secret, lacks_secret, ..given.clone() };
        function.check()?;
        match known {
            Some(known) if **known == (Function { changed_at: known.changed_at, ..function.clone() }) => {
                return Ok(Applied::Unchanged);
            }
            None if self.functions.len() >= FUNCTIONS_MAX => return Err(Refusal::FunctionLimit),
            _ => {}
        }
        self.functions.insert(function.name.clone(), Arc::new(function));
        Ok(Applied::Changed)
    }

    pub(crate) fn delete_function(&mut self, name: &str) -> Applied {
        if self.functions.remove(name).is_some() { Applied::Changed } else { Applied::Unchanged }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mail(secret: Option<&str>, timeout_ms: u64) -> Function {
        let (name, secret) = ("mail".to_owned(), secret.map(Secret::new));
        Function {
            name,
            url: None,
            concurrency: 1,
            timeout_ms,
            secret,
            lacks_secret: false,
            changed_at: UnixMillis(timeout_ms),
        }
    }

    #[test]
    fn a_function_keeps_its_secret_until_it_gets_another() {
        let mut catalog = Catalog::new();
        catalog.put_function(&mail(Some("first"), 1)).unwrap();
        assert_eq!(catalog.put_function(&mail(None, 1)), Ok(Applied::Unchanged));
        catalog.put_function(&mail(None, 2)).unwrap();
        assert_eq!(**catalog.function("mail").unwrap(), mail(Some("first"), 2));
        catalog.put_function(&mail(Some("second"), 2)).unwrap();
        assert_eq!(**catalog.function("mail").unwrap(), mail(Some("second"), 2));
        assert!(catalog.put_function(&Function { name: "mail:8080".to_owned(), ..mail(None, 1) }).is_err());
    }
}
