//! Has a scheduled query checked by `thalweg sql`, because this program may lack the engine.
//!
//! Holds: the access key travels on standard input, and not in arguments.

use std::process::{Output, Stdio};

use futures::future::BoxFuture;
use serde_json::{Value, json};
use thalweg_client::{Client, Credentials};
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

/// The schedule with its tables.
pub(super) fn complete(client: Client, schedule: Value) -> BoxFuture<'static, Result<Vec<u8>, String>> {
    Box::pin(async move {
        let output = run(&client, schedule).await.map_err(|error| format!("cannot start `thalweg sql`: {error}"))?;
        match String::from_utf8_lossy(&output.stderr).trim().trim_start_matches("error: ") {
            _ if output.status.success() => Ok(output.stdout),
            "" => Err(format!("`thalweg sql` failed with {}", output.status)),
            why => Err(why.to_owned()),
        }
    })
}

async fn run(client: &Client, schedule: Value) -> std::io::Result<Output> {
    let mut command = Command::new(std::env::current_exe()?);
    let scheme = if client.tls().is_some() { "https" } else { "http" };
    command.args(["sql", "schedule", "complete", &format!("--timeout={}ms", client.request_timeout().as_millis())]);
    command.args(client.endpoints().iter().map(|endpoint| format!("--endpoint={scheme}://{endpoint}")));
    if let Some(authority) = client.tls().and_then(|tls| tls.authority.as_ref()) {
        command.arg("--tls-authority").arg(authority);
    }
    if let Some((certificate, key)) = client.tls().and_then(|tls| tls.identity.as_ref()) {
        command.arg("--tls-certificate").arg(certificate).arg("--tls-key").arg(key);
    }
    let mut child =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true).spawn()?;
    let key = client.credentials().and_then(Credentials::key).map(|(id, secret)| (id, secret.reveal().to_owned()));
    if let Some(mut input) = child.stdin.take() {
        // A child that ends early says why.
        let _ = input.write_all(json!([schedule, key]).to_string().as_bytes()).await;
    }
    child.wait_with_output().await
}
