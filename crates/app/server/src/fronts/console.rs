//! The web console.

use thalweg_console::{Console, ConsoleMode, ConsoleParts};
use thalweg_memory::Purpose;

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
        access: access.clone(),
        clock: parts.core.clock(),
        video_memory: parts.core.host().memory().share(Purpose::VideoPlayback).clone(),
        web_origins: config.web_origins.clone(),
        certificate_names: Box::new(move || tls.as_ref().map(Tls::own_names).unwrap_or_default()),
    });
    Front::default().http(console.routes()).task(console.sweep())
}
