//! Verifies the token with which a gRPC call shows its access key. [`thalweg_proto::credentials`] describes its form.

use thalweg_catalog::Catalog;
use thalweg_proto::credentials::{CallToken, TOKEN_HEADER, TOKEN_SKEW_MS};
use thalweg_types::UnixMillis;

use crate::{expired, key_of_signer, secrets_of};

/// The access key or the session that made a token, or what is wrong with the token.
pub fn key_of_token(catalog: &Catalog, token: Option<&str>, method: &str, now: UnixMillis) -> Result<String, String> {
    const REMEDY: &str =
        "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY to an access key from `thalweg admin access-key create`";
    let Some(token) = token else {
        return Err(format!(
            "this cluster requires an access key, but the request has none: {REMEDY}. To create the first access \
             key, pass a node's `operator-credentials` file with --credentials"
        ));
    };
    let token = CallToken::parse(token).ok_or_else(|| {
        format!("malformed `{TOKEN_HEADER}` metadata: expected `THALWEG-HMAC-SHA256 KEY-ID:TIME:NONCE:SIGNATURE`")
    })?;
    if !token.is_current(now) {
        let (minutes, off) = (TOKEN_SKEW_MS / 60_000, token.at.0.abs_diff(now.0) / 1_000);
        return Err(format!(
            "the clocks of the client and the node differ by {off} s, but a signature is valid for only {minutes} \
             minutes: correct the client's clock"
        ));
    }
    let key = token.key;
    let secrets = secrets_of(catalog, key, now);
    if secrets.is_empty() {
        return Err(match (expired(catalog, key, now), key_of_signer(key)) {
            (Some(expired), _) => expired.to_string(),
            (None, role) if role != key => format!("this cluster has no role `{role}`: use another role"),
            _ if catalog.role(key).is_some() => {
                format!("`{key}` is a role, which has no secret: set THALWEG_ROLE and THALWEG_TOKEN_FILE to use it")
            }
            _ => format!("this cluster has no access key `{key}`: {REMEDY}"),
        });
    }
    match secrets.iter().any(|secret| token.is_signed_for(secret, method)) {
        true => Ok(key.to_owned()),
        false if key_of_signer(key) != key => {
            Err(format!("the session `{key}` was ended, or its secret is wrong: exchange a token for a new session"))
        }
        false => Err(format!("wrong secret for access key `{key}`: check AWS_SECRET_ACCESS_KEY")),
    }
}
