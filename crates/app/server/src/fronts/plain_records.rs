//! Plain records: the node packs and routes them for thin clients.

use thalweg_record_api::{Parts, plain_record_service};

use super::{Front, FrontParts};

pub(super) fn front(parts: &FrontParts<'_>) -> Front {
    Front::default().service(plain_record_service(Parts {
        client: parts.calling.client.clone(),
        catalog: parts.core.controller().catalog(),
        clock: parts.core.clock(),
        calls_end: parts.calls_end.clone(),
        room_bytes: parts.calling.plain_bytes,
    }))
}
