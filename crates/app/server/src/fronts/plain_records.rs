//! Plain records: the node packs and routes them for thin clients.

use thalweg_memory::Purpose;
use thalweg_record_api::plain_record_service;

use super::{Front, FrontParts};

pub(super) fn front(parts: &FrontParts<'_>) -> Front {
    let memory = parts.core.host().memory().share(Purpose::PlainRecords).clone();
    Front::default().service(plain_record_service(parts.node.clone(), memory))
}
