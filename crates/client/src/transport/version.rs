//! Keeps a request from a node that would ignore one of its fields.
//!
//! A node refuses a method that it does not know, but skips an unknown field and carries out the rest: it would create a
//! group without its filter, or move all shards instead of one. So such a request first asks the node for its feature
//! level, on the same connection.

use thalweg_catalog::FeatureLevel;
use thalweg_proto::errors::{Reason, is_unknown_method, not_upgraded};
use thalweg_proto::v1;
use tonic::{Response, Status};

use crate::transport::retry::{CallChannel, is_broken_connection};
use crate::transport::stub;

/// The level of the first version that knows a field, and what the field asks for, in the plural.
pub(crate) type Needs = Option<(FeatureLevel, &'static str)>;

/// Returns the channel, unless its node is older than a request `needs`.
pub(crate) async fn checked(channel: CallChannel, needs: Needs) -> Result<CallChannel, Status> {
    match needs {
        Some((level, what)) if !has_level(&channel, level).await? => Err(not_upgraded(Reason::InUse, what).into()),
        _ => Ok(channel),
    }
}

/// The answer to a change. A node that does not know the method cannot carry out `what`, which is in the plural.
pub(crate) fn or_not_upgraded<T>(answer: Result<Response<T>, Status>, what: &str) -> Result<Response<T>, Status> {
    match answer {
        Err(status) if is_unknown_method(&status) => Err(not_upgraded(Reason::InUse, what).into()),
        answer => answer,
    }
}

/// The answer to a question. The cluster of a node that does not know the method has nothing of that kind.
pub(crate) fn or_default<T: Default>(answer: Result<Response<T>, Status>) -> Result<Response<T>, Status> {
    match answer {
        Err(status) if is_unknown_method(&status) => Ok(Response::new(T::default())),
        answer => answer,
    }
}

async fn has_level(channel: &CallChannel, level: FeatureLevel) -> Result<bool, Status> {
    let cluster = stub::cluster(channel.clone()).describe_cluster(v1::DescribeClusterRequest {}).await?.into_inner();
    // Versions below level 4 report no level. Level 2 added the account, and level 3 added functions.
    match (cluster.node_feature_level, level) {
        (0, FeatureLevel::NAMED_PEERS) => Ok(!cluster.kinesis_account.is_empty()),
        (0, FeatureLevel::JOBS) => {
            match stub::functions(channel.clone()).list_functions(v1::ListFunctionsRequest::default()).await {
                Err(status) if is_broken_connection(&status) => Err(status),
                answer => Ok(!answer.is_err_and(|status| is_unknown_method(&status))),
            }
        }
        (reported, _) => Ok(FeatureLevel::reported(reported) >= level),
    }
}
