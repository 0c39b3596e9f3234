//! The step *authorize* for Kinesis requests: the operation is the action, and a refusal has the text of the service.

use thalweg_access::{Denial, NotAuthorized};
use thalweg_aws_protocol::{ApiError, ErrorKind, Struct};
use thalweg_proto::grant::Granted;

use super::permit::{self, Revocation};
use crate::Gateway;
use crate::call::Call;
use crate::resources::freshness::bring_up_to_date;
use crate::resources::subject::{ResourceNames, Subject};

/// Refuses a request whose caller is not authorized. If the request names something that the catalog does not have, the
/// catalog is brought up to date first.
pub(crate) async fn authorize(gateway: &Gateway, call: &Call, input: &Struct) -> Result<(), ApiError> {
    let Subject { resources, .. } = authorized(gateway, call, input).await?;
    permit::grant(resources.stream_name.as_ref().map_or(Granted::Action(&call.operation), Granted::Stream));
    Ok(())
}

/// Resolves when the request would no longer be authorized. The handler reports a resource that was deleted.
pub(crate) fn revocation(gateway: &Gateway, call: &Call, input: &Struct) -> Revocation {
    let names = ResourceNames::of(gateway, call, input);
    let (front, open) = (gateway.clone(), call.clone());
    permit::revocation(gateway, call, move || {
        let known = names.in_catalog(&open, &front.catalog());
        if known.lacks_a_policy() { Ok(()) } else { decide(&front, &open, &known) }
    })
}

async fn authorized(gateway: &Gateway, call: &Call, input: &Struct) -> Result<Subject, ApiError> {
    let names = ResourceNames::of(gateway, call, input);
    let known = names.in_catalog(call, &gateway.catalog());
    if let Some(queue) = &known.queue {
        call.about.get_or_init(|| format!("queue {queue}"));
    }
    match decide(gateway, call, &known) {
        Ok(()) if known.is_complete => return Ok(known),
        // A stream or consumer that is missing here may have a policy that allows the request.
        Err(refused) if refused.denial == Denial::NotAllowed && known.lacks_a_policy() => {}
        Err(refused) => return Err(denied(gateway, call, &known, &refused)),
        Ok(()) => {}
    }
    bring_up_to_date(gateway).await?;
    let known = names.in_catalog(call, &gateway.catalog());
    decide(gateway, call, &known).map_err(|refused| denied(gateway, call, &known, &refused))?;
    Ok(known)
}

fn decide(gateway: &Gateway, call: &Call, subject: &Subject) -> Result<(), NotAuthorized> {
    let Some(caller) = call.caller() else { return Ok(()) };
    gateway.access().authorize(&caller, &[&[&*call.operation]], &subject.resources)?;
    let only_looks = ["Describe", "List"].iter().any(|verb| call.operation.starts_with(verb));
    subject.queue.iter().filter(|_| !only_looks).try_for_each(|queue| gateway.access().authorize_group(&caller, queue))
}

/// The refusal names a stream only if the request does, or if a list would show it to the caller.
fn denied(gateway: &Gateway, call: &Call, subject: &Subject, refused: &NotAuthorized) -> ApiError {
    let resources = &subject.resources;
    let (account, operation, access_key) = (&call.account, &call.operation, &refused.key);
    let (resource, because) = match &refused.denial {
        Denial::ByPolicy { resource } => {
            (resource.as_deref(), "with an explicit deny in a resource-based policy".to_owned())
        }
        Denial::OtherGroup { .. } => (resources.stream_arn.as_deref(), format!("because {refused}")),
        Denial::NotAllowed => (
            resources.consumer_arn.as_deref().or(resources.stream_arn.as_deref()),
            format!("because no identity-based policy allows the kinesis:{operation} action"),
        ),
    };
    let is_listed = |stream| permit::is_listed(gateway, call, "ListStreams", stream);
    let alias = subject.alias.as_deref().filter(|_| !resources.stream_name.as_ref().is_some_and(is_listed));
    let text = format!(
        "User: arn:aws:iam::{account}:user/{access_key} is not authorized to perform: kinesis:{operation} on resource: \
         {} {because}",
        alias.or(resource).unwrap_or("*")
    );
    ApiError::new(ErrorKind::AccessDenied, text)
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use thalweg_access::{Auth, Caller};
    use thalweg_aws_protocol::Operation;
    use thalweg_aws_protocol::token::{Listing, PageToken, ShardIteratorToken};
    use thalweg_catalog::Catalog;
    use thalweg_types::{StreamName, UnixMillis};

    use super::*;
    use crate::testing;

    const DENY: &str = r#"{"Statement":{"Effect":"Deny","Principal":"*","Action":"kinesis:*",
        "Resource":"arn:aws:kinesis:us-east-1:000000000000:stream/orders*"}}"#;
    const STREAM: &str = "arn:aws:kinesis:us-east-1:000000000000:stream/orders";
    const CONSUMER: &str = "arn:aws:kinesis:us-east-1:000000000000:stream/orders/consumer/reader:9";

    fn is_denied(gateway: &Gateway, operation: Operation, region: &str, input: &Struct) -> bool {
        let call = testing::call(operation, region);
        let subject = ResourceNames::of(gateway, &call, input).in_catalog(&call, &gateway.catalog());
        decide(gateway, &call, &subject).is_err()
    }

    #[tokio::test]
    async fn a_streams_policy_binds_by_whichever_way_the_stream_is_named() {
        let gateway = testing::gateway(testing::catalog(Some(DENY), None, json!("unlimited")), Auth::Required);
        let free = testing::gateway(testing::catalog(None, None, json!("unlimited")), Auth::Required);
        let key = gateway.token_key().unwrap();
        let (stream, issued) = (thalweg_types::StreamId(7), UnixMillis(1_000_000));
        let page = PageToken {
            listing: Listing::Shards,
            stream: Some(stream),
            after: "shardId-000000000000".to_owned(),
            detail: vec![2, 0, 0, 0, 0, 0, 0, 0, 0],
            issued,
        };
        let position = thalweg_aws_protocol::token::TokenPosition::TrimHorizon;
        let iterator = ShardIteratorToken { stream, shard: thalweg_types::ShardId(0), position, issued };
        let ways = [
            (Operation::PutRecord, Struct::new().with("StreamName", "orders")),
            (Operation::PutRecord, Struct::new().with("StreamARN", STREAM)),
            (Operation::TagResource, Struct::new().with("ResourceARN", STREAM)),
            (Operation::ListTagsForResource, Struct::new().with("ResourceARN", CONSUMER)),
            (Operation::SubscribeToShard, Struct::new().with("ConsumerARN", CONSUMER)),
            (Operation::GetRecords, Struct::new().with("ShardIterator", iterator.seal(&key))),
            (Operation::ListShards, Struct::new().with("NextToken", page.seal(&key))),
        ];
        for (operation, input) in ways {
            for region in ["us-east-1", "eu-west-1"] {
                assert!(is_denied(&gateway, operation, region, &input), "{operation} {region} {input:?}");
                assert!(!is_denied(&free, operation, region, &input), "{operation} {region} {input:?}");
            }
        }
    }

    #[tokio::test]
    async fn a_consumers_policy_binds_by_its_arn_and_by_its_name() {
        let gateway = testing::gateway(testing::catalog(None, Some(DENY), json!("unlimited")), Auth::Required);
        let by_name = Struct::new().with("StreamARN", STREAM).with("ConsumerName", "reader");
        assert!(is_denied(&gateway, Operation::DeregisterStreamConsumer, "us-east-1", &by_name));
        let by_arn = Struct::new().with("ConsumerARN", CONSUMER);
        assert!(is_denied(&gateway, Operation::DeregisterStreamConsumer, "us-east-1", &by_arn));
        let of_other = Struct::new().with("StreamARN", STREAM).with("ConsumerName", "other");
        assert!(!is_denied(&gateway, Operation::RegisterStreamConsumer, "us-east-1", &of_other));
    }

    fn refused(gateway: &Gateway, operation: Operation, input: &Struct) -> Option<String> {
        let call = Call { principal: Some("bound".to_owned()), ..testing::call(operation, "us-east-1") };
        let subject = ResourceNames::of(gateway, &call, input).in_catalog(&call, &gateway.catalog());
        decide(gateway, &call, &subject).err().and_then(|refused| denied(gateway, &call, &subject, &refused).message)
    }

    #[tokio::test]
    async fn a_restricted_key_may_only_what_it_or_a_policy_allows() {
        let (named, nothing) = (Struct::new().with("StreamName", "orders"), Struct::new());
        let silent = testing::gateway(testing::catalog(None, None, json!("unlimited")), Auth::Required);
        assert_eq!(refused(&silent, Operation::ListStreams, &nothing), None, "its own pattern says so");
        assert_eq!(refused(&silent, Operation::ListShards, &named), None);
        let said = |operation: Operation, resource: &str| {
            let (user, action) = ("arn:aws:iam::000000000000:user/bound", format!("kinesis:{operation}"));
            Some(format!(
                "User: {user} is not authorized to perform: {action} on resource: {resource} because no \
                 identity-based policy allows the {action} action"
            ))
        };
        assert_eq!(refused(&silent, Operation::GetShardIterator, &named), said(Operation::GetShardIterator, STREAM));
        assert_eq!(refused(&silent, Operation::DescribeLimits, &nothing), said(Operation::DescribeLimits, "*"));
        let unknown = Struct::new().with("StreamName", "unknown");
        let arn = "arn:aws:kinesis:us-east-1:000000000000:stream/unknown";
        for operation in [Operation::CreateStream, Operation::DescribeStream] {
            assert_eq!(refused(&silent, operation, &unknown), said(operation, arn), "whether it is there or not");
        }
        for unreadable in [Struct::new().with("ShardIterator", "x"), Struct::new().with("StreamARN", "x")] {
            assert!(refused(&silent, Operation::GetRecords, &unreadable).is_some());
        }

        let allow = |action: &str| {
            format!(
                r#"{{"Statement":{{"Effect":"Allow","Principal":{{"AWS":
                "arn:aws:iam::000000000000:user/bound"}},"Action":"kinesis:{action}"}}}}"#
            )
        };
        let reads = allow("Get*");
        let reader = testing::gateway(testing::catalog(Some(&reads), None, json!("unlimited")), Auth::Required);
        assert_eq!(refused(&reader, Operation::GetShardIterator, &named), None);
        assert!(refused(&reader, Operation::PutRecord, &named).is_some());
        let subscribes = allow("SubscribeToShard");
        let consumer = Struct::new().with("ConsumerARN", CONSUMER);
        for (of_stream, of_consumer) in [(Some(&*subscribes), None), (None, Some(&*subscribes))] {
            let catalog = testing::catalog(of_stream, of_consumer, json!("unlimited"));
            let gateway = testing::gateway(catalog, Auth::Required);
            assert_eq!(refused(&gateway, Operation::SubscribeToShard, &consumer), None, "either's policy may allow it");
        }
        let catalog = testing::catalog(Some(DENY), Some(&subscribes), json!("unlimited"));
        let denied = testing::gateway(catalog, Auth::Required);
        assert!(refused(&denied, Operation::SubscribeToShard, &consumer).is_some(), "a deny outweighs it");
        assert!(refused(&denied, Operation::ListShards, &named).is_some(), "and what the key itself allows");
    }

    fn caller(key: &str) -> Caller {
        Caller::new(key, None)
    }

    /// The catalog, with a key that is limited to streams with these names.
    fn with_limited_key(catalog: Catalog, streams: &[&str], allowed: serde_json::Value) -> Catalog {
        let mut catalog = serde_json::to_value(catalog).unwrap();
        catalog["access_keys"]["limited"] =
            json!({ "id": "limited", "secret": "s", "created_at": 1, "streams": streams, "allowed": allowed });
        serde_json::from_value(catalog).unwrap()
    }

    #[tokio::test]
    async fn both_apis_decide_alike_about_every_operation_key_and_policy() {
        let statement = |effect: &str, action: &str| {
            Some(format!(r#"{{"Statement":{{"Effect":"{effect}","Principal":"*","Action":"kinesis:{action}"}}}}"#))
        };
        let policies = [None, statement("Deny", "Put*"), statement("Allow", "Get*"), Some("unreadable".to_owned())];
        let orders: StreamName = "orders".parse().unwrap();
        let named = Struct::new().with("StreamName", "orders");
        for policy in &policies {
            let catalog = testing::catalog(policy.as_deref(), None, json!("unlimited"));
            let catalog = with_limited_key(catalog, &["ord*"], json!(["Put*"]));
            let gateway = testing::gateway(catalog, Auth::Required);
            for (key, operation) in ["someone", "bound", "limited"]
                .iter()
                .flat_map(|key| Operation::ALL.iter().map(move |one| (*key, *one)))
            {
                let call = Call { principal: Some(key.to_owned()), ..testing::call(operation, "us-east-1") };
                let subject = ResourceNames::of(&gateway, &call, &named).in_catalog(&call, &gateway.catalog());
                let by_kinesis = decide(&gateway, &call, &subject).is_ok();
                let by_name = gateway.access().resources(Some(&orders), None);
                let by_grpc = gateway.access().authorize(&caller(key), &[&[operation.name()]], &by_name).is_ok();
                assert_eq!(by_kinesis, by_grpc, "{key} {operation} {policy:?}");
            }
        }
    }

    /// The error for a stream or shard that this node does not know, and the number of rounds that it
    /// cost. No controller answers the rounds.
    async fn told(policy: Option<&str>, key: &str, operation: Operation, input: Struct) -> (ErrorKind, u64) {
        let gateway = testing::gateway(testing::catalog(policy, None, json!("unlimited")), Auth::Required);
        let call = Call { principal: Some(key.to_owned()), ..testing::call(operation, "us-east-1") };
        let refused = authorize(&gateway, &call, &input).await.unwrap_err();
        (refused.kind, gateway.freshness().rounds_started())
    }

    #[tokio::test(start_paused = true)]
    async fn who_may_not_ask_costs_the_cluster_no_round() {
        const DENY: &str = r#"{"Statement":{"Effect":"Deny","Principal":"*","Action":"kinesis:*",
            "Resource":"arn:aws:kinesis:us-east-1:000000000000:stream/orders"}}"#;
        let shard = || Struct::new().with("StreamName", "orders").with("ShardId", "shardId-000000000009");
        let denied = (ErrorKind::AccessDenied, 0);
        assert_eq!(told(Some(DENY), "someone", Operation::GetShardIterator, shard()).await, denied);
        assert_eq!(
            told(None, "bound", Operation::GetShardIterator, shard()).await,
            denied,
            "the stream's policy is known"
        );
        assert_eq!(
            told(None, "someone", Operation::GetShardIterator, shard()).await,
            (ErrorKind::ServiceUnavailable, 1)
        );
        let stream = || Struct::new().with("StreamName", "unknown");
        let unsure = (ErrorKind::ServiceUnavailable, 1);
        assert_eq!(told(None, "bound", Operation::DescribeStream, stream()).await, unsure, "its policy may allow that");
    }
}
