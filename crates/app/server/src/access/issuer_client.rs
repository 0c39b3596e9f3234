//! Reads the documents of issuers over HTTP or from files.
//!
//! Holds: the node's own Kubernetes token goes only to the API server. Tokens and certificate authorities are read for
//! each request, so they can be replaced while the node runs.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use parking_lot::Mutex;
use thalweg_access::{Fetching, IssuerClient, Location};
use thalweg_egress::{CallLimits, Caller, Outgoing, Reply, Request, SentSecrets};
use thalweg_input::text;
use thalweg_types::trim_invisible;

/// The files in `oidc_kubernetes_dir`, as Kubernetes names them.
pub(super) const KUBERNETES_TOKEN: &str = "token";
pub(super) const KUBERNETES_AUTHORITY: &str = "ca.crt";
const LIMITS: CallLimits = CallLimits { timeout: Duration::from_secs(10), reply_bytes: 1024 * 1024 };
const CALLERS_MAX: usize = 64;

/// Callers by their URL and the PEM text of their certificate authorities.
type Callers = BTreeMap<(String, Option<String>), Arc<Caller>>;

pub(super) struct HttpIssuerClient {
    outgoing: Outgoing,
    authority_file: Option<PathBuf>,
    /// Cached because each new one reads all certificates of the system.
    callers: Mutex<Callers>,
}

impl HttpIssuerClient {
    pub(super) fn new(outgoing: Outgoing, authority_file: Option<PathBuf>) -> HttpIssuerClient {
        HttpIssuerClient { outgoing, authority_file, callers: Mutex::default() }
    }

    async fn caller(&self, url: &str, outgoing: Outgoing, authority: Option<PathBuf>) -> Result<Arc<Caller>, String> {
        let key = (url.to_owned(), blocking(move || authority.as_deref().map(read_text).transpose()).await?);
        let cached = self.callers.lock().get(&key).cloned();
        if let Some(caller) = cached {
            return Ok(caller);
        }
        let (url, pem) = key.clone();
        let create = move || {
            let mut outgoing = outgoing.only(&url).map_err(|refused| refused.to_string())?;
            if let Some(pem) = pem {
                outgoing = trusting(outgoing, &pem)?;
            }
            Caller::new(&outgoing, url, LIMITS, SentSecrets::default()).map_err(|error| error.to_string())
        };
        let caller = Arc::new(blocking(create).await?);
        let mut callers = self.callers.lock();
        if callers.len() >= CALLERS_MAX {
            callers.clear();
        }
        callers.insert(key, caller.clone());
        Ok(caller)
    }

    async fn caller_of_issuer(&self, url: &str) -> Result<Arc<Caller>, String> {
        self.caller(url, self.outgoing.clone(), self.authority_file.clone()).await
    }

    async fn read(&self, location: Location) -> Result<String, String> {
        let (caller, bearer) = match location {
            Location::File(file) => return blocking(move || read_text(&file)).await,
            Location::Url(url) => (self.caller_of_issuer(&url).await?, None),
            Location::Kubernetes(url, folder) => {
                let direct = self.outgoing.clone().through(None);
                let caller = self.caller(&url, direct, Some(folder.join(KUBERNETES_AUTHORITY))).await?;
                let token = blocking(move || read_text(&folder.join(KUBERNETES_TOKEN))).await?;
                (caller, Some(format!("Bearer {}", trim_invisible(&token))))
            }
        };
        let request =
            Request::new("application/json", Bytes::new()).optional_header("Authorization", bearer.as_deref());
        let reply = caller.get("", request).await.map_err(|error| error.told_of(&caller.origin()))?;
        match reply.status {
            200 => text_of(&reply),
            // The body is left out, because it can differ each time, and every change of a problem is logged.
            status => Err(format!("{} returned the status {status}", caller.origin())),
        }
    }
}

impl IssuerClient for HttpIssuerClient {
    fn get<'a>(&'a self, location: &'a Location) -> Fetching<'a> {
        Box::pin(self.read(location.clone()))
    }

    fn post<'a>(
        &'a self,
        url: &'a str,
        form: String,
        authorization: Option<String>,
        secret: Option<String>,
    ) -> Fetching<'a> {
        Box::pin(async move {
            let caller = self.caller_of_issuer(url).await?;
            let request = Request::new("application/x-www-form-urlencoded", form.clone().into());
            let request = request.optional_header("Authorization", authorization.as_deref());
            let mut reply = caller.post(request).await.map_err(|error| error.told_of(&caller.origin()))?;
            reply.secrets = reply.secrets.and([Some(form), authorization, secret].into_iter().flatten());
            if reply.status == 200 { text_of(&reply) } else { Err(reply.told_of(&caller.origin())) }
        })
    }
}

fn text_of(reply: &Reply) -> Result<String, String> {
    if reply.is_cut {
        return Err(format!("the response exceeds the maximum of {} bytes", LIMITS.reply_bytes));
    }
    text::decode(&reply.body).map_err(|_| "the response is not text".to_owned())
}

pub(super) fn read_text(file: &Path) -> Result<String, String> {
    let unreadable = |why: &dyn std::fmt::Display| format!("cannot read {}: {why}", file.display());
    text::decode(&std::fs::read(file).map_err(|error| unreadable(&error))?).map_err(|error| unreadable(&error))
}

pub(super) fn trusting(outgoing: Outgoing, pem: &str) -> Result<Outgoing, String> {
    outgoing.trusting(pem).ok_or_else(|| "the file of certificate authorities contains no PEM certificate".to_owned())
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T, String> + Send + 'static) -> Result<T, String> {
    tokio::task::spawn_blocking(work).await.map_err(|error| error.to_string())?
}
