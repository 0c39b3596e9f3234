//! Finds the source of an import, and its credentials, as the tools of AWS do.
//!
//! Options come first, then what the import has saved, then the environment, and then the profile. So a shell whose
//! `AWS_ENDPOINT_URL` already points at the cluster still reaches the source.

use std::env;
use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use thalweg_cli::names;
use thalweg_cli::s3::{s3_access, variable};
use thalweg_import::{
    AwsApi, ImportError, KeySource, Origin, Profile, Progress, S3Access, Service, Source, service_url,
};
use thalweg_input::access_key;

use crate::exit::Failure;
use crate::names::StreamArg;

/// Where the source is.
#[derive(Args, Debug)]
pub(super) struct SourceArgs {
    /// Name or ARN of the source stream [default: the saved one, or else the same name]
    #[arg(long, value_name = "STREAM")]
    source: Option<StreamArg>,
    /// Region of the source [env: AWS_REGION] [default: the saved one, or that of the ARN or the profile]
    #[arg(long, alias = "region", value_name = "REGION", value_parser = names::plain)]
    source_region: Option<String>,
    /// URL of the source's Kinesis API [env: AWS_ENDPOINT_URL_KINESIS, AWS_ENDPOINT_URL] [default: the saved one, or that
    /// of AWS]
    #[arg(long, value_name = "URL", value_parser = endpoint)]
    source_endpoint: Option<String>,
    /// AWS profile with the credentials for the source [env: AWS_PROFILE] [default: AWS_ACCESS_KEY_ID and
    /// AWS_SECRET_ACCESS_KEY, or else the default profile]
    #[arg(long, alias = "profile", value_name = "NAME", value_parser = names::plain)]
    source_profile: Option<String>,
}

/// The source and its credentials.
pub(super) struct SourceSettings {
    origin: Origin,
    access: S3Access,
}

/// Parses the URL of a service. A guessed scheme could send a session token without encryption.
pub(super) fn endpoint(given: &str) -> Result<String, String> {
    let url = names::plain(given)?;
    if url.contains("://") { Ok(url) } else { Err("begin the URL with http:// or https://".to_owned()) }
}

impl SourceArgs {
    pub(super) fn resolve(&self, target: &StreamArg, saved: Option<&Origin>) -> Result<SourceSettings, Failure> {
        let named = self
            .source_profile
            .clone()
            .or_else(|| ["AWS_PROFILE", "AWS_DEFAULT_PROFILE"].into_iter().find_map(variable));
        let profile = AwsProfile::read(named.as_deref().unwrap_or("default"));
        let mut access = s3_access(None)?;
        let has_key = access.key_id.is_some() && access.secret.is_some();
        let has_role = matches!(access.key_source, Some(KeySource::WebIdentity { .. }));
        if self.source_profile.is_some() || !has_key {
            access = S3Access { key_id: None, secret: None, token: None, ..access };
            if self.source_profile.is_some() || !has_role {
                access.key_source = Some(profile.key_source(named.is_some())?);
            }
        }
        let given = self.source.as_ref().or(saved.is_none().then_some(target));
        let arn = given.and_then(StreamArg::arn);
        let stream = arn.map(ToString::to_string).or_else(|| Some(given?.local().to_owned()));
        let in_environment = ["AWS_ENDPOINT_URL_KINESIS", "AWS_ENDPOINT_URL"].into_iter().find_map(variable);
        let endpoint = match (self.source_endpoint.clone(), saved, in_environment) {
            (Some(url), _, _) | (None, None, Some(url)) => Some(url),
            (None, Some(saved), _) => saved.endpoint.clone(),
            (None, None, None) => profile.kinesis_endpoint()?,
        };
        let region = (self.source_region.clone())
            .or_else(|| Some(arn?.region.clone()))
            .or_else(|| Some(saved?.region.clone()))
            .or_else(|| access.region.clone())
            .or_else(|| profile.setting("region"))
            .or_else(|| endpoint.as_ref().map(|_| "us-east-1".to_owned()))
            .ok_or_else(|| {
                Failure::usage("the source's region is unknown: specify --source-region, or set AWS_REGION")
            })?;
        if let Some(url) =
            endpoint.as_deref().map(service_url).transpose().map_err(|it| Failure::usage(it.to_string()))?
            && (!url.username().is_empty() || url.password().is_some())
        {
            return Err(Failure::usage(
                "the source's endpoint is saved in the cluster, so it must not contain a login",
            ));
        }
        let stream = stream.or_else(|| Some(saved?.stream.clone())).expect("a stream is given or saved");
        access.region = Some(region.clone());
        Ok(SourceSettings { origin: Origin { stream, region, endpoint }, access })
    }
}

impl SourceSettings {
    pub(super) fn kinesis(&self, progress: &Arc<Progress>) -> Result<Source, ImportError> {
        let access = S3Access { endpoint: self.origin.endpoint.clone(), ..self.access.clone() };
        Ok(Source::new(self.origin.clone(), Service::new(AwsApi::KINESIS, access, progress.clone())?))
    }

    /// Emulators serve all APIs at one endpoint, but AWS does not. `AWS_ENDPOINT_URL_DYNAMODB` is ignored, because it
    /// points at the cluster as soon as the first application has moved.
    pub(super) fn dynamodb(&self, given: Option<&str>, progress: &Arc<Progress>) -> Result<Service, ImportError> {
        let shared =
            self.origin.endpoint.clone().filter(|url| !url.contains(".amazonaws.") && !url.contains(".api.aws"));
        let endpoint = given.map(str::to_owned).or(shared);
        Service::new(AwsApi::DYNAMODB, S3Access { endpoint, ..self.access.clone() }, progress.clone())
    }
}

/// A file of AWS, and the section that a profile has in it.
#[derive(Clone)]
struct Section {
    path: PathBuf,
    text: String,
    name: String,
}

impl Section {
    /// A missing file has no sections.
    fn read(path_variable: &str, file: &str, name: String) -> Section {
        let usual = || env::home_dir().unwrap_or_default().join(".aws").join(file);
        let path = variable(path_variable).map_or_else(usual, PathBuf::from);
        let text = std::fs::read(&path).ok().and_then(|bytes| access_key::decode(&bytes).ok()).unwrap_or_default();
        Section { path, text, name }
    }

    fn is_heading(&self, line: &str) -> bool {
        line.trim()
            .strip_prefix('[')
            .and_then(|rest| rest.split_once(']'))
            .is_some_and(|(name, _)| name.trim() == self.name)
    }

    fn exists(&self) -> bool {
        self.text.lines().any(|line| self.is_heading(line))
    }

    /// The names and values. A name keeps its indentation, which marks a nested setting.
    fn settings(&self) -> impl Iterator<Item = (&str, &str)> {
        let lines = self.text.lines().skip_while(|line| !self.is_heading(line)).skip(1);
        let lines = lines.take_while(|line| !line.trim_start().starts_with('['));
        let settings = lines.filter(|line| !line.starts_with(['#', ';'])).filter_map(|line| line.split_once('='));
        settings.map(|(name, value)| (name.trim_end(), value.trim()))
    }

    fn setting(&self, name: &str) -> Option<String> {
        self.settings().find(|(given, _)| *given == name).map(|(_, value)| value.to_owned())
    }

    fn nested_setting(&self, parent: &str, name: &str) -> Option<String> {
        let following = self.settings().skip_while(|(given, _)| *given != parent).skip(1);
        let mut nested = following.take_while(|(given, _)| given.starts_with(char::is_whitespace));
        nested.find(|(given, _)| given.trim_start() == name).map(|(_, value)| value.to_owned())
    }

    fn key(&self) -> Option<KeySource> {
        let profile = || Profile { file: self.path.clone().into(), name: self.name.clone() };
        access_key::of_profile(&self.text, &self.name).map(|_| KeySource::Profile(profile()))
    }
}

struct AwsProfile {
    credentials: Section,
    config: Section,
}

impl AwsProfile {
    fn read(name: &str) -> AwsProfile {
        let in_config = if name == "default" { name.to_owned() } else { format!("profile {name}") };
        AwsProfile {
            credentials: Section::read("AWS_SHARED_CREDENTIALS_FILE", "credentials", name.to_owned()),
            config: Section::read("AWS_CONFIG_FILE", "config", in_config),
        }
    }

    fn setting(&self, name: &str) -> Option<String> {
        self.credentials.setting(name).or_else(|| self.config.setting(name))
    }

    /// The endpoint in the profile's `services` section, or else the one for all services.
    fn kinesis_endpoint(&self) -> Result<Option<String>, Failure> {
        let Some(name) = self.setting("services") else { return Ok(self.setting("endpoint_url")) };
        let services = Section { name: format!("services {name}"), ..self.config.clone() };
        if !services.exists() {
            return Err(Failure::usage(format!(
                "the AWS profile refers to the section [{}], which is not in {}: add it, or specify --source-endpoint",
                thalweg_types::visible(&services.name),
                services.path.display()
            )));
        }
        Ok(services.nested_setting("kinesis", "endpoint_url").or_else(|| self.setting("endpoint_url")))
    }

    /// The AWS CLI handles single sign-on, assumed roles, and the roles of instances and containers.
    fn key_source(&self, is_named: bool) -> Result<KeySource, Failure> {
        let name = &self.credentials.name;
        let exists = self.credentials.exists() || self.config.exists();
        if is_named && !exists {
            return Err(Failure::usage(format!(
                "there is no AWS profile `{}` in {} or {}",
                thalweg_types::visible(name),
                self.credentials.path.display(),
                self.config.path.display()
            )));
        }
        let process = || self.setting("credential_process").map(KeySource::Process);
        let own = self.credentials.key().or_else(process).or_else(|| self.config.key());
        let option = if exists { format!(" --profile '{}'", name.replace('\'', r"'\''")) } else { String::new() };
        let of_cli = KeySource::Process(format!("aws configure export-credentials --format process{option}"));
        Ok(own.filter(|_| self.setting("role_arn").is_none()).unwrap_or(of_cli))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn profile(credentials: &str, config: &str) -> AwsProfile {
        let section =
            |file: &str, text: &str, name: &str| Section { path: file.into(), text: text.into(), name: name.into() };
        let credentials = section("credentials", credentials, "prod");
        AwsProfile { credentials, config: section("config", config, "profile prod") }
    }

    fn key_source(credentials: &str, config: &str) -> Result<KeySource, Failure> {
        profile(credentials, config).key_source(true)
    }

    #[test]
    fn the_endpoint_of_kinesis_in_a_services_section_comes_before_the_general_one() {
        let endpoint = |services: &str| {
            profile("", &format!("[profile prod]\nservices = local\nendpoint_url = all\n{services}")).kinesis_endpoint()
        };
        let both = "[services local]\ns3 =\n  endpoint_url = s3\nkinesis =\n# a = b\n  endpoint_url = own";
        assert_eq!(endpoint(both).unwrap().unwrap(), "own");
        assert_eq!(endpoint("[services local]\nkinesis =\ns3 =\n  endpoint_url = s3").unwrap().unwrap(), "all");
        assert!(endpoint("[services other]").unwrap_err().to_string().contains("[services local]"));
    }

    #[test]
    fn a_profile_uses_its_key_or_its_program_and_leaves_everything_else_to_the_aws_cli() {
        let key = "[prod]\naws_access_key_id = a\naws_secret_access_key = b";
        let of_cli = KeySource::Process("aws configure export-credentials --format process --profile 'prod'".into());
        assert!(matches!(key_source(key, "").unwrap(), KeySource::Profile(profile) if profile.name == "prod"));
        assert_eq!(key_source(key, "[profile prod]\nrole_arn = r").unwrap(), of_cli);
        assert_eq!(
            key_source("", "[profile prod]\nsso_session = s\n[default]\ncredential_process = x").unwrap(),
            of_cli
        );
        let process = key_source("", "[profile prod]\r\ncredential_process = vault --role=a\r\n");
        assert_eq!(process.unwrap(), KeySource::Process("vault --role=a".into()));
        assert!(key_source("[production]", "[prod]").unwrap_err().to_string().contains("no AWS profile `prod`"));
    }
}
