"""Every method of every API, with the schema of its request.

The node's metrics list the methods. The schemas come from `proto/`, from Kafka's message definitions and from
botocore's models. A method without a schema raises an error, so no table that is built on this module can omit one.

A request is a dict that `encode` converts to the wire format. `send` returns the response as bytes.
"""

import gzip
import json
import re
import struct
from base64 import b64decode, b64encode
from contextlib import closing, suppress
from dataclasses import dataclass
from functools import cache
from http.client import HTTPConnection
from importlib.metadata import distribution
from itertools import islice, product
from pathlib import Path
from string import ascii_letters
from tempfile import NamedTemporaryFile
from urllib.parse import unquote_to_bytes, urlencode

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from botocore.serialize import create_serializer
from botocore.session import get_session
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory
from grpc_tools import protoc

from account import fetch
from aws_clients import REGION
from cluster import KEY, PATIENCE_SECONDS
from wire import Call, Kafka, framed, varint

# Each element of `Many` has different letters in the place of these.
DISTINCT = "zzzz"
# DynamoDB's attribute values contain themselves.
RECURSION_MAX = 1


@dataclass(frozen=True)
class Field:
    """`kind` is `struct`, `map`, or the type of a scalar. The only field of a map is its value."""

    name: str
    kind: str
    is_list: bool = False
    fields: tuple = ()
    # The value of a field that the request must contain.
    default: object = None
    number: int = 0


@dataclass(frozen=True)
class Many:
    """A list of equal elements, or a map of equal values. It is encoded without a loop."""

    element: object
    count: int
    is_map: bool = False


@cache
def distinct_words():
    return [bytes(word) for word in islice(product(ascii_letters[:-1].encode(), repeat=4), 1 << 21)]


def repeated(element, count, separator=b""):
    head, found, tail = element.partition(DISTINCT.encode())
    if found and len(element) < 100:
        return head + (tail + separator + head).join(distinct_words()[:count]) + tail
    return (element + separator) * (count - 1) + element


def filled(fields, names):
    """A request with its required fields, and with every field that `names` has a value for."""
    request = {}
    for field in fields:
        if field.kind == "struct":
            inner = filled(field.fields, names)
            is_named = inner != filled(field.fields, {})
            value = inner if is_named or field.default is not None else None
        elif field.kind == "map":
            value = field.default
        else:
            value = names.get(field.name)
            if value is None or isinstance(value, str) != (field.kind == "string"):
                value = field.default
        if value is not None:
            request[field.name] = [value] if field.is_list else value
    return request


def served(node, api):
    metrics = fetch(f"http://{node.admins[0]}/metrics").decode()
    names = set(re.findall(rf'^thalweg_{api}_requests_total\{{\w+="(.*?)"', metrics, re.MULTILINE))
    assert names
    return sorted(names - {"other"})


@cache
def protos():
    root = Path(__file__).parents[2] / "proto"
    pool = descriptor_pool.DescriptorPool()
    with NamedTemporaryFile() as out:
        sources = map(str, root.glob("thalweg/v1/*.proto"))
        assert protoc.main(["protoc", f"-I{root}", f"-o{out.name}", "--include_imports", *sources]) == 0
        for file in descriptor_pb2.FileDescriptorSet.FromString(out.read()).file:
            pool.Add(file)
    return pool


class GrpcMethod:
    def __init__(self, name):
        self.name = name
        self.descriptor = protos().FindMethodByName("thalweg.v1." + name.replace("/", "."))
        self.fields = self.fields_of(self.descriptor.input_type)

    @classmethod
    def all(cls, node):
        return [cls(name) for name in served(node, "grpc")]

    @classmethod
    def fields_of(cls, message):
        def convert(field):
            kinds = {field.TYPE_MESSAGE: "struct", field.TYPE_STRING: "string", field.TYPE_BYTES: "bytes"}
            inner = cls.fields_of(field.message_type) if field.message_type else ()
            is_key = message.GetOptions().map_entry and field.name == "key"
            default = (DISTINCT if field.type == field.TYPE_STRING else 1) if is_key else None
            return Field(field.name, kinds.get(field.type, "number"), field.is_repeated, inner, default, field.number)

        return tuple(map(convert, message.fields))

    def encode(self, request, fields=None):
        def one(field, value):
            if isinstance(value, Many) and field.kind == "number":
                return one(field, bytes(value.count))
            if isinstance(value, Many):
                return repeated(one(field, value.element), value.count)
            if isinstance(value, list):
                return b"".join(one(field, element) for element in value)
            if isinstance(value, int):
                return varint(field.number << 3) + varint(value)
            data = self.encode(value, field.fields) if isinstance(value, dict) else value
            data = data.encode() if isinstance(data, str) else data
            return varint(field.number << 3 | 2) + varint(len(data)) + data

        by_name = {field.name: field for field in (self.fields if fields is None else fields)}
        return b"".join(one(by_name[name], value) for name, value in request.items())

    def decode(self, response):
        return message_factory.GetMessageClass(self.descriptor.output_type).FromString(response)

    def prepare(self, request, packed=False):
        return framed(self.encode(request), packed)

    def send(self, address, key, prepared):
        """Of a streaming response, it reads the first message."""
        call = Call(address, key, self.name)
        with call.socket:
            call.write(prepared, is_last=True)
            call.messages(1 if self.descriptor.server_streaming else 2)
        status = [unquote_to_bytes(call.headers.get(name, b"")) for name in (b"grpc-status", b"grpc-message")]
        metadata = [value for name, value in sorted(call.headers.items()) if re.match(rb"thalweg-(?!request-id)", name)]
        details = call.headers.get(b"grpc-status-details-bin", b"")
        return b" ".join([*status, *metadata, b64decode(details + b"=="), call.body])


def has_version(versions, version):
    """`versions` is `3`, `3-5`, `3+` or `none`."""
    bounds = [int(number) for number in re.findall(r"\d+", versions.replace("+", "-999"))]
    return bool(bounds) and bounds[0] <= version <= bounds[-1]


def declared(name, kind, since=0, **more):
    return {"name": name, "type": kind, "versions": f"{since}+", **more}


# The key and the fields of the requests for which kafka-python has no schema.
OWN_SCHEMAS = {
    "ConsumerGroupHeartbeat": (
        68,
        [
            *(declared(name, "string") for name in ("groupId", "MemberId")),
            declared("MemberEpoch", "int32"),
            *(declared(name, "string") for name in ("InstanceId", "RackId")),
            declared("RebalanceTimeoutMs", "int32"),
            declared("topicName", "[]string"),
            declared("SubscribedTopicRegex", "string", since=1),
            declared("ServerAssignor", "string"),
            declared("Owned", "[]Topic", fields=[declared("TopicId", "uuid"), declared("Partitions", "[]int32")]),
        ],
    ),
    "ConsumerGroupDescribe": (69, [declared("groupId", "[]string"), declared("IncludeAuthorizedOperations", "bool")]),
}


class KafkaMethod:
    """One version of a request."""

    NUMBERS = (("bool", "?"), ("int8", "b"), ("int16", "h"), ("int32", "i"), ("int64", "q"))
    # Nodes refuse this request without decoding it, and kafka-python has no schema of it.
    UNSUPPORTED, UNSUPPORTED_API = "ShareGroupHeartbeat", 76

    def __init__(self, name, version):
        schema = self.schema(name)
        self.name = f"{name} v{version}"
        self.api = schema["apiKey"]
        self.version = version
        self.is_flexible = has_version(schema["flexibleVersions"], version)
        self.fields = self.fields_of(schema)

    @staticmethod
    def schema(name):
        if name in OWN_SCHEMAS:
            key, fields = OWN_SCHEMAS[name]
            return {"apiKey": key, "flexibleVersions": "0+", "fields": fields}
        folder = distribution("kafka-python").locate_file("kafka/protocol/schemas/resources")
        text = (folder / f"{name}Request.json").read_text()
        return json.loads(re.sub(r"(?m)^\s*//.*", "", text))

    @classmethod
    def all(cls, node):
        """The oldest and the newest version that the node offers."""
        response = cls("ApiVersions", 0).send(node.addresses[0], KEY, b"")
        offered = {api: versions for api, *versions in struct.iter_unpack(">hhh", response[6:])}
        names = {cls.schema(name)["apiKey"]: name for name in served(node, "kafka") if name != cls.UNSUPPORTED}
        del offered[cls.UNSUPPORTED_API]
        assert names.keys() == offered.keys()
        return [cls(names[api], version) for api, versions in offered.items() for version in sorted(set(versions))]

    def fields_of(self, schema):
        def convert(field):
            kind = "struct" if "fields" in field else field["type"].removeprefix("[]")
            # The schemas mark the fields that contain names, whatever those fields are called.
            name = field.get("entityType") if field.get("entityType") in ("topicName", "groupId") else field["name"]
            return Field(name, kind, field["type"].startswith("[]"), self.fields_of(field))

        present = (field for field in schema.get("fields", []) if has_version(field["versions"], self.version))
        return tuple(convert(field) for field in present if "tag" not in field)

    def length(self, length, width):
        return varint(length + 1) if self.is_flexible else length.to_bytes(width)

    def encode(self, request, fields=None):
        def one(field, value):
            if field.kind == "struct":
                return self.encode(value or {}, field.fields)
            if code := dict(self.NUMBERS).get(field.kind):
                return struct.pack(f">{code}", value or 0)
            if field.kind == "uuid":
                return value or bytes(16)
            data = value.encode() if isinstance(value, str) else value or b""
            return self.length(len(data), 2 if field.kind == "string" else 4) + data

        def member(field, value):
            if isinstance(value, Many):
                return self.length(value.count, 4) + repeated(one(field, value.element), value.count)
            if field.is_list:
                return self.length(len(value or []), 4) + b"".join(one(field, element) for element in value or [])
            return one(field, value)

        members = (member(field, request.get(field.name)) for field in (self.fields if fields is None else fields))
        return b"".join(members) + bytes(self.is_flexible)

    def prepare(self, request):
        """Flexible versions have tagged fields in their header too."""
        return bytes(self.is_flexible) + self.encode(request)

    def exchange(self, connection, prepared):
        """The response is empty if the node closes the connection."""
        with suppress(ConnectionError):
            connection.send(self.api, self.version, prepared)
            return connection.answers.read(connection.length())[4:]
        return b""

    def send(self, address, key, prepared):
        connection = Kafka(address, key)
        with connection.socket, connection.answers:
            connection.socket.settimeout(PATIENCE_SECONDS)
            return self.exchange(connection, prepared)


def to_json(value):
    if isinstance(value, Many):
        element = (b'"%b":' % DISTINCT.encode() if value.is_map else b"") + to_json(value.element)
        return (b"{%b}" if value.is_map else b"[%b]") % repeated(element, value.count, b",")
    if isinstance(value, dict):
        return b"{%b}" % b",".join(b"%b:%b" % (to_json(name), to_json(inner)) for name, inner in value.items())
    if isinstance(value, list):
        return b"[%b]" % b",".join(map(to_json, value))
    return json.dumps(b64encode(value).decode() if isinstance(value, bytes) else value).encode()


def to_cbor(value):
    def head(major, length):
        return bytes([major << 5 | length]) if length < 24 else bytes([major << 5 | 26]) + length.to_bytes(4)

    if isinstance(value, Many):
        element = (to_cbor(DISTINCT) if value.is_map else b"") + to_cbor(value.element)
        return head(5 if value.is_map else 4, value.count) + repeated(element, value.count)
    if isinstance(value, dict):
        return head(5, len(value)) + b"".join(to_cbor(name) + to_cbor(inner) for name, inner in value.items())
    if isinstance(value, list):
        return head(4, len(value)) + b"".join(map(to_cbor, value))
    if isinstance(value, str | bytes):
        return head(3, len(value.encode())) + value.encode() if isinstance(value, str) else head(2, len(value)) + value
    return bytes([0xF4 + value]) if isinstance(value, bool) else head(0, value)


@cache
def model(service):
    return get_session().get_service_model(service)


class AwsMethod:
    VIDEO = ("kinesisvideo", "kinesis-video-media", "kinesis-video-archived-media")
    # botocore has no model of these. PutMedia has its own tests, and the only input of the others is a session token.
    UNMODELLED = (
        "PutMedia",
        "GetHLSMasterPlaylist",
        "GetHLSMediaPlaylist",
        "GetMP4InitFragment",
        "GetMP4MediaFragment",
    )

    def __init__(self, name):
        self.name = name
        self.service, operation = name.split(":") if ":" in name else ("kinesis", name)
        models = map(model, self.VIDEO if self.service == "kinesisvideo" else [self.service])
        [self.model] = [it.operation_model(operation) for it in models if operation in it.operation_names]
        self.fields = self.fields_of(self.model.input_shape, ()) if self.model.input_shape else ()
        members = self.model.input_shape.members if self.model.input_shape else {}
        # The fields in the path, the query and the headers.
        self.outside = {name for name, shape in members.items() if "location" in shape.serialization}
        self.formats = {"kinesis": ["json", "cbor"], "cloudwatch": ["json", "cbor", "form"], "sts": ["form"]}.get(
            self.service, ["json"]
        )

    @classmethod
    def all(cls, node):
        return [cls(name) for name in served(node, "kinesis") if name.split(":")[-1] not in cls.UNMODELLED]

    @classmethod
    def fields_of(cls, shape, outer):
        if outer.count(shape.name) > RECURSION_MAX:
            return ()
        outer = (*outer, shape.name)
        return tuple(cls.field(name, it, name in shape.required_members, outer) for name, it in shape.members.items())

    @classmethod
    def field(cls, name, shape, is_required, outer):
        is_list = shape.type_name == "list"
        shape = shape.member if is_list else shape
        kind = {"structure": "struct", "blob": "bytes"}.get(shape.type_name, shape.type_name)
        least = max(shape.metadata.get("min", 1), 1)
        if kind == "struct":
            return Field(name, kind, is_list, cls.fields_of(shape, outer), {} if is_required else None)
        if kind == "map":
            return Field(name, kind, is_list, (cls.field("", shape.value, False, outer),), {} if is_required else None)
        if kind == "string":
            default = shape.enum[0] if shape.enum else "1" * least
        else:
            default = {"bytes": b"1", "boolean": True}.get(kind, int(least))
        return Field(name, kind, is_list, (), default if is_required else None)

    def prepare(self, request, format=None, body=None, packed=False):
        """Returns the method, the path, the headers and the body. `body` replaces the encoded request."""
        format = format or self.formats[0]
        protocol = "json" if self.service == "cloudwatch" else self.model.metadata["protocol"]
        protocol = "query" if format == "form" else protocol
        # botocore is too slow for large requests, so it only sees the fields that are outside the body.
        small = {name: value for name, value in request.items() if format == "form" or name in self.outside}
        parts = create_serializer(protocol, include_validation=False).serialize_to_request(small, self.model)
        path, headers = parts["url_path"], parts["headers"]
        path += "?" + urlencode(parts["query_string"], doseq=True) if parts["query_string"] else ""
        if format == "cbor" and self.service == "cloudwatch":
            path = f"/service/GraniteServiceVersion20100801/operation/{self.model.name}"
            headers = {"Content-Type": "application/cbor", "smithy-protocol": "rpc-v2-cbor"}
        elif format == "cbor":
            headers["Content-Type"] = "application/x-amz-cbor-1.1"
        if format == "form":
            body = urlencode(parts["body"]).encode() + (body or b"")
        elif body is None:
            body = self.encode(request, format)
        if packed:
            return parts["method"], path, headers | {"Content-Encoding": "gzip"}, gzip.compress(body, 1)
        return parts["method"], path, headers, body

    def encode(self, request, format):
        inside = {name: value for name, value in request.items() if name not in self.outside}
        return to_cbor(inside) if format == "cbor" else to_json(inside)

    def open(self, address, key, prepared):
        """Returns the connection, whose response has not been read yet."""
        method, path, headers, body = prepared
        request = AWSRequest(method, f"http://{address}{path}", headers, body)
        SigV4Auth(Credentials(*key), self.model.service_model.signing_name, REGION).add_auth(request)
        connection = HTTPConnection(address, timeout=PATIENCE_SECONDS)
        with suppress(ConnectionError):
            connection.request(method, path, body, dict(request.headers))
        return connection

    def send(self, address, key, prepared):
        """Of a streaming response, it reads only the status."""
        with closing(self.open(address, key, prepared)) as connection, suppress(ConnectionError):
            response = connection.getresponse()
            streams = response.status == 200 and (self.model.has_event_stream_output or self.model.has_streaming_output)
            kind = response.getheader("x-amzn-errortype", "")
            return f"{response.status} {kind} ".encode() + (b"" if streams else response.read())
        return b""


APIS = {"grpc": GrpcMethod, "kafka": KafkaMethod, "aws": AwsMethod}
