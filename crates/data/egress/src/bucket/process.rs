//! Credentials that another program prints, in the format of AWS's `credential_process`.
//!
//! Holds: the program runs once at a time and for a limited time, and its output never appears in an error.

use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use object_store::CredentialProvider;
use object_store::aws::AwsCredential;
use serde_json::Value;
use thalweg_types::visible;
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::keys::credential;

const RUN_TIMEOUT: Duration = Duration::from_secs(60);
/// How long temporary credentials are used. The AWS CLI renews its own at least ten minutes before they expire.
const REUSE: Duration = Duration::from_secs(300);

/// A command line for the shell, and its last result.
pub(super) struct CredentialProcess {
    command: String,
    last: Mutex<Option<(Arc<AwsCredential>, Instant)>>,
}

impl CredentialProcess {
    pub(super) fn new(command: String) -> CredentialProcess {
        CredentialProcess { command, last: Mutex::default() }
    }

    async fn run(&self) -> Result<AwsCredential, String> {
        let mut command = tokio::process::Command::new("sh");
        command.args(["-c", &self.command]).stdin(Stdio::null()).kill_on_drop(true);
        let output = tokio::time::timeout(RUN_TIMEOUT, command.output()).await;
        let output = output.map_err(|_| format!("it did not exit within {RUN_TIMEOUT:?}"))?;
        let output = output.map_err(|error| error.to_string())?;
        if !output.status.success() {
            let errors = String::from_utf8_lossy(&output.stderr);
            return Err(format!("{} ({})", visible(errors.trim().lines().last().unwrap_or_default()), output.status));
        }
        let printed: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        let field = |name: &str| printed[name].as_str().map(str::to_owned);
        let key = field("AccessKeyId").zip(field("SecretAccessKey"));
        let (id, secret) = key.ok_or("it did not print JSON with AccessKeyId and SecretAccessKey")?;
        credential(id, secret, field("SessionToken")).map_err(|error| error.to_string())
    }
}

impl std::fmt::Debug for CredentialProcess {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("CredentialProcess")
    }
}

#[async_trait]
impl CredentialProvider for CredentialProcess {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let mut last = self.last.lock().await;
        if let Some((key, _)) = last.as_ref().filter(|(key, since)| key.token.is_none() || since.elapsed() < REUSE) {
            return Ok(key.clone());
        }
        // The arguments may contain a secret.
        let program = self.command.split_whitespace().next().unwrap_or_default();
        let key = self.run().await.map(Arc::new).map_err(|why| object_store::Error::Generic {
            store: "S3",
            source: format!("`{}` returned no credentials: {why}", visible(program)).into(),
        })?;
        *last = Some((key.clone(), Instant::now()));
        Ok(key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_program_runs_once_for_many_requests() {
        let process = CredentialProcess::new(r#"echo "{\"AccessKeyId\": \"$$\", \"SecretAccessKey\": \"s\"}""#.into());
        let first = process.get_credential().await.unwrap();
        assert_eq!(first.secret_key, "s");
        assert_eq!(process.get_credential().await.unwrap().key_id, first.key_id);
    }

    #[tokio::test]
    async fn a_failure_shows_the_programs_error_but_not_its_output() {
        for (command, cause) in [("echo hush; echo log in >&2; exit 3", "log in"), ("echo hush", "AccessKeyId")] {
            let error = CredentialProcess::new(command.into()).get_credential().await.unwrap_err().to_string();
            assert!(error.contains(cause) && !error.contains("hush"), "{error}");
        }
    }
}
