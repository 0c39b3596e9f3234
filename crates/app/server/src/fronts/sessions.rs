//! The exchange of tokens for sessions: its gRPC service, the tasks that fetch the issuers' keys, and its metrics.

use std::sync::Arc;

use parking_lot::Mutex;
use thalweg_access::{Access, AssumeRole, Peer};
use thalweg_controller::Topic;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1::session_service_server::{SessionService, SessionServiceServer};
use thalweg_proto::v1::{AssumeRoleRequest, AssumeRoleResponse};
use thalweg_types::Clock;
use tonic::{Request, Response, Status};

use super::{Front, FrontParts, HttpParts};
use crate::metrics::oidc::OidcMetrics;

/// The caller has not logged in, so its message may hold little more than the largest token.
const REQUEST_BYTES_MAX: usize = 24 * 1024;

pub(super) fn front(parts: &FrontParts<'_>) -> Front {
    let Some(HttpParts { access, .. }) = parts.http else { return Front::default() };
    let service = SessionServiceServer::new(Exchange { access: access.clone(), clock: parts.core.clock() });
    let mut front = Front::default()
        .service(service.max_decoding_message_size(REQUEST_BYTES_MAX))
        .metrics(Some("oidc"), OidcMetrics(access.clone()));
    let issuers = access.oidc().issuers();
    let by_issuer = Arc::new(Mutex::new(vec![None::<String>; issuers.len()]));
    for (nth, issuer) in issuers.iter().enumerate() {
        let problems = parts.core.controller().problems();
        let by_issuer = by_issuer.clone();
        front = front.task(issuer.clone().follow(move |problem| {
            let mut by_issuer = by_issuer.lock();
            by_issuer[nth] = problem;
            problems.set(Topic::Issuers, by_issuer.iter().flatten().cloned());
        }));
    }
    front
}

struct Exchange {
    access: Arc<Access>,
    clock: Arc<dyn Clock>,
}

#[tonic::async_trait]
impl SessionService for Exchange {
    async fn assume_role(&self, request: Request<AssumeRoleRequest>) -> Result<Response<AssumeRoleResponse>, Status> {
        let peer = request.extensions().get::<Peer>().copied();
        let AssumeRoleRequest { role, token } = request.into_inner();
        let role = Some(role.as_str()).filter(|role| !role.is_empty());
        let request = AssumeRole { token: &token, role, peer, action: "AssumeRole", duration: None };
        let session = self.access.assume_role(request).await.map_err(|refusal| {
            let reason = if refusal.is_retriable() { Reason::Unavailable } else { Reason::Unauthenticated };
            WireError::new(reason, refusal.to_string())
        })?;
        Ok(Response::new(AssumeRoleResponse {
            access_key_id: session.key,
            secret: session.secret,
            expires_ms: session.expires.0,
            lifetime_ms: session.expires.0.saturating_sub(self.clock.now().0),
            role: session.role,
        }))
    }
}
