//! Parses streams, shards, nodes and keys as people write them: with blanks around them, by number, by ARN.

use std::fmt;
use std::ops::Deref;
use std::str::FromStr;

use thalweg_aws_protocol::arn::{ResourceArn, StreamArn};
use thalweg_client::internal::successor_of;
use thalweg_client::{HashKey, NodeDescription, NodeId, NodeState, ShardId, StreamName};
use thalweg_types::{HashKeyError, ShardIdError, trim_invisible, visible};

/// A stream, given by its name or its ARN. The account of an ARN is checked by the connection, which
/// asks the cluster for its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamArg {
    name: StreamName,
    arn: Option<StreamArn>,
}

impl StreamArg {
    /// The ARN by which the stream was named, if it was.
    pub fn arn(&self) -> Option<&StreamArn> {
        self.arn.as_ref()
    }
}

impl FromStr for StreamArg {
    type Err = String;

    fn from_str(given: &str) -> Result<StreamArg, String> {
        let given = trim_invisible(given);
        if !given.starts_with("arn:") {
            let name = given.parse().map_err(|error: thalweg_types::StreamNameError| error.to_string())?;
            return Ok(StreamArg { name, arn: None });
        }
        match given.parse() {
            Ok(ResourceArn::Stream(arn)) => Ok(StreamArg { name: arn.stream.clone(), arn: Some(arn) }),
            Ok(ResourceArn::Consumer(arn)) => {
                Err(format!("this is the ARN of consumer `{}`; its stream is `{}`", arn.consumer, arn.stream.stream))
            }
            Err(_) => Err(format!(
                "`{}` is not a valid stream ARN; expected a value such as \
                 arn:aws:kinesis:us-east-1:000000000000:stream/orders",
                visible(given)
            )),
        }
    }
}

impl Deref for StreamArg {
    type Target = StreamName;

    fn deref(&self) -> &StreamName {
        &self.name
    }
}

impl fmt::Display for StreamArg {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.name.fmt(f)
    }
}

/// A shard: `shardId-000000000007`, or its number alone.
pub fn shard(given: &str) -> Result<ShardId, ShardIdError> {
    trim_invisible(given).parse()
}

/// A point of the hash space, in decimal.
pub fn hash_key(given: &str) -> Result<HashKey, HashKeyError> {
    trim_invisible(given).parse()
}

/// A node's id.
pub fn node(given: &str) -> Result<u64, String> {
    let given = trim_invisible(given);
    given.parse().map_err(|_| format!("`{}` is not a valid node ID; expected a number such as 3", visible(given)))
}

/// A node, given by its id or by the name of its host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodeArg {
    /// Its id.
    Id(NodeId),
    /// The host of its address, or the first label of it, such as the name of a pod.
    Host(String),
}

impl FromStr for NodeArg {
    type Err = String;

    fn from_str(given: &str) -> Result<NodeArg, String> {
        let given = trim_invisible(given);
        let is_host = given.contains(|c: char| c.is_ascii_alphabetic() || c == '.' || c == ':')
            && given.chars().all(|c| c.is_ascii_alphanumeric() || "-_.:[]".contains(c));
        match given.parse() {
            Ok(id) => Ok(NodeArg::Id(NodeId(id))),
            Err(_) if is_host => Ok(NodeArg::Host(given.to_ascii_lowercase())),
            Err(_) => Err(format!("`{}` is neither a node ID, such as 3, nor a host name", visible(given))),
        }
    }
}

impl NodeArg {
    /// The nodes that are meant: one for an id, and for a host all of its nodes. A node that does not respond is left out
    /// only if another one runs at its address, as after the loss of its disk.
    pub fn among(&self, nodes: &[NodeDescription]) -> Vec<NodeId> {
        let is_at = |address: &str, wanted: &str| {
            let address = address.to_ascii_lowercase();
            let host = address.rsplit_once(':').map_or(&*address, |(host, _)| host);
            [&*address, host, host.split('.').next().unwrap_or(host)].contains(&wanted)
        };
        let is_meant = |node: &&NodeDescription| match self {
            NodeArg::Id(id) => node.id == *id,
            NodeArg::Host(host) => {
                node.state != NodeState::Removed
                    && (is_at(&node.peer_address, host) || is_at(&node.public_address, host))
            }
        };
        let meant: Vec<&NodeDescription> = nodes.iter().filter(is_meant).collect();
        meant.iter().filter(|node| successor_of(node, meant.iter().copied()).is_none()).map(|node| node.id).collect()
    }
}

impl fmt::Display for NodeArg {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NodeArg::Id(id) => id.fmt(f),
            NodeArg::Host(host) => f.write_str(host),
        }
    }
}

/// The name of something that has no rules of its own here, such as an access key.
pub fn plain(given: &str) -> Result<String, String> {
    match trim_invisible(given) {
        "" => Err("the value must not be empty".to_owned()),
        name => Ok(name.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_is_named_by_its_name_or_its_arn_with_blanks_around_it() {
        for given in ["orders", " orders\r\n", "arn:aws:kinesis:eu-west-1:123456789012:stream/orders "] {
            let stream: StreamArg = given.parse().unwrap();
            assert_eq!(stream.as_str(), "orders", "{given:?}");
            assert_eq!(stream.arn().is_some(), given.starts_with("arn:"));
        }
    }

    #[test]
    fn what_names_no_stream_is_refused_with_what_it_is() {
        let refusal = |given: &str| given.parse::<StreamArg>().unwrap_err();
        assert!(refusal("or\u{200b}ders").contains("invalid stream name `or\\u{200b}ders`"));
        let consumer = refusal("arn:aws:kinesis:eu-west-1:123456789012:stream/orders/consumer/billing:1598877600");
        assert_eq!(consumer, "this is the ARN of consumer `billing`; its stream is `orders`");
        assert!(refusal("arn:aws:s3:::orders").contains("is not a valid stream ARN; expected a value such as"));
    }

    #[test]
    fn a_node_is_named_by_its_id_and_all_nodes_of_a_host_by_its_name() {
        let node = |id: u64, host: &str, connected| {
            let at = |port: u16| format!("{host}:{port}");
            NodeDescription { id: NodeId(id), public_address: at(4567), peer_address: at(4568), connected, ..unnamed() }
        };
        let nodes = [
            node(7, "s-1.s-nodes.default.svc", true),
            node(8, "s-1.s-nodes.default.svc", false),
            node(9, "s-10", true),
            node(10, "s-3", true),
            node(11, "s-3", true),
            node(12, "s-4", false),
            node(14, "s-5", true),
            NodeDescription { peer_address: "s-5:5568".to_owned(), ..node(15, "s-5", false) },
        ];
        let meant = |given: &str| -> Vec<u64> {
            given.parse::<NodeArg>().unwrap().among(&nodes).iter().map(|node| node.0).collect()
        };
        for given in ["7", " s-1\n", "S-1.s-nodes.default.svc", "s-1.s-nodes.default.svc:4568"] {
            assert_eq!(meant(given), [7], "{given:?}");
        }
        assert_eq!((meant("8"), meant("s-10"), meant("s-2"), meant("13")), (vec![8], vec![9], vec![], vec![]));
        assert_eq!((meant("s-3"), meant("s-4")), (vec![10, 11], vec![12]));
        assert_eq!(meant("s-5"), [14, 15], "the second node of the host is restarting");
        assert!(
            "".parse::<NodeArg>().is_err() && "-1".parse::<NodeArg>().is_err() && "a b".parse::<NodeArg>().is_err()
        );
    }

    fn unnamed() -> NodeDescription {
        NodeDescription {
            id: NodeId(0),
            public_address: String::new(),
            peer_address: String::new(),
            admin_address: String::new(),
            zone: String::new(),
            state: NodeState::Active,
            connected: true,
            replica_count: 0,
            leader_count: 0,
            controller_voter: false,
            present_replica_count: None,
            problems: Vec::new(),
            is_excluded: false,
            dependent_shards: 0,
        }
    }

    #[test]
    fn shards_are_named_in_full_or_by_their_number() {
        for given in ["7", "shardId-7", "shardId-000000000007", "\tshardId-000000000007\r"] {
            assert_eq!(shard(given), Ok(ShardId(7)), "{given:?}");
        }
        assert!(shard("seven").is_err() && node("x").is_err() && plain(" \r").is_err());
        assert_eq!((hash_key(" 12"), node(" 3\n"), plain("AKIA\r")), (Ok(HashKey(12)), Ok(3), Ok("AKIA".to_owned())));
    }
}
