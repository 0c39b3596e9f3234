//! Makes the requests to all gRPC methods from their descriptors.

use std::collections::BTreeMap;

use thalweg_proto::{DESCRIPTORS, public_methods};

use super::walk::{Attempt, Expected, Message};
use super::world::Names;

/// Fields that say what a call is about. They have a name of A while another field is tried.
const SUBJECTS: [&str; 9] =
    ["name", "stream_name", "stream", "stream_id", "queue", "group", "function", "place", "not_started"];
/// Fields in which a name of B is enough for a refusal.
const REFERENCES: [&str; 9] = [
    "delivery",
    "trigger",
    "stream_name",
    "function",
    "place",
    "errors_place",
    "registry",
    "dead_letters",
    "not_started",
];
/// Methods that list what all streams have if their request is empty.
const LISTS: [&str; 7] =
    ["ListReaders", "ListStreams", "ListDeliveries", "ListTriggers", "ListQueues", "ListFunctions", "CompareReplicas"];
/// Lists that the names in a request only narrow.
const NARROWED: [&str; 2] = ["ListReaders", "CompareReplicas"];
/// Methods that any team may call, and that take no name.
const NAMELESS: [&str; 9] = [
    "AssumeRole",
    "ListEncryptionNotices",
    "ListStreams",
    "ListStreamTraffic",
    "ListQuotas",
    "ListFunctions",
    "DescribeCluster",
    "DescribeCaller",
    "DescribeEncryption",
];

/// A field with a text or with the id of a stream, and the numbers of the fields that lead to it.
struct Leaf {
    name: String,
    path: Vec<u64>,
}

pub(super) fn attempts(a: &Names, b: &Names) -> Vec<Attempt> {
    let files = Vec::from_iter(fields(DESCRIPTORS, 1).into_iter().filter(|file| text(file, 2) == "thalweg.v1"));
    let messages = files.iter().flat_map(|file| fields(file, 4));
    let messages = messages.map(|message| (format!(".thalweg.v1.{}", text(message, 1)), message)).collect();
    let (mut attempts, mut methods) = (Vec::new(), 0);
    for service in files.iter().flat_map(|file| fields(file, 6)) {
        for method in fields(service, 2) {
            let (name, leaves) = (text(method, 1), leaves(&messages, text(method, 2), &[]));
            let mut add = |member: &str, message, expected| {
                let is_narrowed = NARROWED.contains(&name) && expected == Expected::Denied;
                let expected = if is_narrowed { Expected::NoEntries } else { expected };
                let (operation, member) = (format!("{}/{name}", text(service, 1)), member.to_owned());
                attempts.push(Attempt { operation, member, message: Message::Grpc(message), expected });
            };
            let about = |team| Vec::from_iter(leaves.iter().flat_map(|leaf| leaf.usual(team)));
            add("all", about(b), if NAMELESS.contains(&name) { Expected::Harmless } else { Expected::Denied });
            if LISTS.contains(&name) {
                add("none", Vec::new(), Expected::OwnEntries);
            }
            for leaf in &leaves {
                // A preview of objects uses no function, and no place other than the registry.
                let is_used = REFERENCES.contains(&&*leaf.name)
                    && (name != "PreviewDelivery" || leaf.path.len() == 1 || leaf.name == "registry");
                // A later value of a field replaces an earlier one, and messages are merged.
                add(
                    &leaf.name,
                    [about(a), leaf.naming(b)].concat(),
                    if is_used { Expected::Denied } else { Expected::Harmless },
                );
            }
            methods += 1;
        }
    }
    assert_eq!(methods, public_methods().len());
    attempts
}

fn leaves(messages: &BTreeMap<String, &[u8]>, message: &str, path: &[u64]) -> Vec<Leaf> {
    const STRING: &[u8] = &[9];
    let of_field = |field: &[u8]| {
        let path = [path, &[take_number(&mut fields(field, 3)[0])]].concat();
        match text(field, 1) {
            name if fields(field, 5) == [STRING] || name == "stream_id" => vec![Leaf { name: name.to_owned(), path }],
            _ => leaves(messages, text(field, 6), &path),
        }
    };
    messages.get(message).into_iter().flat_map(|message| fields(message, 2)).flat_map(of_field).collect()
}

impl Leaf {
    /// The field as it is in a valid request of this team.
    fn usual(&self, team: &Names) -> Vec<u8> {
        match &*self.name {
            "member" | "partition_key" => nested(&self.path, b"k".to_vec()),
            "to" => nested(&self.path, b"s3://lake/x/".to_vec()),
            name if SUBJECTS.contains(&name) => self.naming(team),
            _ => Vec::new(),
        }
    }

    fn naming(&self, team: &Names) -> Vec<u8> {
        match self.path.split_last().filter(|_| self.name == "stream_id") {
            Some((field, outer)) => nested(outer, [number(field << 3), number(team.stream_id)].concat()),
            None => nested(&self.path, team.name.clone().into_bytes()),
        }
    }
}

fn nested(path: &[u64], content: Vec<u8>) -> Vec<u8> {
    path.iter().rfold(content, |inner, field| [number((field << 3) | 2), number(inner.len() as u64), inner].concat())
}

fn number(value: u64) -> Vec<u8> {
    if value < 0x80 { vec![value as u8] } else { [vec![value as u8 | 0x80], number(value >> 7)].concat() }
}

fn take_number(bytes: &mut &[u8]) -> u64 {
    let first = u64::from(bytes[0]);
    *bytes = &bytes[1..];
    if first < 0x80 { first } else { (first & 0x7f) | (take_number(bytes) << 7) }
}

/// The values of a field of a descriptor, by its number in `descriptor.proto`.
fn fields(mut message: &[u8], wanted: u64) -> Vec<&[u8]> {
    let mut values = Vec::new();
    while !message.is_empty() {
        let tag = take_number(&mut message);
        let length = match tag & 7 {
            2 => take_number(&mut message) as usize,
            _ => message.iter().position(|byte| *byte < 0x80).unwrap() + 1,
        };
        values.extend((tag >> 3 == wanted).then_some(&message[..length]));
        message = &message[length..];
    }
    values
}

fn text(message: &[u8], field: u64) -> &str {
    fields(message, field).first().map_or("", |text| std::str::from_utf8(text).unwrap())
}
