//! The web console.

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use thalweg_console::{Console, ConsoleMode, ConsoleParts};
use thalweg_memory::Purpose;
use thalweg_types::trim_invisible;

use super::{Front, FrontParts, HttpParts};
use crate::tls::Tls;

pub(super) fn front(parts: &FrontParts<'_>) -> Front {
    let Some(HttpParts { config, access, tls, .. }) = parts.http.filter(|http| http.config.console != ConsoleMode::Off)
    else {
        return Front::default();
    };
    let tls = tls.cloned();
    let console = Console::new(ConsoleParts {
        mode: config.console,
        client: parts.calling.client.clone(),
        address: parts.calling.address.clone(),
        catalog: parts.core.controller().catalog(),
        change: parts.node.change.clone(),
        access: access.clone(),
        clock: parts.core.clock(),
        video_memory: parts.core.host().memory().share(Purpose::VideoPlayback).clone(),
        web_origins: config.web_origins.clone(),
        sign_on_origin: config
            .console_sso_origin
            .as_deref()
            .map(|url| trim_invisible(url).trim_end_matches('/').into()),
        random: || StdRng::from_os_rng().random(),
        certificate_names: Box::new(move || tls.as_ref().map(Tls::own_names).unwrap_or_default()),
    });
    Front::default().http(console.routes()).task(console.sweep())
}
