//! Turns a node's settings into the issuers whose tokens it accepts.
//!
//! Holds: a wrong setting or an unreadable file stops the start. An issuer that does not respond never does.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use thalweg_access::{Issuer, IssuerSettings, Location, Oidc, SignOn, SignOnSettings, is_protected_url, issuer_of};
use thalweg_egress::Outgoing;
use thalweg_types::secrets::masked_address;
use thalweg_types::trim_invisible;

use super::issuer_client::{HttpIssuerClient, KUBERNETES_AUTHORITY, KUBERNETES_TOKEN, read_text, trusting};
use crate::{Config, StartError};

const SESSION_DURATION_MIN: Duration = Duration::from_secs(2);
const SESSION_DURATION_MAX: Duration = Duration::from_secs(12 * 60 * 60);

/// Checks the settings and their files.
pub(crate) fn check(config: &Config) -> Result<(), StartError> {
    load(config, Outgoing::default()).map(drop)
}

/// The issuers, none of which has been contacted yet.
pub(crate) fn load(config: &Config, outgoing: Outgoing) -> Result<Oidc, StartError> {
    if !(SESSION_DURATION_MIN..=SESSION_DURATION_MAX).contains(&config.session_duration) {
        return Err(invalid("session_duration")("the value must be between 2s and 12h".to_owned()));
    }
    if let Some(file) = &config.oidc_authority_file {
        check_authority(file).map_err(invalid("oidc_authority_file"))?;
    }
    let sign_on = sign_on_settings(config)?;
    let client = Arc::new(HttpIssuerClient::new(outgoing, config.oidc_authority_file.clone()));
    let issuers: Vec<_> =
        issuer_settings(config)?.into_iter().map(|issuer| Issuer::new(issuer, client.clone())).collect();
    let of_console = issuers.iter().find(|issuer| issuer.settings().is_for_sign_on).cloned();
    let sign_on = of_console.zip(sign_on).map(|(issuer, settings)| SignOn::new(issuer, settings));
    Ok(Oidc::new(issuers, sign_on, config.session_duration))
}

fn issuer_settings(config: &Config) -> Result<Vec<IssuerSettings>, StartError> {
    let mut issuers: Vec<IssuerSettings> = Vec::new();
    for entry in &config.oidc_issuers {
        let issuer = parse(entry).map_err(invalid("oidc_issuers"))?;
        if issuers.iter().any(|known| known.url == issuer.url) {
            return Err(invalid("oidc_issuers")(format!("`{}` is listed twice: remove one entry", issuer.url)));
        }
        issuers.push(issuer);
    }
    if let Some(folder) = &config.oidc_kubernetes_dir {
        let server = protected(&config.oidc_kubernetes_url).map_err(invalid("oidc_kubernetes_url"))?;
        let url = kubernetes_issuer(folder).map_err(invalid("oidc_kubernetes_dir"))?;
        let keys = Location::Kubernetes(format!("{}/openid/v1/jwks", server.trim_end_matches('/')), folder.clone());
        find_or_add(&mut issuers, url, Some(keys)).is_kubernetes = true;
    }
    if let Some(url) = &config.console_sso_issuer {
        let url = protected(url).map_err(invalid("console_sso_issuer"))?;
        find_or_add(&mut issuers, url, None).is_for_sign_on = true;
    }
    Ok(issuers)
}

/// An entry in `oidc_issuers` decides where the keys are, even if another setting names the same issuer.
fn find_or_add(issuers: &mut Vec<IssuerSettings>, url: String, keys: Option<Location>) -> &mut IssuerSettings {
    let at = issuers.iter().position(|issuer| issuer.url == url).unwrap_or(issuers.len());
    if at == issuers.len() {
        issuers.push(IssuerSettings { url, keys, ..IssuerSettings::default() });
    }
    &mut issuers[at]
}

/// Parses `URL`, `URL=JWKS-URL` or `URL=FILE`.
fn parse(entry: &str) -> Result<IssuerSettings, String> {
    let Some((url, keys)) = entry.split_once('=') else {
        return Ok(IssuerSettings { url: protected(entry)?, ..IssuerSettings::default() });
    };
    let keys = match trim_invisible(keys) {
        url if url.contains("://") => Location::Url(protected(url)?),
        file => read_text(Path::new(file)).map(|_| Location::File(file.into()))?,
    };
    Ok(IssuerSettings { url: trim_invisible(url).to_owned(), keys: Some(keys), ..IssuerSettings::default() })
}

fn kubernetes_issuer(folder: &Path) -> Result<String, String> {
    check_authority(&folder.join(KUBERNETES_AUTHORITY))?;
    issuer_of(&read_text(&folder.join(KUBERNETES_TOKEN))?).map_err(|refusal| refusal.to_string())
}

fn sign_on_settings(config: &Config) -> Result<Option<SignOnSettings>, StartError> {
    let missing = |setting| Err(invalid(setting)("single sign-on requires this setting".to_owned()));
    let client_id = match (&config.console_sso_issuer, &config.console_sso_client_id) {
        (None, None) => return Ok(None),
        (None, Some(_)) => return missing("console_sso_issuer"),
        (Some(_), None) => return missing("console_sso_client_id"),
        (Some(_), Some(id)) => trim_invisible(id).to_owned(),
    };
    let secret_file = config.console_sso_client_secret_file.clone();
    if let Some(file) = &secret_file {
        read_text(file).map_err(invalid("console_sso_client_secret_file"))?;
    }
    if let Some(origin) = &config.console_sso_origin {
        protected(origin).map_err(invalid("console_sso_origin"))?;
    }
    Ok(Some(SignOnSettings { client_id, secret_file, scopes: config.console_sso_scopes.clone() }))
}

fn check_authority(file: &Path) -> Result<(), String> {
    trusting(Outgoing::default(), &read_text(file)?).map(drop)
}

fn protected(url: &str) -> Result<String, String> {
    match trim_invisible(url) {
        url if is_protected_url(url) => Ok(url.to_owned()),
        url => Err(format!(
            "`{}` must be an https URL without a password; http is allowed only for this machine",
            masked_address(url)
        )),
    }
}

fn invalid(setting: &'static str) -> impl Fn(String) -> StartError {
    move |why| StartError::Oidc { setting, why }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listing(entries: &[&str]) -> Config {
        Config { oidc_issuers: entries.iter().map(|entry| (*entry).to_owned()).collect(), ..Config::default() }
    }

    #[test]
    fn a_wrong_setting_stops_the_start_and_is_named() {
        for (config, expected) in [
            (listing(&["http://issuer.test"]), "`oidc_issuers`: `http://issuer.test` must be an https URL"),
            (listing(&["https://issuer.test=http://keys.test"]), "`http://keys.test` must be an https URL"),
            (listing(&["https://issuer.test=/nowhere"]), "cannot read /nowhere"),
            (listing(&["https://issuer.test", " https://issuer.test"]), "is listed twice"),
            (Config { oidc_kubernetes_dir: Some("/nowhere".into()), ..listing(&[]) }, "`oidc_kubernetes_dir`"),
            (Config { console_sso_client_id: Some("a".into()), ..listing(&[]) }, "`console_sso_issuer`"),
            (Config { session_duration: Duration::ZERO, ..listing(&[]) }, "between 2s and 12h"),
        ] {
            let error = check(&config).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn two_settings_that_name_one_issuer_share_its_keys() {
        let listed = listing(&["https://issuer.test=https://keys.test/?a=b"]);
        let config = Config { console_sso_issuer: Some("https://issuer.test".to_owned()), ..listed };
        let [issuer] = &issuer_settings(&config).unwrap()[..] else { panic!("expected one issuer") };
        assert!(issuer.is_for_sign_on);
        assert_eq!(issuer.keys, Some(Location::Url("https://keys.test/?a=b".to_owned())));
    }
}
