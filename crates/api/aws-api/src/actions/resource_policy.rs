//! GetResourcePolicy, PutResourcePolicy and DeleteResourcePolicy, for streams and consumers.

use thalweg_access::Policy;
use thalweg_aws_protocol::error::excerpt;
use thalweg_aws_protocol::{ApiError, ErrorKind, Struct};
use thalweg_client::Edit;

use super::queues;
use crate::call::Call;
use crate::output::HandlerOutput;
use crate::resources::resource::Resource;
use crate::{Gateway, failure};

pub(crate) fn get(gateway: &Gateway, call: &Call, input: &Struct) -> Result<HandlerOutput, ApiError> {
    let resource = named(gateway, call, input)?;
    Ok(Struct::new().with("Policy", resource.policy().unwrap_or("{}")).into())
}

pub(crate) async fn put(gateway: &Gateway, call: &Call, input: &Struct) -> Result<HandlerOutput, ApiError> {
    let text = input.text("Policy").unwrap_or("");
    let policy = Policy::parse_new(text);
    let policy = policy.map_err(|error| ApiError::new(ErrorKind::InvalidArgument, error.to_string()))?;
    let resource = named(gateway, call, input)?;
    let answer = change(gateway, call, resource, Edit::Set(text.to_owned())).await?;
    let not_judged = policy.not_judged(&call.account);
    if !not_judged.is_empty() {
        let not_judged = excerpt(Vec::from_iter(not_judged).join("; "));
        let resource = input.text("ResourceARN").unwrap_or("");
        tracing::warn!(resource, not_judged, "a resource policy has elements that this cluster does not evaluate");
    }
    Ok(answer)
}

pub(crate) async fn delete(gateway: &Gateway, call: &Call, input: &Struct) -> Result<HandlerOutput, ApiError> {
    let resource = named(gateway, call, input)?;
    if resource.policy().is_none() {
        let text = format!("No resource policy found for resource {}", input.text("ResourceARN").unwrap_or(""));
        return Err(ApiError::new(ErrorKind::ResourceNotFound, text));
    }
    change(gateway, call, resource, Edit::Clear).await
}

fn named(gateway: &Gateway, call: &Call, input: &Struct) -> Result<Resource, ApiError> {
    queues::find::check_not_named(gateway, call, input)?;
    Resource::of(gateway, call, input)
}

async fn change(gateway: &Gateway, call: &Call, of: Resource, policy: Edit<String>) -> Result<HandlerOutput, ApiError> {
    let changed = of.set_policy(gateway, policy).await;
    changed.map(|()| HandlerOutput::Empty).map_err(|error| failure::of_call(call, &error))
}
